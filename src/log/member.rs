//! The members of a cluster, in the order of the log: who registered, who left, who leads.

use super::metadata::Metadata;
use crate::ids::{BrokerId, Epoch, Holder, Namespace, Position, SessionToken};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

/// A membership record. Its position is the session token or the epoch that it issues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Member {
    /// The log was opened for writing, which ends all earlier sessions and epochs.
    ///
    /// Their bundles are taken over at once. So only a log with a single writing process may have
    /// this record, and only when the previous process has stopped.
    Opened,
    /// A broker registered, which ends its earlier session, if any.
    Joined {
        /// The broker that registered.
        broker: BrokerId,
    },
    /// A session is about to leave, and gets no new bundles.
    Draining {
        /// The session that is draining.
        session: SessionToken,
    },
    /// A session ended, and its leadership with it.
    Left {
        /// The session that ended.
        session: SessionToken,
    },
    /// A session was elected leader.
    Elected {
        /// The session that became the leader.
        session: SessionToken,
    },
    /// A leader resigned.
    Resigned {
        /// The epoch of the leader that resigned.
        epoch: Epoch,
    },
}

/// The broker of a live session, and whether that session is draining.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// The broker that the session belongs to.
    pub broker: BrokerId,
    /// Whether the session is marked as draining, as it is before its broker leaves.
    pub draining: bool,
}

/// The epoch and session of a cluster's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The epoch in which the leader was elected.
    pub epoch: Epoch,
    /// The session of the broker that leads.
    pub session: SessionToken,
}

/// How a session ended.
///
/// After `Expired` and `Closed`, other brokers take over without waiting for the lease, so a
/// registry that lists either too early gives keys two owners. `Unknown` is always safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionEnd {
    /// The broker has stopped serving without closing the session. Either the TTL has elapsed since
    /// the last renewal arrived, which is after the end of the broker's own lease, or its process
    /// is [known to have exited](crate::registry::Registry::expire).
    Expired,
    /// The broker closed the session after it had stopped serving.
    Closed,
    /// A newer session registered under the same broker name. The old process may be unaware of
    /// that.
    Replaced,
    /// The registry gives no reason. The broker's process may be unaware that its session has
    /// ended.
    Unknown,
}

impl SessionEnd {
    /// Whether the session's broker is guaranteed to have stopped serving.
    #[must_use]
    #[doc(alias = "has_stopped_serving")]
    pub const fn proves_silence(self) -> bool {
        matches!(self, Self::Expired | Self::Closed)
    }
}

/// The member list at a position of the log: the live sessions and the leader.
///
/// A registry may add information that is not in the records: the protocol version and metadata of
/// each session, and how sessions ended. Comparisons of two lists ignore it.
#[derive(Clone, Debug, Default, Eq)]
pub struct Members {
    sessions: BTreeMap<SessionToken, MemberInfo>,
    leader: Option<Leader>,
    /// The position of the last membership record.
    newest: Position,
    rules: BTreeMap<SessionToken, u32>,
    ended: BTreeMap<SessionToken, SessionEnd>,
    next_expiry: Option<Duration>,
    metadata: BTreeMap<BrokerId, Metadata>,
}

impl PartialEq for Members {
    fn eq(&self, other: &Self) -> bool {
        (&self.sessions, self.leader, self.newest) == (&other.sessions, other.leader, other.newest)
    }
}

impl Members {
    /// Creates a member list for an engine that does not [apply](Self::apply) records itself. A
    /// leader without a live session is ignored. [`newest`](Self::newest) is the position of the
    /// last membership record.
    #[must_use]
    pub fn new(
        sessions: BTreeMap<SessionToken, MemberInfo>,
        leader: Option<Leader>,
        newest: Position,
    ) -> Self {
        Self {
            leader: leader.filter(|leader| sessions.contains_key(&leader.session)),
            sessions,
            newest,
            ..Self::default()
        }
    }

    /// Adds the newest protocol version that each session supports.
    #[must_use]
    #[doc(alias = "with_protocol_versions")]
    pub fn with_rules(mut self, rules: impl IntoIterator<Item = (SessionToken, u32)>) -> Self {
        self.rules.extend(rules);
        self
    }

