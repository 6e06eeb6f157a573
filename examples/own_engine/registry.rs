//! The registry. Each change appends its membership record in the same transaction.

use super::store::{Connection, Data, Lease, Record};
use deedbook::clock::Tick;
use deedbook::ids::{BrokerId, Epoch, Position, SessionToken};
use deedbook::log::{Member, Members, SessionEnd};
use deedbook::registry::{Error, Registration, Registry};
use parking_lot::MutexGuard;
use std::time::Duration;

/// How long the member list says how a session ended, in multiples of the session TTL.
const END_RETENTION_TTLS: u32 = 6;

impl Registry for Connection {
    fn ttl(&self) -> Duration {
        self.store.ttl
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.register_with(broker, Registration::default())
    }

    fn register_with(
        &self,
        broker: &BrokerId,
        registration: Registration,
    ) -> Result<SessionToken, Error> {
        self.register_with_metadata(broker, registration, "")
    }

    fn register_with_metadata(
        &self,
        broker: &BrokerId,
        registration: Registration,
        metadata: &str,
    ) -> Result<SessionToken, Error> {
        let (mut data, now) = self.begin()?;
        // This record ends the broker's earlier session. Its lease keeps running, because its
        // process may still serve.
        let broker = broker.clone();
        let session = SessionToken::at(data.record(Member::Joined { broker }));
        if registration.is_guest {
            data.record(Member::Draining { session });
        }
        let lease = Lease {
            expires_at: now.after(self.ttl()),
            protocol_version: registration.rules,
            metadata: metadata.to_owned(),
        };
        data.leases.insert(session, lease);
        Ok(session)
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        let (mut data, now) = self.begin()?;
        data.live_lease(session)?.expires_at = now.after(self.ttl());
        Ok(())
    }

    fn members(&self) -> Result<Members, Error> {
        let (data, now) = self.begin()?;
        let leases = || data.leases.iter();
        let members = data.members.clone();
        Ok(members
            .with_rules(leases().map(|(session, lease)| (*session, lease.protocol_version)))
            .with_metadata(leases().map(|(session, lease)| (*session, &lease.metadata)))
            .with_ends(data.ends.iter().map(|(session, (end, _))| (*session, *end)))
            .with_next_expiry(leases().map(|(_, lease)| lease.expires_at.since(now)).min()))
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        let (mut data, _) = self.begin()?;
        data.live_lease(session)?;
        if data.members.leader().is_some() {
            return Ok(None);
        }
        Ok(Some(Epoch::at(data.record(Member::Elected { session }))))
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        let (mut data, _) = self.begin()?;
        data.live_lease(session)?;
        data.record(Member::Draining { session });
        Ok(())
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        let (mut data, _) = self.begin()?;
        if data.is_current(epoch) {
            data.record(Member::Resigned { epoch });
        }
        Ok(())
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        // The caller need not be the session's process, so the lease keeps running here too.
        let (mut data, _) = self.begin()?;
        data.end_session(session);
        Ok(())
    }

    fn close_session(&self, session: SessionToken) -> Result<(), Error> {
        let (mut data, now) = self.begin()?;
        data.end_lease(session, SessionEnd::Closed, now);
        Ok(())
    }

    fn expire(&self, session: SessionToken) -> Result<(), Error> {
        let (mut data, now) = self.begin()?;
        data.end_lease(session, SessionEnd::Expired, now);
        Ok(())
    }
}

impl Connection {
    /// Starts a transaction, and ends the leases that have run out by the store's clock. Brokers
    /// list the members regularly, so the store needs no timer.
    fn begin(&self) -> Result<(MutexGuard<'_, Data>, Tick), Error> {
        let mut data = self.transaction()?;
        let now = self.store.clock.now();
        let overdue = data
            .leases
            .iter()
            .filter(|(_, lease)| lease.expires_at <= now);
        for session in Vec::from_iter(overdue.map(|(session, _)| *session)) {
            data.end_lease(session, SessionEnd::Expired, now);
        }
        let retention = self.ttl() * END_RETENTION_TTLS;
        data.ends
            .retain(|_, (_, ended_at)| now.since(*ended_at) < retention);
        Ok((data, now))
    }
}

impl Data {
    /// Appends a membership record, and applies it to the member list.
    fn record(&mut self, member: Member) -> Position {
        let position = self.push(Record::Member(member.clone()));
        self.members.apply(position, &member);
        position
    }

    fn live_lease(&mut self, session: SessionToken) -> Result<&mut Lease, Error> {
        match self.leases.get_mut(&session) {
            Some(lease) if self.members.is_alive(session) => Ok(lease),
            _ => Err(Error::SessionLost { session }),
        }
    }

    fn end_session(&mut self, session: SessionToken) {
        if self.members.is_alive(session) {
            self.record(Member::Left { session });
        }
    }

    /// Ends a session whose process has certainly stopped serving, so that others can take over.
    fn end_lease(&mut self, session: SessionToken, end: SessionEnd, now: Tick) {
        self.end_session(session);
        if self.leases.remove(&session).is_some() {
            self.ends.insert(session, (end, now));
        }
    }
}
