//! Interprets the keys about members.

use crate::fault::Fault;
use crate::keys::{Keys, LEASED, REPLACED, words};
use crate::member_cache::MemberCache;
use deedbook::ids::{BrokerId, Position, SessionToken};
use deedbook::log::{Leader, MemberInfo, Members, SessionEnd};
use etcd_client::KeyValue;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The ways in which a session can end that are recorded in etcd, each with its stored word. The
/// words must not change.
const SESSION_ENDS: [(SessionEnd, &str); 2] = [
    (SessionEnd::Expired, "expired"),
    (SessionEnd::Closed, "closed"),
];

/// How often brokers list the members while the lease of a replaced session runs out.
const LEASE_POLL: Duration = Duration::from_millis(200);

/// The parsed membership keys at one revision: the sessions, how earlier ones ended, and the
/// leader.
#[derive(Debug, Default)]
pub(crate) struct MemberKeys {
    /// The last session of each broker, alive or not.
    listed: BTreeMap<SessionToken, BrokerId>,
    /// The live sessions, with their metadata.
    alive: BTreeMap<SessionToken, String>,
    draining: BTreeSet<BrokerId>,
    /// The leader that the etcd key `leader` names, even if its session has ended.
    leader: Option<Leader>,
    newest: Position,
    rules: Vec<(SessionToken, u32)>,
    ended: Vec<(SessionToken, SessionEnd)>,
    /// The replaced sessions whose lease has not run out.
    leased: BTreeSet<SessionToken>,
    /// The sessions of guests, which own no bundles. They are recognized by having been marked as
    /// draining from the start.
    guests: BTreeSet<SessionToken>,
}

impl MemberKeys {
    pub(crate) fn parse(cache: &MemberCache, keys: &Keys) -> Result<Self, Fault> {
        let broker = |kind, kv: &KeyValue| keys.broker(kind, kv.key()).ok_or(Fault::Unreadable);
        let mut found = Self::default();
        for kv in cache.range("member/") {
            let rules = kv.value_str().ok().and_then(|rules| rules.parse().ok());
            found
                .rules
                .extend(rules.map(|rules| (keys.session(kv), rules)));
            found.listed.insert(keys.session(kv), broker("member", kv)?);
        }
        for kv in cache.range("alive/") {
            let metadata = kv.value_str().unwrap_or_default().to_owned();
            found.alive.insert(keys.session(kv), metadata);
        }
        for kv in cache.range("draining/") {
            let broker = broker("draining", kv)?;
            let marked_at = SessionToken::at(keys.position(kv.create_revision()));
            let mut since_mark = found.listed.range(marked_at..);
            if let Some((guest, _)) = since_mark.find(|(_, name)| **name == broker) {
                found.guests.insert(*guest);
            }
            found.draining.insert(broker);
        }
        let sessions = |word| {
            cache
                .range("ended/")
                .filter_map(move |kv| session_if_marked(kv, word))
        };
        found.leased = sessions(LEASED).collect();
        let expired = sessions(REPLACED).filter(|session| !found.leased.contains(session));
        found.ended = expired
            .map(|session| (session, SessionEnd::Expired))
            .collect();
        for (session_end, word) in SESSION_ENDS {
            found
                .ended
                .extend(sessions(word).map(|session| (session, session_end)));
        }
        if let Some(kv) = cache.range("leader").next() {
            found.leader = Some(Leader {
                epoch: keys.epoch(kv),
                session: parse_session(kv)?,
            });
        }
        found.newest = cache
            .range("changed")
            .next()
            .map_or(Position::ZERO, |kv| keys.position(kv.mod_revision()));
        Ok(found)
    }

    /// Whether the last session of `broker` is a guest's, which never owns bundles.
    pub(crate) fn is_guest(&self, broker: &BrokerId) -> bool {
        self.guests
            .iter()
            .any(|guest| self.listed.get(guest) == Some(broker))
    }

    /// Returns the sessions whose lease has expired, but whose end is not in the log yet.
    pub(crate) fn expired(&self) -> Vec<(&SessionToken, &BrokerId)> {
        let listed = self.listed.iter();
        listed
            .filter(|(session, _)| !self.alive.contains_key(session))
            .collect()
    }

    /// Returns the place of the session `own`, from 0, in the order in which processes try to
    /// record an expired session. The leader is first, because takeovers wait for it. Then come the
    /// live sessions by age, and then the expired ones, whose processes may still run after an
    /// outage.
    pub(crate) fn rank(&self, own: Option<SessionToken>) -> usize {
        let Some(own) = own else {
            return self.alive.len();
        };
        let leader = self.leader.map(|leader| leader.session);
        let mut order = Vec::from_iter(self.listed.keys().copied());
        order.sort_by_key(|session| (!self.alive.contains_key(session), Some(*session) != leader));
        order.iter().take_while(|session| **session != own).count()
    }

    pub(crate) fn members(self) -> Members {
        let info = |(session, broker): (SessionToken, BrokerId)| {
            let draining = self.draining.contains(&broker);
            (session, MemberInfo { broker, draining })
        };
        let is_alive = |(session, _): &(SessionToken, BrokerId)| self.alive.contains_key(session);
        let listed = self.listed.into_iter().filter(is_alive);
        let sessions: BTreeMap<_, _> = listed.map(info).collect();
        let has_expiring_lease = self
            .leased
            .iter()
            .any(|session| !self.alive.contains_key(session));
        Members::new(sessions, self.leader, self.newest)
            .with_rules(self.rules)
            .with_metadata(self.alive)
            .with_ends(self.ended)
            .with_next_expiry(has_expiring_lease.then_some(LEASE_POLL))
    }
}

/// Parses the session token at the start of a value, such as that of the key `leader`.
pub(crate) fn parse_session(kv: &KeyValue) -> Result<SessionToken, Fault> {
    let words = words(kv).unwrap_or_default();
    let token = words.first().and_then(|word| word.parse().ok());
    token.map(SessionToken::new).ok_or(Fault::Unreadable)
}

/// Returns the value that records how a session ended; `None` if that kind of end is not recorded.
pub(crate) fn encode_session_end(session: SessionToken, session_end: SessionEnd) -> Option<String> {
    let (_, word) = SESSION_ENDS.iter().find(|(end, _)| *end == session_end)?;
    Some(format!("{session} {word}"))
}

/// Parses a value of the form `<session> <word>`. Returns `None` if it has another word.
fn session_if_marked(kv: &KeyValue, word: &str) -> Option<SessionToken> {
    (words(kv)?.get(1) == Some(&word)).then(|| parse_session(kv).ok())?
}
