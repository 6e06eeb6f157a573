//! Sessions and leadership. Every change also appends a membership record, whose position is the
//! session token or the epoch.

use crate::error::{Error, code};
use crate::expiry::{Lease, Observer};
use crate::link::{Lane, Link};
use crate::listing::Listing;
use crate::log::PostgresLog;
use crate::sql;
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::{BrokerId, Epoch, Position, SessionToken};
use deedbook::log::{EventLog, Members};
use deedbook::registry::{self, Registration, Registry};
use deedbook::table::{Reader, ReaderEvent};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// How many times per TTL a broker reads the heartbeat counts of the others. A takeover can be late
/// by one such interval.
const POLLS_PER_TTL: u32 = 10;

const EXPIRE: &str = "end the sessions of dead brokers";
const RECOVER: &str = "recover from a failover or restore of the database";

/// The registry of a cluster on PostgreSQL.
#[derive(Debug)]
pub(crate) struct PostgresRegistry {
    log: Arc<PostgresLog>,
    ttl: Duration,
    /// Guards the record of how long each lease has gone without a heartbeat. Never held during a
    /// call.
    observer: Mutex<Observer>,
    /// Guards the last member list that was read. Never held during a call.
    known: Mutex<Option<Arc<Listing>>>,
}

impl PostgresRegistry {
    pub(crate) fn new(log: Arc<PostgresLog>, ttl: Duration) -> Self {
        let observer = Mutex::new(Observer::new(ttl / POLLS_PER_TTL));
        Self {
            log,
            ttl,
            observer,
            known: Mutex::default(),
        }
    }

    fn link(&self) -> &Link {
        &self.log.link
    }

    /// Lists the members and finds the expired leases, without ending any session.
    pub(crate) fn list(&self) -> Result<Listing, Error> {
        let sent_at = BootClock.now();
        let listing = self.fetch();
        self.note_if_read_only(&listing);
        let mut observer = self.observer.lock();
        let mut listing = listing.inspect_err(|_| observer.note_failure())?;
        let leases = Vec::from_iter(listing.leases.iter().copied().chain(listing.recovery));
        let mut next_look = self.ttl / POLLS_PER_TTL;
        for (lease, left) in observer.observe(sent_at..BootClock.now(), &leases) {
            if left.is_zero() {
                listing.expired.push(lease);
            } else {
                next_look = next_look.min(left);
            }
        }
        listing.members = listing.members.with_next_expiry(Some(next_look));
        Ok(listing)
    }

    /// Restarts the expiry timers of all leases if `result` shows that the server is read-only.
    ///
    /// A read-only server refuses all heartbeats, but still lists the members. If that time
    /// counted, the first broker to write again would end the others' sessions, and fence their
    /// cached writes. In return, a broker that dies meanwhile keeps its session for a TTL after
    /// writes resume.
    fn note_if_read_only<T>(&self, result: &Result<T, Error>) {
        if matches!(result, Err(error) if error.has_code(code::READ_ONLY)) {
            self.observer.lock().restart();
        }
    }

    fn fetch(&self) -> Result<Listing, Error> {
        let database = &self.link().database;
        let read = |known: Option<&Listing>| {
            let query = Listing::query(database.schema(), database.only_reads, known);
            let rows = self.link().run(Lane::Quick, query);
            rows.map(|rows| Listing::read(&rows, known, self.ttl))
        };
        let known = self.known.lock().clone();
        let known = known.filter(|known| !database.hints.has_member_after(known.members.newest()));
        let listing = match read(known.as_deref())? {
            Some(listing) => listing,
            None => read(None)?.ok_or_else(|| database.unexpected())?,
        };
        *self.known.lock() = Some(Arc::new(listing.clone()));
        Ok(listing)
    }

    /// Ends the sessions that have expired, and lists the members.
    fn expire_and_list(&self) -> Result<Listing, Error> {
        let listing = self.list()?;
        let database = &self.link().database;
        let expired = listing.expired.iter();
        let expired = expired.filter(|lease| Some(**lease) != listing.recovery);
        let value = |lease: &Lease| {
            // A listed expiry turns fast failover off. A guest owns nothing, so its end is omitted.
            let is_guest = listing.is_guest(SessionToken::new(lease.token));
            let how = if is_guest { "null" } else { "'expired'" };
            format!("({}, {how}, {})", lease.token, lease.beats)
        };
        let values = Vec::from_iter(expired.map(value));
        if values.is_empty() || database.only_reads {
            database.failures.clear(EXPIRE);
            return Ok(listing);
        }
        // All brokers notice at about the same time. One ends all these sessions in one commit, and
        // the others do not queue for the lock of the log.
        let schema = database.schema();
        let values = values.join(", ");
        let try_lock = sql::try_lock_expiry(schema);
        let expire = format!(
            "select max({schema}.leave(token, how, beats)) from (values {values}) \
             expired (token, how, beats) \
             where {try_lock}"
        );
        let ended = self.link().one(Lane::Write, expire);
        self.note_if_read_only(&ended);
        database.failures.record_attempt(EXPIRE, &ended);
        // A role without write access leaves this to the brokers.
        let Ok(row) = ended else {
            return Ok(listing);
        };
        self.written(row.number(0));
        self.list()
    }

