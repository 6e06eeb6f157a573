//! Reads the keys about members.

use crate::connection::Connection;
use crate::fault::Fault;
use crate::keys::{Keys, words};
use deedbook::ids::{BrokerId, Position, SessionToken};
use deedbook::log::{Leader, MemberInfo, Members, SessionEnd};
use etcd_client::{GetOptions, KeyValue, TxnOp, TxnOpResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The session ends that are recorded, with their stored words. Stored; keep stable.
const SESSION_ENDS: [(SessionEnd, &str); 2] = [
    (SessionEnd::Expired, "expired"),
    (SessionEnd::Closed, "closed"),
];

/// The words of the two keys about a replaced session. Stored; keep stable.
pub(crate) const REPLACED: &str = "replaced";
pub(crate) const LEASED: &str = "leased";

/// How often brokers list the members while the lease of a replaced session runs out.
const LEASE_POLL: Duration = Duration::from_millis(200);

/// The keys about members, at one revision.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberKeys {
    /// The last session of each broker, alive or not.
    listed: BTreeMap<SessionToken, BrokerId>,
    /// The live sessions, with their metadata.
    alive: BTreeMap<SessionToken, String>,
    draining: BTreeSet<BrokerId>,
    /// The leader according to its key, alive or not.
    leader: Option<Leader>,
    newest: Position,
    rules: Vec<(SessionToken, u32)>,
    ended: Vec<(SessionToken, SessionEnd)>,
    /// The replaced sessions whose lease has not run out.
    leased: BTreeSet<SessionToken>,
    /// The sessions that have been draining since they were created.
    guests: BTreeSet<SessionToken>,
    /// The revisions of the keys about ended sessions.
    end_revisions: Vec<i64>,
}

impl MemberKeys {
    pub(crate) async fn read(connection: &Connection, keys: &Keys) -> Result<Self, Fault> {
        let get_prefix = |kind: &str| {
            let options = GetOptions::new().with_prefix();
            TxnOp::get(keys.key(kind), Some(options))
        };
        let gets = [
            get_prefix("member/"),
            get_prefix("alive/"),
            get_prefix("draining/"),
            get_prefix("ended/"),
            TxnOp::get(keys.key("leader"), None),
            TxnOp::get(keys.key("changed"), None),
        ];
        let txn_response = connection.read_txn(gets).await?;
        let mut responses =
            txn_response
                .op_responses()
                .into_iter()
                .map(|response| match response {
                    TxnOpResponse::Get(mut found) => found.take_kvs(),
                    _ => Vec::new(),
                });
        let mut next = || responses.next().unwrap_or_default();
        let broker = |kind, kv: &KeyValue| keys.broker(kind, kv.key()).ok_or(Fault::Unreadable);
        let mut found = Self::default();
        for kv in next() {
            let rules = kv.value_str().ok().and_then(|rules| rules.parse().ok());
            found
                .rules
                .extend(rules.map(|rules| (keys.session(&kv), rules)));
            found
                .listed
                .insert(keys.session(&kv), broker("member", &kv)?);
        }
        for kv in next() {
            let metadata = kv.value_str().unwrap_or_default().to_owned();
            found.alive.insert(keys.session(&kv), metadata);
        }
        for kv in next() {
            let broker = broker("draining", &kv)?;
            let marked_at = SessionToken::at(keys.position(kv.create_revision()));
            let mut since_mark = found.listed.range(marked_at..);
            if let Some((guest, _)) = since_mark.find(|(_, name)| **name == broker) {
                found.guests.insert(*guest);
            }
            found.draining.insert(broker);
        }
        let ended = next();
        found.end_revisions = ended.iter().map(KeyValue::mod_revision).collect();
        let sessions = |word| {
            ended
                .iter()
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
        if let Some(kv) = next().first() {
            found.leader = Some(Leader {
                epoch: keys.epoch(kv),
                session: parse_session(kv)?,
            });
        }
        found.newest = next()
            .first()
            .map_or(Position::ZERO, |kv| keys.position(kv.mod_revision()));
        Ok(found)
    }

    /// Whether reading the keys again would give the same result. The response does not grow with
    /// the number of members: each change writes the key `changed`, unless it is the end of a lease
    /// or concerns an ended session.
    pub(crate) async fn is_current(
        &self,
        connection: &Connection,
        keys: &Keys,
    ) -> Result<bool, Fault> {
        let prefix = || GetOptions::new().with_prefix();
        let gets = [
            TxnOp::get(keys.key("changed"), None),
            TxnOp::get(keys.key("alive/"), Some(prefix().with_count_only())),
            TxnOp::get(keys.key("ended/"), Some(prefix().with_keys_only())),
        ];
        let responses = connection.read_txn(gets).await?.op_responses();
        let [
            TxnOpResponse::Get(changed),
            TxnOpResponse::Get(alive),
            TxnOpResponse::Get(ended),
        ] = responses.as_slice()
        else {
            return Err(Fault::Unreadable);
        };
        let newest = changed
            .kvs()
            .first()
            .map(|kv| keys.position(kv.mod_revision()));
        let end_revisions = Vec::from_iter(ended.kvs().iter().map(KeyValue::mod_revision));
        Ok(newest == Some(self.newest)
            && usize::try_from(alive.count()) == Ok(self.alive.len())
            && end_revisions == self.end_revisions)
    }

    /// Whether the last session with this name is that of a guest.
    pub(crate) fn is_guest(&self, broker: &BrokerId) -> bool {
        self.guests
            .iter()
            .any(|guest| self.listed.get(guest) == Some(broker))
    }

    /// The sessions whose lease has expired, but whose end is not in the log yet.
    pub(crate) fn expired(&self) -> Vec<(&SessionToken, &BrokerId)> {
        let listed = self.listed.iter();
        listed
            .filter(|(session, _)| !self.alive.contains_key(session))
            .collect()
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

/// The session in the key of the leader.
pub(crate) fn parse_session(kv: &KeyValue) -> Result<SessionToken, Fault> {
    let words = words(kv).unwrap_or_default();
    let token = words.first().and_then(|word| word.parse().ok());
    token.map(SessionToken::new).ok_or(Fault::Unreadable)
}

/// The value that records how a session ended; `None` if that kind of end is not recorded.
pub(crate) fn encode_session_end(session: SessionToken, session_end: SessionEnd) -> Option<String> {
    let (_, word) = SESSION_ENDS.iter().find(|(end, _)| *end == session_end)?;
    Some(format!("{session} {word}"))
}

/// The session in a value that has this word after it.
fn session_if_marked(kv: &KeyValue, word: &str) -> Option<SessionToken> {
    (words(kv)?.get(1) == Some(&word)).then(|| parse_session(kv).ok())?
}
