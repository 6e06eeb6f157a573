//! The table's metadata.

use super::effect::Fact;
use super::view::Phase;
use crate::ids::{BrokerId, Epoch, Holder, Namespace, Position, SessionToken};
use std::collections::BTreeMap;

/// The prefix of a reserved namespace name that ends in a session token. Creating such a namespace
/// removes all sessions up to that token from the [`Facts`]. Stored; keep stable.
pub(crate) const FORGET_SESSIONS: &str = "deedbook-signals/forget-sessions-";

/// The table's metadata: its namespaces, sessions, leader epoch and protocol version. Every
/// snapshot and the digest include all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "Metadata")]
pub struct Facts {
    /// The namespaces, each with its phase.
    pub namespaces: BTreeMap<Namespace, Phase>,
    /// The newest session in which each broker has written an entry. The leader removes old
    /// ones when many of their brokers are gone.
    pub sessions: BTreeMap<BrokerId, SessionToken>,
    /// The newest epoch in which a leader has written an entry.
    pub epoch: Epoch,
    /// The position of the last accepted entry that removed a row from the table.
    pub floor: Position,
    /// The current protocol version.
    #[doc(alias = "protocol_version")]
    pub rules_version: u32,
}

impl Default for Facts {
    /// Returns the metadata of an empty log: no namespaces, and protocol version 1.
    fn default() -> Self {
        Self {
            namespaces: BTreeMap::new(),
            sessions: BTreeMap::new(),
            epoch: Epoch::default(),
            floor: Position::ZERO,
            rules_version: 1,
        }
    }
}

impl Facts {
    /// Records the session and epoch of an author, so that entries of older ones are rejected from
    /// then on. Ignores a session that is itself outdated.
    pub fn note_author(&mut self, author: &Holder, epoch: Option<Epoch>) {
        match self.sessions.get_mut(&author.broker) {
            Some(highest) if *highest > author.session => return,
            Some(highest) => *highest = author.session,
            None => _ = self.sessions.insert(author.broker.clone(), author.session),
        }
        self.epoch = self.epoch.max(epoch.unwrap_or_default());
    }

    /// Applies the metadata change of an accepted entry at `position`. `removes` indicates whether
    /// the entry removes a row.
    pub fn apply(&mut self, position: Position, fact: Option<&Fact>, removes: bool) {
        if removes {
            self.floor = position;
        }
        match fact {
            Some(Fact::NamespaceCreated(namespace)) => {
                self.namespaces.insert(namespace.clone(), Phase::Live);
                let newest = namespace.as_str().strip_prefix(FORGET_SESSIONS);
                if let Some(newest) = newest.and_then(|token| token.parse::<u64>().ok()) {
                    self.sessions.retain(|_, session| session.get() > newest);
                }
            }
            Some(Fact::NamespaceMarked(namespace)) => {
                self.namespaces
                    .insert(namespace.clone(), Phase::BeingDeleted);
            }
            Some(Fact::NamespaceEnded(namespace)) => _ = self.namespaces.remove(namespace),
            Some(Fact::RulesRaised(version)) => self.rules_version = *version,
            Some(Fact::LeaderStarted(_)) | None => {}
        }
    }
}
