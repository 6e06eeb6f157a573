//! Sessions and leadership. Every change also appends a membership record, whose position is the
//! session token or the epoch.

use crate::error::Error;
use crate::expiry::{Lease, Observer};
use crate::link::Link;
use crate::log::PostgresLog;
use crate::sql::{self, Row};
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::{BrokerId, Epoch, Position, SessionToken};
use deedbook::log::{EventLog, Leader, MemberInfo, Members, SessionEnd};
use deedbook::registry::{self, Registration, Registry};
use deedbook::table::{Reader, ReaderEvent};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often brokers look at the heartbeats within one TTL. A takeover is later by one such step.
const LOOKS_PER_TTL: u32 = 10;

/// The registry of a cluster on PostgreSQL.
#[derive(Debug)]
pub(crate) struct PostgresRegistry {
    log: Arc<PostgresLog>,
    ttl: Duration,
    /// Guards what was seen of the leases. Never held during a call.
    observer: Mutex<Observer>,
}

/// The view `members`, read once.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    members: Members,
    leases: Vec<Lease>,
    /// After a failover or restore: a lease that stands for all lost ones. Its token is the
    /// position at which the log continues.
    recovery: Option<Lease>,
    /// The longest TTL of the sessions that look dead by the server's clock.
    pub(crate) overdue: Option<Duration>,
}

impl Listing {
    fn parse(rows: &[Row], own_ttl: Duration) -> Option<Self> {
        let mut listing = Self::default();
        let (mut sessions, mut leader, mut newest) = (BTreeMap::new(), None, Position::ZERO);
        let (mut rules, mut ends) = (Vec::new(), Vec::new());
        for row in rows {
            let (token, beats) = (row.number(1)?, row.number(2).unwrap_or(0));
            let ttl = Duration::from_millis(row.number(3).unwrap_or(0));
            let session = SessionToken::new(token);
            match row.text(0)? {
                kind @ ("active" | "draining") => {
                    let (broker, draining) = (row.text(5)?.parse().ok()?, kind == "draining");
                    sessions.insert(session, MemberInfo { broker, draining });
                    rules.push((session, row.number(4)?.try_into().ok()?));
                    listing.leases.push(Lease { token, beats, ttl });
                    listing.overdue = listing.overdue.max(row.is_true(6).then_some(ttl));
                }
                "replaced" => {
                    ends.push((session, SessionEnd::Replaced));
                    listing.leases.push(Lease { token, beats, ttl });
                }
                "expired" => ends.push((session, SessionEnd::Expired)),
                "closed" => ends.push((session, SessionEnd::Closed)),
                "leader" => {
                    let epoch = Epoch::new(row.number(2)?);
                    leader = Some(Leader { epoch, session });
                }
                "recovering" => {
                    let ttl = ttl.max(own_ttl);
                    listing.recovery = Some(Lease { token, beats, ttl });
                }
                "newest" => newest = Position::new(token),
                _ => return None,
            }
        }
        listing.leases.extend(listing.recovery);
        let members = Members::new(sessions, leader, newest);
        listing.members = members.with_rules(rules).with_ends(ends);
        Some(listing)
    }
}

impl PostgresRegistry {
    pub(crate) fn new(log: Arc<PostgresLog>, ttl: Duration) -> Self {
        let observer = Mutex::default();
        Self { log, ttl, observer }
    }

    fn link(&self) -> &Link {
        &self.log.link
    }

    /// Lists the members after running `first`, and ends the sessions that have expired. Also
    /// returns the position at which the log may continue, if a recovery has waited long enough.
    pub(crate) fn list(&self, first: &str) -> Result<(Listing, Option<Position>), Error> {
        let database = &self.link().database;
        let query = format!("{first} select * from {}.members", database.schema());
        loop {
            // An outage keeps heartbeats out too, so it must not count towards expiry.
            let forget = |_: &Error| *self.observer.lock() = Observer::default();
            let rows = self.link().run(query.clone()).inspect_err(forget)?;
            let mut listing =
                Listing::parse(&rows, self.ttl).ok_or_else(|| database.unexpected())?;
            let left = self
                .observer
                .lock()
                .observe(BootClock.now(), &listing.leases);
            let (mut next_look, mut resumes_at) = (self.ttl / LOOKS_PER_TTL, None);
            let mut has_changed = false;
            for (lease, left) in left {
                if !left.is_zero() {
                    next_look = next_look.min(left);
                } else if Some(lease) == listing.recovery {
                    resumes_at = Some(Position::new(lease.token));
                } else {
                    // A reader without write access leaves this to the brokers.
                    let expire = format!("leave({}, 'expired', {})", lease.token, lease.beats);
                    has_changed |= self.change(&expire).is_ok();
                }
            }
            if !has_changed {
                listing.members = listing.members.with_next_expiry(Some(next_look));
                return Ok((listing, resumes_at));
            }
        }
    }

