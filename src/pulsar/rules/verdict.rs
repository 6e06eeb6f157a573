//! Whether a record is accepted under a set of rules.

use super::record::{PulsarRecord, is_blank};
use super::tables::{Rules, Term, Versions};
use crate::state::State;

/// Whether a transition must also name the right source and destination brokers. Apache Pulsar has
/// a setting for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum BrokerTerms {
    /// The source and destination of a new record must meet the conditions of its transition.
    #[default]
    Checked,
    /// Only versions and states are checked, whichever brokers a record names.
    Unchecked,
}

/// Why a record is dropped: the first rule that it breaks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// The new record's version is not higher than that of the current record.
    #[error("version {version} is not newer than {kept}")]
    Stale {
        /// The version of the dropped record.
        version: i64,
        /// The version of the current record.
        kept: i64,
    },
    /// The new record skips one or more versions.
    #[error("version {version} does not follow {kept}")]
    Gap {
        /// The version of the dropped record.
        version: i64,
        /// The version of the current record; 0 without one.
        kept: i64,
    },
    /// The rules have no such transition.
    #[error("{from} cannot become {to}")]
    InvalidTransition {
        /// The state of the bundle's current record.
        from: State,
        /// The state of the new record.
        to: State,
    },
    /// The brokers of the new record violate a condition of the transition.
    #[error("{from} becomes {to} only if {term}")]
    TermBroken {
        /// The state of the bundle's current record.
        from: State,
        /// The state of the new record.
        to: State,
        /// The condition that the new record violates.
        term: Term,
    },
    /// The current record is Owned without an owner. Apache Pulsar's own check fails on it.
    #[error("the current record is Owned and names no owner, and brokers fail on that")]
    OwnerMissing,
}

impl Violation {
    /// Returns a stable short name for the violation, for counters and reports.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Stale { .. } => "stale_version",
            Self::Gap { .. } => "version_gap",
            Self::InvalidTransition { .. } => "invalid_transition",
            Self::TermBroken { .. } => "term_broken",
            Self::OwnerMissing => "owner_missing",
        }
    }
}

impl Rules {
    /// Validates a new record, or a removal, against the current record.
    ///
    /// A removal is always accepted. For a record the version decides first, then force, then the
    /// transition table, then the conditions.
    ///
    /// # Errors
    ///
    /// The [`Violation`] for which brokers drop the record.
    #[doc(alias = "validate")]
    pub fn judge(
        &self,
        kept: Option<&PulsarRecord>,
        next: Option<&PulsarRecord>,
        brokers: BrokerTerms,
    ) -> Result<(), Violation> {
        let Some(next) = next else {
            return Ok(());
        };
        if self.passes_by_version(kept, next)? || next.forced {
            return Ok(());
        }
        let from = kept.map_or(self.missing, |kept| kept.state);
        let to = next.state;
        let allowed = self
            .find(from, to)
            .ok_or(Violation::InvalidTransition { from, to })?;
        if let (Some(kept), BrokerTerms::Checked) = (kept, brokers) {
            for &term in allowed.terms {
                if !holds(term, kept, next)? {
                    return Err(Violation::TermBroken { from, to, term });
                }
            }
        }
        Ok(())
    }

    /// Whether the version alone lets a record pass; if `false`, the other rules decide.
    fn passes_by_version(
        &self,
        kept: Option<&PulsarRecord>,
        next: &PulsarRecord,
    ) -> Result<bool, Violation> {
        let version = next.version;
        match (self.versions, kept) {
            (Versions::Uncounted, _) | (Versions::GapsPass, None) => Ok(false),
            (Versions::GapsStop, None) if version == 1 => Ok(true),
            (Versions::GapsStop, None) => Err(Violation::Gap { version, kept: 0 }),
            (counted, Some(kept)) => {
                let kept = kept.version;
                let wrapped = kept == i64::MAX && version == i64::MIN;
                if kept >= version && !wrapped {
                    return Err(Violation::Stale { version, kept });
                }
                // The distance itself may wrap around; then it counts as none.
                match counted {
                    _ if version.wrapping_sub(kept) < 2 => Ok(false),
                    Versions::GapsPass => Ok(true),
                    _ => Err(Violation::Gap { version, kept }),
                }
            }
        }
    }
}

fn holds(term: Term, kept: &PulsarRecord, next: &PulsarRecord) -> Result<bool, Violation> {
    Ok(match term {
        Term::NoDestination => is_blank(next.destination.as_deref()),
        Term::SomeDestination => !is_blank(next.destination.as_deref()),
        Term::SameDestination => next.destination == kept.destination,
        Term::OtherDestination => next.destination != kept.destination,
        Term::NoSource => is_blank(next.source.as_deref()),
        Term::SomeSource => !is_blank(next.source.as_deref()),
        Term::SameSource => next.source == kept.source,
        Term::SourceIsOwner => match &kept.destination {
            None => return Err(Violation::OwnerMissing),
            owner => next.source == *owner,
        },
    })
}
