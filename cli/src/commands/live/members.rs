//! Derives the members from the retained part of a log.
//!
//! A snapshot does not store them. So a missing leader or a dead broker is reported only if the
//! retained records show it.

use crate::commands::{COPIER, IMPORTER};
use deedbook::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use deedbook::log::{Leader, Member, MemberInfo, Members};
use deedbook::protocol::signals::apply_undrains;
use deedbook::state::Entry;
use deedbook::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of guest names.
const GUEST: &str = "operator:";

/// The author of the entries that an `OwnershipLog` writes in its own name.
const OWNERSHIP_LOG: &str = "operator:ownership-log";

/// The membership of a cluster, derived from the membership records and the authors of the entries
/// that were read.
#[derive(Debug, Default)]
pub(crate) struct LogMembers {
    logged: Members,
    /// The ended sessions, with the position of their end.
    ended_sessions: BTreeMap<SessionToken, Position>,
    /// The sessions that are draining. They are tracked here because `Members::apply` ignores the
    /// drain of a session whose registration was compacted away.
    leaving: BTreeSet<SessionToken>,
    /// All sessions with a lower token have ended, because the log was reopened.
    ended_below: SessionToken,
    /// The sessions that have written an entry, began to drain or were elected.
    active: BTreeSet<SessionToken>,
    leadership: Leadership,
    /// Whether sessions may have begun or ended in records that were trimmed.
    is_partial: bool,
    /// Whether an `OwnershipLog` has written, and no broker has joined since.
    is_ownership_log: bool,
}

#[derive(Debug, Default)]
enum Leadership {
    #[default]
    Vacant,
    /// The last leader that wrote something, or was elected. Its session may have ended since.
    Held(Epoch, Holder),
    /// The records that name the leader were trimmed.
    Unknown,
}

impl LogMembers {
    /// Creates the membership at the horizon of a snapshot, which stores no members. `listed` is
    /// the registry's current leader. It is used only if its epoch matches the snapshot's, and
    /// otherwise the leader is unknown.
    pub(crate) fn at_snapshot(table: &Table, listed: Option<&(Epoch, Holder)>) -> Self {
        let leadership = match listed {
            Some((epoch, leader)) if *epoch == table.facts().epoch => {
                Leadership::Held(*epoch, leader.clone())
            }
            _ => Leadership::Unknown,
        };
        // A snapshot does not say who wrote last, but brokers would have raised the version.
        let mut authors = table.facts().sessions.keys();
        let is_ownership_log =
            table.facts().rules_version == 1 && authors.any(|name| name.as_str() == OWNERSHIP_LOG);
        Self {
            leadership,
            is_ownership_log,
            is_partial: true,
            ..Self::default()
        }
    }

    pub(crate) fn read_member(&mut self, position: Position, member: &Member, table: &Table) {
        match member {
            Member::Opened => {
                self.ended_below = SessionToken::at(position);
                self.leadership = Leadership::Vacant;
                self.is_partial = false;
            }
            Member::Joined { broker } => {
                self.is_ownership_log &= guest(broker).is_some();
                let earlier = self.logged.session_of(broker);
                self.ended_sessions
                    .extend(earlier.map(|earlier| (earlier, position)));
            }
            Member::Draining { session } => {
                self.leaving.insert(*session);
                self.active.insert(*session);
            }
            Member::Left { session } => {
                self.leaving.remove(session);
                self.ended_sessions.insert(*session, position);
            }
            Member::Elected { session } if self.has_ended(*session) => {}
            Member::Elected { session } => {
                self.active.insert(*session);
                self.leadership = match self.affected_broker(member, table) {
                    Some(name) => {
                        Leadership::Held(Epoch::at(position), Holder::new(name, *session))
                    }
                    None => Leadership::Unknown,
                };
            }
            Member::Resigned { epoch } => {
                let current = self
                    .leader()
                    .map_or(table.facts().epoch, |(epoch, _)| epoch);
                if *epoch >= current {
                    self.leadership = Leadership::Vacant;
                }
            }
        }
        self.logged.apply(position, member);
    }

    pub(crate) fn read_entry(&mut self, entry: &Entry) {
        self.active.insert(entry.author.session);
        // An `OwnershipLog` also writes in the names of brokers, without registering them.
        let is_unregistered = !self.is_partial && self.logged.sessions().is_empty();
        if is_unregistered || entry.author.broker.as_str() == OWNERSHIP_LOG {
            self.is_ownership_log = true;
        } else if entry.epoch.is_some() && guest(&entry.author.broker).is_none() {
            self.is_ownership_log = false;
        }
        if let Some(epoch) = entry.epoch {
            self.leadership = Leadership::Held(epoch, entry.author.clone());
        }
    }

