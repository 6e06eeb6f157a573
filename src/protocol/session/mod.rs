//! The sessions of this process: the live one, and those before it.

pub(super) mod leaving;
pub(super) mod log_health;
pub(super) mod members;
pub(super) mod membership;
pub(super) mod outage;
pub(super) mod view;

use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, Position, SessionToken};
use crate::log::Members;
use std::collections::BTreeSet;

/// The sessions that this process has, had, or is about to have.
#[derive(Debug, Default)]
pub(crate) struct Session {
    alive: Option<LiveSession>,
    /// The time of the next attempt to register, if the broker has no session by then. `Register`
    /// timers that fire earlier are outdated.
    pub(crate) register_at: Tick,
    /// Whether a request for a session is unanswered.
    pub(crate) is_registering: bool,
    /// The earlier sessions of this process. The process has released their bundles itself, so it
    /// reclaims them without waiting for a lease to expire.
    past: BTreeSet<SessionToken>,
    /// The number of the member list request that will show whether another process has this
    /// broker's name.
    pub(crate) name_check: Option<u64>,
    /// Whether the log has a record of any session. Some registries write nothing to the log.
    pub(crate) is_in_log: bool,
    /// The position of the last membership record that was read.
    pub(crate) last_record: Position,
    /// The newest session of this broker that the log records.
    named: Option<LoggedSession>,
    /// The log position, as a session token, at which reading resumed after the last jump to a
    /// snapshot. Sessions of this broker before it may have been skipped.
    jumped_to: SessionToken,
    /// The number of the first member list request after a jump to a snapshot. Until it is
    /// answered, a newer session of this broker may be hidden in the skipped entries.
    doubted_until: Option<u64>,
}

/// A session of this broker whose start was read from the log.
#[derive(Debug)]
struct LoggedSession {
    token: SessionToken,
    /// The token of the broker's session before `token`. After a jump to a snapshot, this is only
    /// an upper bound.
    before: SessionToken,
}

/// The session of this broker that an assignment was meant for. It must be inferred, because an
/// assignment names only the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Addressee {
    /// The assignment is for the live session.
    This,
    /// The assignment is for an earlier session, whose process may still run hooks for the bundle.
    Earlier,
    /// The assignment may be for a later session, so the live one may have ended. The log shows a
    /// later session, or only the next member list can rule one out.
    PerhapsLater,
    /// There is no live session, or its membership record has not been read from the log.
    Unknown,
}

/// This broker's current session and its lease.
#[derive(Debug)]
pub(crate) struct LiveSession {
    pub(crate) holder: Holder,
    /// The time at which the registry's response started the session. Earlier sessions of this
    /// broker were over by then.
    pub(crate) since: Tick,
    /// The time of the next lease renewal. Earlier timers are left over from previous sessions.
    pub(crate) renew_at: Tick,
    /// The time until which the lease is certainly valid, allowing for the drift of this broker's
    /// clock.
    pub(crate) valid_until: Tick,
    /// The number of the first member list request after the session began. A list from then on
    /// that lacks the session proves that it has ended.
    pub(crate) listed_from: u64,
}

impl Session {
    pub(crate) fn begin(&mut self, alive: LiveSession) {
        self.alive = Some(alive);
    }

    /// Ends the live session; false if there is none.
    pub(crate) fn end(&mut self) -> bool {
        let ended = self.alive.take();
        self.past
            .extend(ended.as_ref().map(|alive| alive.holder.session));
        ended.is_some()
    }

    pub(crate) fn alive(&self) -> Option<&LiveSession> {
        self.alive.as_ref()
    }

    pub(crate) fn alive_mut(&mut self) -> Option<&mut LiveSession> {
        self.alive.as_mut()
    }

    pub(crate) fn token(&self) -> Option<SessionToken> {
        self.alive.as_ref().map(|alive| alive.holder.session)
    }

    /// Returns when the live session's lease ends, or `None` without a session.
    pub(crate) fn lease_deadline(&self) -> Option<Tick> {
        self.alive.as_ref().map(|alive| alive.valid_until)
    }

    /// Returns when this process learned of its live session, or `None` without a session.
    pub(crate) fn since(&self) -> Option<Tick> {
        self.alive.as_ref().map(|alive| alive.since)
    }

    /// Whether the list that answers `request` shows that the session has ended.
    pub(crate) fn is_missing_from(&self, list: &Members, request: u64) -> bool {
        let alive = self.alive.as_ref();
        alive.is_some_and(|own| request >= own.listed_from && !list.is_alive(own.holder.session))
    }

    /// Records a session of this broker that was read in the log.
    pub(crate) fn on_joined(&mut self, token: SessionToken) {
        let before = self.named.as_ref().map(|named| named.token);
        self.named = Some(LoggedSession {
            token,
            before: before.unwrap_or_default().max(self.jumped_to),
        });
        self.doubted_until = None;
    }