    /// Adds the text that each live session was
    /// [registered with](crate::registry::Registry::register_with_metadata).
    #[must_use]
    pub fn with_metadata(
        mut self,
        texts: impl IntoIterator<Item = (SessionToken, impl AsRef<str>)>,
    ) -> Self {
        for (session, text) in texts {
            if let Some(info) = self.sessions.get(&session) {
                let metadata = Metadata::parse(text.as_ref());
                self.metadata.insert(info.broker.clone(), metadata);
            }
        }
        self
    }

    /// Adds how sessions ended. A registry should list each end for six TTLs.
    #[must_use]
    pub fn with_ends(mut self, ends: impl IntoIterator<Item = (SessionToken, SessionEnd)>) -> Self {
        self.ended.extend(ends);
        self
    }

    /// Adds the time until the next session expires unless it is renewed. Brokers poll again at
    /// that time. This is for registries that detect an expiry only when they are queried.
    #[must_use]
    pub const fn with_next_expiry(mut self, left: Option<Duration>) -> Self {
        self.next_expiry = left;
        self
    }

    /// The time that was left until the next session expires, if the registry reports it.
    #[must_use]
    pub const fn next_expiry(&self) -> Option<Duration> {
        self.next_expiry
    }

    /// The newest protocol version that a session supports; 1 if it announced none.
    #[must_use]
    #[doc(alias = "protocol_version")]
    pub fn rules_of(&self, session: SessionToken) -> u32 {
        self.rules.get(&session).copied().unwrap_or(1)
    }

    /// Where a member listens: the address that it announced, or else its name.
    #[must_use]
    pub fn address_of<'a>(&'a self, broker: &'a BrokerId) -> &'a str {
        let address = self.metadata_of(broker).address.as_deref();
        address.unwrap_or(broker.as_str())
    }

    /// Whether a member takes bundles of a namespace. A member that named no namespaces takes all,
    /// except the partitions of jobs that it does not run.
    #[doc(hidden)]
    #[must_use]
    pub fn serves(&self, broker: &BrokerId, namespace: &Namespace) -> bool {
        self.metadata_of(broker).serves(namespace)
    }

    /// Returns whether a member is a guest: a client, such as an operator's command, that serves no
    /// bundles. This tells it from a broker that is leaving, because both are marked as draining.
    #[doc(hidden)]
    #[must_use]
    pub fn is_guest(&self, broker: &BrokerId) -> bool {
        self.metadata_of(broker).is_guest
    }

    pub(crate) fn metadata_of(&self, broker: &BrokerId) -> &Metadata {
        static NONE: LazyLock<Metadata> = LazyLock::new(Metadata::default);
        self.metadata.get(broker).unwrap_or_else(|| &NONE)
    }

    /// Returns the live sessions that announced a witness, each with the witness's ID. A witness is
    /// a file that the session's process locks until it exits.
    #[cfg(target_os = "linux")]
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = (SessionToken, &str)> {
        self.sessions.iter().filter_map(|(session, info)| {
            let witness = self.metadata_of(&info.broker).witness.as_deref()?;
            Some((*session, witness))
        })
    }

    /// Whether a session has expired so recently that the registry still lists its end.
    #[cfg(target_os = "linux")]
    pub(crate) fn has_expired_session(&self) -> bool {
        self.ended.values().any(|end| *end == SessionEnd::Expired)
    }

    /// How a dead session ended.
    #[must_use]
    pub fn end_of(&self, holder: &Holder) -> SessionEnd {
        match self.ended.get(&holder.session) {
            Some(end) => *end,
            None if self.session_of(&holder.broker) > Some(holder.session) => SessionEnd::Replaced,
            None => SessionEnd::Unknown,
        }
    }

    /// The live sessions by token.
    #[must_use]
    pub fn sessions(&self) -> &BTreeMap<SessionToken, MemberInfo> {
        &self.sessions
    }