    /// Calls an SQL function that appends a membership record. Returns the record's position, or
    /// `None` if there was nothing to change.
    fn change(&self, function: &str) -> Result<Option<Position>, Error> {
        let row = self.link().call(function);
        self.note_if_read_only(&row);
        Ok(self.written(row?.number(0)))
    }

    fn written(&self, position: Option<u64>) -> Option<Position> {
        let database = &self.link().database;
        position.map(Position::new).inspect(|position| {
            database.hints.note_member(*position);
            database.note_written(*position);
        })
    }

    pub(crate) fn join(
        &self,
        broker: &BrokerId,
        Registration {
            rules, is_guest, ..
        }: Registration,
        metadata: &str,
    ) -> Result<Position, Error> {
        let name = sql::text(broker.as_str());
        let ttl = self.ttl.as_millis();
        self.link().database.hints.enable();
        let register = |more: &str| {
            self.change(&format!(
                "register({name}, {rules}, {ttl}, {is_guest}{more})"
            ))
        };
        let announced =
            (!metadata.is_empty()).then(|| register(&format!(", {}", sql::text(metadata))));
        // Schemas before version 3 have no metadata. The broker reports that it is not listed.
        let announced = announced.filter(|joined| {
            !joined
                .as_ref()
                .is_err_and(|error| error.has_code(code::NO_FUNCTION))
        });
        let joined = announced.unwrap_or_else(|| register(""));
        joined?.ok_or_else(|| self.link().database.unexpected())
    }

    pub(crate) fn mark_draining(&self, session: SessionToken) -> Result<Option<Position>, Error> {
        self.change(&format!("drain({})", sql::number(session.get())))
    }

    pub(crate) fn step_down(&self, epoch: Epoch) -> Result<Option<Position>, Error> {
        self.change(&format!("resign({})", sql::number(epoch.get())))
    }

    /// Ends a session, and returns the position of the record, if one was written. `how` is the
    /// cause as an SQL literal: `null`, `'closed'` or `'expired'`.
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
        self.register_with_metadata(broker, registration, "")
    }

    fn register_with_metadata(
        &self,
        broker: &BrokerId,
        registration: Registration,
        metadata: &str,
    ) -> Result<SessionToken, registry::Error> {
        if !registration.is_guest {
            // A broker without a connection for heartbeats would take bundles, and then lose them.
            self.link().run(Lane::Heartbeat, String::new())?;
        }
        let listing = self.expire_and_list()?;
        let failures = &self.link().database.failures;
        if let Some(over) = listing
            .recovery
            .filter(|lease| listing.expired.contains(lease))
        {
            // If this fails, another broker was faster, or the registration is refused and retried.
            failures.record_attempt(RECOVER, &self.recover(Position::new(over.token)));
        } else {
            failures.clear(RECOVER);
        }
        let predecessor = listing.members.session_of(broker);
        if let Some(guest) = predecessor.filter(|session| listing.is_guest(*session)) {
            // If the guest's session were replaced instead of ended, it would be listed as expired
            // after its TTL.
            self.end(guest, "null")?;
        }
        Ok(SessionToken::at(self.join(
            broker,
            registration,
            metadata,
        )?))
    }

    fn renew(&self, session: SessionToken) -> Result<(), registry::Error> {
        let schema = self.link().database.schema();
        let token = sql::number(session.get());
        let heartbeats = &self.link().database.heartbeats;
        heartbeats.note_renewal(token);
        // The resignation follows `renew`, which would turn off the durable commit that a record
        // needs.
        let resignation = heartbeats.resignation_if_starved();
        // Two renewals must fit into a lease, so this is one round trip whatever other members do.
        let renew = format!(
            "select {schema}.renew({token}); {resignation} \
             select token from {schema}.sessions where token = {token}"
        );
        let rows = self.link().run(Lane::Heartbeat, renew);
        self.note_if_read_only(&rows);
        // What keeps this heartbeat out may keep those of the others out too.
        let rows = rows.inspect_err(|_| self.observer.lock().note_failure())?;
        (!rows.is_empty())
            .then_some(())
            .ok_or(registry::Error::SessionLost { session })
    }

    fn members(&self) -> Result<Members, registry::Error> {
        Ok(self.expire_and_list()?.members)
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
        // A leaving broker asks several times, and each record would make all brokers list the
        // members.
        let schema = self.link().database.schema();
        let token = sql::number(session.get());
        let drain = format!(
            "select draining, case when not draining then {schema}.drain(token) end \
             from {schema}.sessions where token = {token}"
        );
        let rows = self.link().run(Lane::Write, drain);
        self.note_if_read_only(&rows);
        match rows?.first() {
            Some(row) if row.is_true(0) || self.written(row.number(1)).is_some() => Ok(()),
            _ => Err(registry::Error::SessionLost { session }),
        }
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

    fn expire(&self, session: SessionToken) -> Result<(), registry::Error> {
        Ok(self.end(session, "'expired'").map(drop)?)
    }
}
