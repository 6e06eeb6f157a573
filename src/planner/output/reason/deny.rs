//! Why a broker is not allowed to own a bundle.

/// Why a broker is not allowed to own a bundle, whatever the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DenyReason {
    /// The broker already owns the bundle.
    #[error("is the owner")]
    Owner,
    /// The broker is being drained.
    #[error("is being drained")]
    Drained,
    /// The broker is not among those that the namespace may use.
    #[error("is not allowed for the namespace")]
    NotAllowed,
    /// The broker runs an older version than the owner or, for a bundle without an owner, than
    /// another candidate.
    #[error("runs an older version")]
    OlderVersion,
    /// The broker would have too many topics.
    #[error("would have more than {max} topics")]
    TooManyTopics {
        /// The maximum number of topics allowed.
        max: u64,
    },
    /// The broker has more namespaces of the same anti-affinity group than the owner or, for a
    /// bundle without an owner, than another candidate.
    #[error("has more namespaces of its anti-affinity group")]
    AntiAffinity,
    /// The broker lacks a label that the namespace requires.
    #[error("lacks a label that the namespace requires")]
    LacksLabel,
    /// The namespace would be spread too unevenly.
    #[error("would leave the namespace spread too unevenly")]
    Skew,
}

impl DenyReason {
    /// Returns the short name of the rule, which never changes between releases, such as
    /// `not_allowed`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Drained => "drained",
            Self::NotAllowed => "not_allowed",
            Self::OlderVersion => "older_version",
            Self::TooManyTopics { .. } => "too_many_topics",
            Self::AntiAffinity => "anti_affinity",
            Self::LacksLabel => "lacks_label",
            Self::Skew => "skew",
        }
    }
}