    /// Calls a function that appends a membership record. None if it had nothing to change.
    fn change(&self, function: &str) -> Result<Option<Position>, Error> {
        Ok(self.written(self.link().call(function)?.number(0)))
    }

    fn written(&self, position: Option<u64>) -> Option<Position> {
        let database = &self.link().database;
        position
            .map(Position::new)
            .inspect(|position| database.note_written(*position))
    }

    pub(crate) fn join(&self, broker: &BrokerId, of: Registration) -> Result<Position, Error> {
        let (name, ttl) = (sql::text(broker.as_str()), self.ttl.as_millis());
        let joined = self.change(&format!(
            "register({name}, {}, {ttl}, {})",
            of.rules, of.is_guest
        ));
        joined?.ok_or_else(|| self.link().database.unexpected())
    }

    pub(crate) fn mark_draining(&self, session: SessionToken) -> Result<Option<Position>, Error> {
        self.change(&format!("drain({})", sql::number(session.get())))
    }

    pub(crate) fn step_down(&self, epoch: Epoch) -> Result<Option<Position>, Error> {
        self.change(&format!("resign({})", sql::number(epoch.get())))
    }

    /// `how` is SQL: `null` or `'closed'`.
    pub(crate) fn end(&self, session: SessionToken, how: &str) -> Result<Option<Position>, Error> {
        let session = sql::number(session.get());
        self.change(&format!("leave({session}, {how}, null)"))
    }

    /// Ends a recovery: publishes what has survived as a snapshot at `next`, above all positions
    /// that were lost. Every reader is then behind the snapshot and replaces its table, whether or
    /// not it has read lost entries.
    fn recover(&self, next: Position) -> Result<(), Box<dyn std::error::Error>> {
        let sink = self.log.put_snapshot(next, Epoch::new(0))?;
        let mut reader = Reader::new(Arc::clone(&self.log) as _);
        while !matches!(reader.wait(self.ttl)?, Some(ReaderEvent::CaughtUp { .. })) {}
        Ok(reader.table().save(sink, next)?)
    }
}

impl Registry for PostgresRegistry {
    fn ttl(&self) -> Duration {
        self.ttl
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, registry::Error> {
        self.register_with(broker, Registration::default())
    }

    fn register_with(
        &self,
        broker: &BrokerId,
        registration: Registration,
    ) -> Result<SessionToken, registry::Error> {
        if let (_, Some(next)) = self.list("")? {
            // If this fails, another broker was faster, or the registration is refused and retried.
            let _ = self.recover(next);
        }
        Ok(SessionToken::at(self.join(broker, registration)?))
    }

    fn renew(&self, session: SessionToken) -> Result<(), registry::Error> {
        let (schema, token) = (self.link().database.schema(), sql::number(session.get()));
        let (listing, _) = self.list(&format!("select {schema}.renew({token});"))?;
        let is_alive = listing.members.is_alive(session);
        is_alive
            .then_some(())
            .ok_or(registry::Error::SessionLost { session })
    }

    fn members(&self) -> Result<Members, registry::Error> {
        Ok(self.list("")?.0.members)
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, registry::Error> {
        let function = format!("campaign({})", sql::number(session.get()));
        let row = self.link().call(&function)?;
        if !row.is_true(0) {
            return Err(registry::Error::SessionLost { session });
        }
        Ok(self.written(row.number(1)).map(Epoch::at))
    }

    fn drain(&self, session: SessionToken) -> Result<(), registry::Error> {
        let marked = self.mark_draining(session)?.map(drop);
        marked.ok_or(registry::Error::SessionLost { session })
    }

    fn resign(&self, epoch: Epoch) -> Result<(), registry::Error> {
        Ok(self.step_down(epoch).map(drop)?)
    }

    fn leave(&self, session: SessionToken) -> Result<(), registry::Error> {
        Ok(self.end(session, "null").map(drop)?)
    }

    fn close_session(&self, session: SessionToken) -> Result<(), registry::Error> {
        Ok(self.end(session, "'closed'").map(drop)?)
    }
}