    /// The position of the last membership record, or zero if the log has none. A reader that has
    /// reached this position has seen everything that the members wrote before it.
    ///
    /// The position must never be a revision of another store: a broker that cannot read this far
    /// concludes that it is cut off from the log.
    #[must_use]
    pub fn newest(&self) -> Position {
        self.newest
    }

    /// The leader, if there is one.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        self.leader
    }

    /// Whether the session is alive.
    #[must_use]
    pub fn is_alive(&self, session: SessionToken) -> bool {
        self.sessions.contains_key(&session)
    }

    /// The live session of a broker.
    #[must_use]
    pub fn session_of(&self, broker: &BrokerId) -> Option<SessionToken> {
        self.sessions
            .iter()
            .find(|(_, info)| info.broker == *broker)
            .map(|(token, _)| *token)
    }

    /// The leader's epoch, broker and session.
    #[must_use]
    pub fn leader_holder(&self) -> Option<(Epoch, Holder)> {
        let leader = self.leader?;
        let info = self.sessions.get(&leader.session)?;
        Some((
            leader.epoch,
            Holder::new(info.broker.clone(), leader.session),
        ))
    }

    /// Applies the record at `position`.
    pub fn apply(&mut self, position: Position, member: &Member) {
        self.newest = position;
        match member {
            Member::Opened => {
                self.sessions.clear();
                self.metadata.clear();
                self.leader = None;
            }
            Member::Joined { broker } => {
                if let Some(previous) = self.session_of(broker) {
                    self.remove_session(previous);
                }
                let info = MemberInfo {
                    broker: broker.clone(),
                    draining: false,
                };
                self.sessions.insert(SessionToken::at(position), info);
            }
            Member::Draining { session } => {
                if let Some(info) = self.sessions.get_mut(session) {
                    info.draining = true;
                }
            }
            Member::Left { session } => self.remove_session(*session),
            Member::Elected { session } => {
                if self.is_alive(*session) {
                    self.leader = Some(Leader {
                        epoch: Epoch::at(position),
                        session: *session,
                    });
                }
            }
            Member::Resigned { epoch } => {
                self.leader = self.leader.filter(|leader| leader.epoch != *epoch)
            }
        }
    }

    /// Removes the draining mark of the sessions for which `is_draining` returns `false`.
    pub(crate) fn retain_draining(&mut self, is_draining: impl Fn(SessionToken) -> bool) {
        for (session, info) in &mut self.sessions {
            info.draining = info.draining && is_draining(*session);
        }
    }

    fn remove_session(&mut self, session: SessionToken) {
        if let Some(info) = self.sessions.remove(&session) {
            self.metadata.remove(&info.broker);
        }
        self.leader = self.leader.filter(|leader| leader.session != session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(name: &str) -> BrokerId {
        BrokerId::new(name).unwrap()
    }

    #[test]
    fn rejoin_ends_previous_session_and_its_leadership() {
        let mut members = Members::default();
        members.apply(
            Position::new(1),
            &Member::Joined {
                broker: broker("a"),
            },
        );
        members.apply(
            Position::new(2),
            &Member::Elected {
                session: SessionToken::new(1),
            },
        );
        assert_eq!(members.leader().unwrap().epoch, Epoch::new(2));
        members.apply(
            Position::new(3),
            &Member::Joined {
                broker: broker("a"),
            },
        );
        assert_eq!(members.session_of(&broker("a")), Some(SessionToken::new(3)));
        assert!(!members.is_alive(SessionToken::new(1)));
        assert_eq!(members.leader(), None);
    }

    #[test]
    fn dead_session_cannot_be_elected() {
        let mut members = Members::default();
        members.apply(
            Position::new(2),
            &Member::Elected {
                session: SessionToken::new(1),
            },
        );
        assert_eq!(members.leader(), None);
    }

    #[test]
    fn opened_record_ends_all_sessions() {
        let mut members = Members::default();
        members.apply(
            Position::new(1),
            &Member::Joined {
                broker: broker("a"),
            },
        );
        members.apply(Position::new(2), &Member::Opened);
        assert_eq!((members.sessions().len(), members.leader()), (0, None));
        assert_eq!(members.newest(), Position::new(2));
    }
}