    /// Whether [`by_log`](Self::by_log) may lack brokers that are idle and hold nothing.
    pub(crate) const fn is_partial(&self) -> bool {
        self.is_partial
    }

    pub(crate) const fn is_ownership_log(&self) -> bool {
        self.is_ownership_log
    }

    pub(crate) const fn is_leader_unknown(&self) -> bool {
        matches!(self.leadership, Leadership::Unknown)
    }

    const fn leader(&self) -> Option<(Epoch, &Holder)> {
        match &self.leadership {
            Leadership::Held(epoch, leader) => Some((*epoch, leader)),
            Leadership::Vacant | Leadership::Unknown => None,
        }
    }

    pub(crate) fn leads(&self, holder: &Holder) -> bool {
        self.leader().is_some_and(|(_, leader)| leader == holder)
    }

    fn has_ended(&self, session: SessionToken) -> bool {
        session < self.ended_below || self.ended_sessions.contains_key(&session)
    }

    pub(crate) fn is_leaving(&self, holder: &Holder, table: &Table) -> bool {
        let info = MemberInfo {
            broker: holder.broker.clone(),
            draining: self.leaving.contains(&holder.session),
        };
        let alone = Members::new(
            BTreeMap::from([(holder.session, info)]),
            None,
            self.logged.newest(),
        );
        let alone = apply_undrains(alone, table);
        alone.sessions().values().any(|info| info.draining)
    }

    /// Returns the position at which a session ended, if that record was read.
    pub(crate) fn ended(&self, session: SessionToken) -> Option<Position> {
        self.ended_sessions.get(&session).copied()
    }

    /// Returns the broker that a membership record is about, or `None` if it concerns no single
    /// broker or the broker is unknown.
    pub(crate) fn affected_broker(&self, member: &Member, table: &Table) -> Option<BrokerId> {
        let session = match member {
            Member::Opened => return None,
            Member::Joined { broker } => return Some(broker.clone()),
            Member::Resigned { epoch } => {
                let (_, leader) = self.leader().filter(|(known, _)| known == epoch)?;
                return Some(leader.broker.clone());
            }
            Member::Draining { session }
            | Member::Left { session }
            | Member::Elected { session } => session,
        };
        if let Some(info) = self.logged.sessions().get(session) {
            return Some(info.broker.clone());
        }
        let mut authors = table.facts().sessions.iter();
        let author = authors.find(|(_, known)| *known == session);
        author.map(|(broker, _)| broker.clone())
    }

    /// Returns the members according to the log alone. A session whose registration was trimmed is
    /// included only if it holds a bundle or appears in a retained record, because the table also
    /// lists authors that left long ago.
    pub(crate) fn by_log(&self, table: &Table) -> Members {
        let holders = table.holders().cloned();
        let authors = table.facts().sessions.iter();
        let authors = authors.filter(|(_, session)| self.active.contains(session));
        let authors = authors.map(|(broker, session)| Holder::new(broker.clone(), *session));
        let mut sessions: BTreeMap<_, _> = self.logged.sessions().clone();
        let authors = authors.filter(|_| !self.is_ownership_log);
        for Holder { broker, session } in holders.chain(authors) {
            // A broker's new session ends its earlier one, without a record of that end.
            let last_written = table.facts().sessions.get(&broker).copied();
            let is_replaced = last_written.max(self.logged.session_of(&broker)) > Some(session);
            // An `OwnershipLog` keeps its owners when it is reopened.
            if self.is_ownership_log || !is_replaced && !self.has_ended(session) {
                let draining = self.leaving.contains(&session);
                let info = MemberInfo { broker, draining };
                sessions.entry(session).or_insert(info);
            }
        }
        let leader = self.leader().map(|(epoch, holder)| Leader {
            epoch,
            session: holder.session,
        });
        apply_undrains(Members::new(sessions, leader, self.logged.newest()), table)
    }
}

/// The name of a guest, for a user on a machine.
pub(crate) fn guest_name(user: &str, number: u32) -> String {
    format!("{GUEST}{user}/{number}")
}

/// Returns the user behind the name of a guest, or the command that wrote a log, or `None` for a
/// broker.
pub(crate) fn guest(name: &BrokerId) -> Option<&str> {
    match name.as_str() {
        IMPORTER => return Some("the import"),
        COPIER => return Some("the copy"),
        _ => {}
    }
    let user = name.as_str().strip_prefix(GUEST)?;
    Some(user.rsplit_once('/').map_or(user, |(user, _)| user))
}
