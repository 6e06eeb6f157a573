//! The registry of a faulty [`Engine`].

use super::engine::Engine;
use super::engine::Fault::*;
use deedbook::clock::Clock;
use deedbook::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use deedbook::log::{Members, SessionEnd};
use deedbook::registry::{Error, Registration, Registry};
use std::thread;
use std::time::Duration;

impl Registry for Engine {
    fn ttl(&self) -> Duration {
        self.ttl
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
        mut registration: Registration,
        mut metadata: &str,
    ) -> Result<SessionToken, Error> {
        let before = self.real_members();
        let earlier = before.session_of(broker);
        let mut broker = broker.clone();
        match self.fault {
            ListsNewestVersion => registration.rules = 2,
            TruncatesMetadata => metadata = metadata.get(..4_096).unwrap_or(metadata),
            ExpiresSessionReplacedWithMetadata if !metadata.is_empty() => {
                earlier.map_or(Ok(()), |earlier| self.registry.expire(earlier))?;
            }
            KeepsEarlierSession if earlier.is_some() => broker = "twin".parse().unwrap(),
            _ => {}
        }
        let session = self
            .registry
            .register_with_metadata(&broker, registration, metadata)?;
        let mut notes = self.notes.lock();
        notes
            .replaced
            .extend(earlier.map(|earlier| (earlier, self.clock.now())));
        notes.registered_at.insert(session, self.clock.now());
        notes.brokers.insert(session, broker);
        match self.fault {
            ReusesTokens if before.sessions().is_empty() => Ok(SessionToken::new(1)),
            _ => Ok(session),
        }
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        let mut notes = self.notes.lock();
        let deadline = notes.deadlines.entry(session).or_insert(self.clock.now());
        *deadline = deadline.after(self.ttl);
        match self.fault {
            IgnoresRenewals if self.real_members().is_alive(session) => Ok(()),
            RenewsEndedSession => self.registry.renew(session).or(Ok(())),
            _ => self.registry.renew(session),
        }
    }

    fn members(&self) -> Result<Members, Error> {
        let real = self.real_members();
        let notes = self.notes.lock();
        let list = |leader, newest| Members::new(real.sessions().clone(), leader, newest);
        Ok(match self.fault {
            ForgetsMembersAtTrim if notes.last_trim.is_some() => Members::default(),
            DropsAnnouncementsAtRenewal
                if notes
                    .deadlines
                    .keys()
                    .any(|session| real.is_alive(*session)) =>
            {
                list(real.leader(), real.newest())
            }
            AddsRenewalToDeadline => {
                for (session, deadline) in &notes.deadlines {
                    if self.clock.now().after(self.ttl) < *deadline {
                        let _ = self.registry.renew(*session);
                    }
                }
                real
            }
            NeverExpiresDrainingSession | ForgetsTimersAtRestart => {
                for (session, info) in real.sessions() {
                    if info.draining || notes.restarted.contains(session) {
                        self.registry.renew(*session)?;
                    }
                }
                real
            }
            ForgetsRenewalsAtRestart => {
                for session in &notes.restarted {
                    if self.clock.now().since(notes.registered_at[session]) >= self.ttl {
                        self.registry.expire(*session)?;
                    }
                }
                self.real_members()
            }
            OmitsLeader => list(None, real.newest()),
            ListsEndOfLogAsNewest => list(real.leader(), self.log.end().previous()),
            LacksOptionalParts => list(real.leader(), Position::ZERO),
            ListsReplacedAs(end) => {
                real.with_ends(notes.replaced.keys().map(|session| (*session, end)))
            }
            ShortensReplacedLease => {
                let replaced = notes.replaced.iter();
                let due = replaced.filter(|(_, at)| self.clock.now().since(**at) > self.ttl / 2);
                real.with_ends(due.map(|(session, _)| (*session, SessionEnd::Expired)))
            }
            ListsExpiryAsClosed => {
                let all = notes
                    .brokers
                    .iter()
                    .map(|(session, broker)| Holder::new(broker.clone(), *session));
                let expired = all.filter(|holder| real.end_of(holder) == SessionEnd::Expired);
                real.clone()
                    .with_ends(expired.map(|holder| (holder.session, SessionEnd::Closed)))
            }
            _ => real,
        })
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        let is_vacant = self.real_epoch().is_none();
        let is_racing =
            self.fault == ElectsWithoutTransaction && thread::current().id() != self.test_thread;
        if is_racing {
            // Two candidates read before either of them writes.
            self.race.wait();
        }
        let mut notes = self.notes.lock();
        if (self.fault == DeposesLeader || is_racing && is_vacant)
            && let Some(epoch) = self.real_epoch()
        {
            self.registry.resign(epoch)?;
        }
        let Some(epoch) = self.registry.campaign(session)? else {
            return Ok(None);
        };
        let first = *notes.first_epoch.get_or_insert(epoch);
        Ok(match self.fault {
            ReusesEpochs => Some(first),
            KeepsExpiredLeader if notes.has_leader => None,
            _ => {
                notes.has_leader = true;
                Some(epoch)
            }
        })
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        match self.fault {
            IgnoresDrain => Ok(()),
            _ => self.registry.drain(session),
        }
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.notes.lock().has_leader = false;
        match self.fault {
            ResignsAnyEpoch => self.registry.resign(self.real_epoch().unwrap_or(epoch)),
            _ => self.registry.resign(epoch),
        }
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        match self.fault {
            ListsLeaveAsClosed => self.registry.close_session(session),
            _ => self.registry.leave(session),
        }
    }

    fn close_session(&self, session: SessionToken) -> Result<(), Error> {
        match self.fault {
            IgnoresClose => Ok(()),
            ListsCloseAsExpired => self.registry.expire(session),
            ClosesByName => {
                let newest = self
                    .real_members()
                    .session_of(&self.notes.lock().brokers[&session]);
                self.registry.close_session(newest.unwrap_or(session))
            }
            _ => self.registry.close_session(session),
        }
    }

    fn expire(&self, session: SessionToken) -> Result<(), Error> {
        match self.fault {
            LacksOptionalParts => Ok(()),
            LeavesInsteadOfExpiring => self.registry.leave(session),
            _ => self.registry.expire(session),
        }
    }
}
