//! Derives the members from the retained part of a log.

use crate::commands::{COPIER, IMPORTER};
use deedbook::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use deedbook::log::{Leader, Member, MemberInfo, Members};
use deedbook::protocol::signals::apply_undrains;
use deedbook::state::Entry;
use deedbook::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of guest names.
const GUEST: &str = "operator:";

/// The fold of the membership records that were read, and the authors of entries.
#[derive(Debug, Default)]
pub(crate) struct LogMembers {
    logged: Members,
    /// The ended sessions, with the position of their end.
    ended_sessions: BTreeMap<SessionToken, Position>,
    /// Sessions that began to drain. `from_records` ignores that if their beginning was compacted.
    leaving: BTreeSet<SessionToken>,
    /// All sessions before this one have ended.
    ended_below: SessionToken,
    /// The last leader that wrote something, or was elected.
    leader: Option<(Epoch, Holder)>,
}

impl LogMembers {
    pub(crate) fn read_member(&mut self, position: Position, member: &Member) {
        match member {
            Member::Opened => self.ended_below = SessionToken::at(position),
            Member::Joined { broker } => {
                let earlier = self.logged.session_of(broker);
                self.ended_sessions
                    .extend(earlier.map(|earlier| (earlier, position)));
            }
            Member::Draining { session } => _ = self.leaving.insert(*session),
            Member::Left { session } => {
                self.leaving.remove(session);
                self.ended_sessions.insert(*session, position);
            }
            _ => {}
        }
        self.logged.apply(position, member);
        if let Some(leader) = self.logged.leader_holder() {
            self.leader = Some(leader);
        }
    }

    pub(crate) fn read_entry(&mut self, entry: &Entry) {
        if let Some(epoch) = entry.epoch {
            self.leader = Some((epoch, entry.author.clone()));
        }
    }

    /// Uses the registry's leader unless the log names one.
    pub(crate) fn set_fallback_leader(&mut self, members: &Members) {
        if self.leader.is_none() {
            self.leader = members.leader_holder();
        }
    }

    pub(crate) fn leads(&self, holder: &Holder) -> bool {
        let leader = self.leader.as_ref();
        leader.is_some_and(|(_, leader)| leader == holder)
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

    /// Where a session ended, if that was read.
    pub(crate) fn ended(&self, session: SessionToken) -> Option<Position> {
        self.ended_sessions.get(&session).copied()
    }

    /// The broker that a record is about.
    pub(crate) fn affected_broker(&self, member: &Member, table: &Table) -> Option<BrokerId> {
        let session = match member {
            Member::Opened => return None,
            Member::Joined { broker } => return Some(broker.clone()),
            Member::Resigned { epoch } => {
                let leader = self.leader.as_ref();
                let (_, leader) = leader.filter(|(known, _)| known == epoch)?;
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

    /// The members by the log alone. A session whose beginning was trimmed is known by what it
    /// holds or has written.
    pub(crate) fn by_log(&self, table: &Table) -> Members {
        let holders = table.holders().cloned();
        let authors = table.facts().sessions.iter();
        let authors = authors.map(|(broker, session)| Holder::new(broker.clone(), *session));
        let mut sessions: BTreeMap<_, _> = self.logged.sessions().clone();
        for Holder { broker, session } in holders.chain(authors) {
            if session >= self.ended_below && !self.ended_sessions.contains_key(&session) {
                let draining = self.leaving.contains(&session);
                let info = MemberInfo { broker, draining };
                sessions.entry(session).or_insert(info);
            }
        }
        let leader = self.leader.as_ref().map(|(epoch, holder)| Leader {
            epoch: *epoch,
            session: holder.session,
        });
        apply_undrains(Members::new(sessions, leader, self.logged.newest()), table)
    }
}

/// The name of a guest, for a user on a machine.
pub(crate) fn guest_name(user: &str, number: u32) -> String {
    format!("{GUEST}{user}/{number}")
}

/// The user behind the name of a guest, or the command that wrote a log; none for a broker.
pub(crate) fn guest(name: &BrokerId) -> Option<&str> {
    match name.as_str() {
        IMPORTER => return Some("the import"),
        COPIER => return Some("the copy"),
        _ => {}
    }
    let user = name.as_str().strip_prefix(GUEST)?;
    Some(user.rsplit_once('/').map_or(user, |(user, _)| user))
}
