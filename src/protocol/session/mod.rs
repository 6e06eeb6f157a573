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
    /// When to ask for a session again if none has come. Earlier timers are stale.
    pub(crate) register_at: Tick,
    /// Whether a request for a session is unanswered.
    pub(crate) is_registering: bool,
    /// This process's own earlier sessions. It has released what they held, so it takes that over
    /// without waiting.
    past: BTreeSet<SessionToken>,
    /// The member list that will show whether another process has this broker's name.
    pub(crate) name_check: Option<u64>,
    /// Whether the log has a record of any session. Some registries write nothing there.
    pub(crate) is_in_log: bool,
    /// The position of the last membership record that was read.
    pub(crate) last_record: Position,
    /// The newest session of this broker that the log records.
    named: Option<LoggedSession>,
    /// Where reading resumed after the last jump. Sessions of this broker before it may have been
    /// skipped.
    jumped_to: SessionToken,
    /// After a jump, the first member list that shows whether a newer session lies below it.
    doubted_until: Option<u64>,
}

/// A session as the log names it.
#[derive(Debug)]
struct LoggedSession {
    token: SessionToken,
    /// The previous session, or an upper bound for it.
    before: SessionToken,
}

/// To which session of this broker a bundle is assigned. An assignment names the broker alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Addressee {
    /// To the live one.
    This,
    /// To an earlier one, whose process may still run hooks for it.
    Earlier,
    /// To a later one, or that is in doubt until the next member list. This one may be over.
    PerhapsLater,
    /// The live one's record has not been read.
    Unknown,
}

/// The live session.
#[derive(Debug)]
pub(crate) struct LiveSession {
    pub(crate) holder: Holder,
    /// When it was reported. Earlier sessions of this broker were over by then.
    pub(crate) since: Tick,
    /// When to renew it next. Earlier timers are left over from previous sessions.
    pub(crate) renew_at: Tick,
    /// When its lease ends, however slow this clock is.
    pub(crate) valid_until: Tick,
    /// The first member list requested after it began, and so must contain it.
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

    /// When its lease ends.
    pub(crate) fn lease_deadline(&self) -> Option<Tick> {
        self.alive.as_ref().map(|alive| alive.valid_until)
    }

    /// When it began, as this process knows it.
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

    /// The table has jumped to a snapshot before `position`; `next_list` is the next member list to
    /// be requested.
    pub(crate) const fn on_jump(&mut self, position: Position, next_list: u64) {
        self.jumped_to = SessionToken::new(position.get());
        self.doubted_until = Some(next_list);
    }

    /// The newest session that the log names, unless it is older than the live one.
    fn named(&self) -> Option<&LoggedSession> {
        let own = self.token()?;
        self.named.as_ref().filter(|named| named.token >= own)
    }

    /// Whether the record of the live session, or of a later one, has been read.
    pub(crate) fn is_recorded(&self) -> bool {
        self.named().is_some()
    }

    /// Handles a member list that answers `request` and has the live session. Returns whether it
    /// resolves the doubt after a jump.
    pub(crate) fn on_listed(&mut self, request: u64) -> bool {
        self.doubted_until
            .take_if(|list| request >= *list)
            .is_some()
    }

    /// To which session an assignment at `position` was made. The log records the start of each
    /// session, so an assignment is to the last one before it. Processes before `gone_below` are
    /// gone: the first session after them has their assignments.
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

    /// Whether it is an earlier session of this very process.
    pub(crate) fn was_mine(&self, token: SessionToken) -> bool {
        self.past.contains(&token)
    }

    /// Whether this process has had its name since before `position`.
    pub(crate) fn began_before(&self, position: Position) -> bool {
        self.past
            .first()
            .is_some_and(|first| *first < SessionToken::at(position))
    }

    /// Forgets the earlier sessions that hold nothing. The first and the last are still compared.
    pub(crate) fn prune(&mut self, is_holder: impl Fn(SessionToken) -> bool) {
        let ends = [self.past.first().copied(), self.past.last().copied()];
        self.past
            .retain(|token| ends.contains(&Some(*token)) || is_holder(*token));
    }

    /// Whether it is a session of an earlier process.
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