    /// Records that the table has jumped to a snapshot, and continues at `position`. `next_list` is
    /// the number of the next member list request.
    pub(crate) const fn on_jump(&mut self, position: Position, next_list: u64) {
        self.jumped_to = SessionToken::new(position.get());
        self.doubted_until = Some(next_list);
    }

    /// Returns this broker's newest session in the log, or `None` if that is older than the live
    /// session or either is missing.
    fn named(&self) -> Option<&LoggedSession> {
        let own = self.token()?;
        self.named.as_ref().filter(|named| named.token >= own)
    }

    /// Returns whether this broker has read the log's membership record of its live session, or of
    /// a later session of the same broker.
    pub(crate) fn is_recorded(&self) -> bool {
        self.named().is_some()
    }

    /// Handles a member list that answers `request` and has the live session. Returns whether it is
    /// the first list to prove that a jump to a snapshot skipped no newer session of this broker.
    pub(crate) fn on_listed(&mut self, request: u64) -> bool {
        self.doubted_until
            .take_if(|list| request >= *list)
            .is_some()
    }

    /// Returns which session of this broker an assignment at `position` was meant for. That is
    /// normally the last session that began before `position`. The processes of sessions below
    /// `gone_below` are known to have exited, so their assignments belong to the first session
    /// after them.
    pub(crate) fn addressee(&self, position: Position, gone_below: SessionToken) -> Addressee {
        let Some(own) = self.token() else {
            return Addressee::Unknown;
        };
        let assigned = SessionToken::at(position);
        match self.named() {
            // The record of the session lies below a snapshot, and the assignment before it.
            None if assigned < own && own < self.jumped_to => Addressee::Earlier,
            _ if self.doubted_until.is_some() => Addressee::PerhapsLater,
            None => Addressee::Unknown,
            Some(named) if named.token > own => Addressee::PerhapsLater,
            Some(named) if assigned > own || assigned.max(named.before) < gone_below => {
                Addressee::This
            }
            Some(_) => Addressee::Earlier,
        }
    }

    /// Returns whether `token` is an earlier session of this process.
    pub(crate) fn was_mine(&self, token: SessionToken) -> bool {
        self.past.contains(&token)
    }

    /// Returns whether an earlier session of this process began before `position`.
    pub(crate) fn began_before(&self, position: Position) -> bool {
        self.past
            .first()
            .is_some_and(|first| *first < SessionToken::at(position))
    }

    /// Forgets the earlier sessions that hold no bundles. The first and the last are kept, because
    /// other sessions are compared with them.
    pub(crate) fn prune(&mut self, is_holder: impl Fn(SessionToken) -> bool) {
        let ends = [self.past.first().copied(), self.past.last().copied()];
        self.past
            .retain(|token| ends.contains(&Some(*token)) || is_holder(*token));
    }

    /// Returns whether `token` is older than every session of this process, and so belongs to an
    /// earlier process.
    pub(crate) fn is_from_predecessor(&self, token: SessionToken) -> bool {
        let first = self.past.first().copied().or(self.token());
        Some(token) < first
    }

    /// Whether another process has begun a session under this broker's name since this one lost its
    /// own. Registering would end that session, and the two processes would keep replacing each
    /// other. So a process that starts takes the name over, and one that lost it waits until it is
    /// free again.
    pub(crate) fn name_is_taken(&self, me: &BrokerId, list: Option<&Members>) -> bool {
        let present = list.and_then(|list| list.session_of(me));
        let present = present.filter(|present| Some(*present) != self.token());
        let own = self.past.last();
        present.is_some_and(|present| own.is_some_and(|own| present > *own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addressee_after_a_jump_is_doubted_until_the_next_member_list() {
        let mut session = Session::default();
        session.begin(LiveSession {
            holder: Holder::new("a".parse().unwrap(), SessionToken::new(10)),
            since: Tick::ZERO,
            renew_at: Tick::ZERO,
            valid_until: Tick::ZERO,
            listed_from: 0,
        });
        let addressees = |session: &Session| {
            [9, 11].map(|at| session.addressee(Position::new(at), SessionToken::default()))
        };
        assert_eq!(addressees(&session), [Addressee::Unknown; 2]);
        session.on_jump(Position::new(20), 1);
        let doubted = [Addressee::Earlier, Addressee::PerhapsLater];
        assert_eq!(addressees(&session), doubted);
        assert!(!session.on_listed(0), "that list may predate the jump");
        assert!(session.on_listed(1));
        let listed = [Addressee::Earlier, Addressee::Unknown];
        assert_eq!(addressees(&session), listed);
    }
}
