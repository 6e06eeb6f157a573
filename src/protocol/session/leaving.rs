//! Whether this broker leaves: because its process closes, or because it is drained or unhealthy.

use crate::clock::Tick;
use crate::ids::{Position, SessionToken};

/// The state of this broker's drain or shutdown.
#[derive(Debug, Default)]
pub(crate) struct Leaving {
    /// Whether a command drains this broker: it takes no bundles and gives away those that it has,
    /// until its process ends or the drain is undone.
    is_drained: bool,
    /// This broker's session whose drain has ended, until the log has the signal that tells the
    /// other members so.
    pub(crate) undraining: Option<SessionToken>,
    /// The pending check of whether this broker is being drained. A request to end the drain waits
    /// for its result.
    pub(crate) drain_check: Option<DrainCheck>,
    /// The version of the last `undrain` signal that was obeyed, or was meant for an earlier process.
    pub(crate) undrain_seen: Position,
    /// Whether this process is known not to be a guest, because a member list has shown it as not
    /// draining. A guest is always listed as draining.
    pub(crate) is_broker: bool,
    /// The deadline for the releases of a broker that has stopped serving in order to end its
    /// session. `None` otherwise.
    pub(crate) releases_until: Option<Tick>,
    /// The time at which the broker began to hand its bundles over because its health check fails.
    /// This ends with the session.
    pub(crate) unhealthy_since: Option<Tick>,
    pub(crate) load: LoadState,
    closing: Option<Closing>,
}

/// How recent the load reports are by which this broker would choose destinations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LoadState {
    #[default]
    Current,
    Outdated,
    /// The load reports are outdated, and the handovers wait for new ones.
    Awaited,
}

/// What a broker waits for before it ends a drain, to be sure that it knows of every drain that has
/// begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DrainCheck {
    /// The broker waits for an empty entry that was already in flight. That entry may precede the
    /// drain, so another must follow.
    EarlierMarker,
    /// The broker has appended an empty entry, and waits to read it back. By then it has read every
    /// drain that the log recorded before that entry.
    Marker,
    /// The broker waits for the member list with this request number, or a later one.
    List(u64),
}

#[derive(Debug)]
struct Closing {
    /// The number of the first member list request after closing began. Handovers start only once
    /// that list has arrived, so that no bundle goes to a broker that has left in the meantime.
    listed_from: u64,
    /// Whether the member list `listed_from` has arrived, so that handovers can start.
    hands_over: bool,
    phase: Phase,
}

/// The phases of closing, in order. A broker that has handed everything over skips the middle ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Handovers wait for the destination's `prepare` hook.
    Preparing,
    /// Handovers skip the `prepare` hook, because the deadline is near.
    SkippingPrepares,

    /// The remaining releases start, regardless of the limit on concurrent hooks.
    Ending,
    Closed,
}

impl Leaving {
    /// Begins to close; `next_list` is the next member list to be requested.
    pub(crate) fn begin_closing(&mut self, next_list: u64) {
        self.closing = Some(Closing {
            listed_from: next_list,
            hands_over: false,
            phase: Phase::Preparing,
        });
    }

    /// Handles a member list that shows the live session as draining. Returns whether that starts a
    /// drain.
    pub(crate) fn on_mark(&mut self, session: SessionToken) -> bool {
        let begins = self.undraining != Some(session) && !self.refuses_bundles();
        self.is_drained |= begins;
        begins
    }

    /// Ends this broker's drain. Returns `false`, and changes nothing, if the broker is not drained
    /// or is closing.
    pub(crate) fn end_drain(&mut self, session: Option<SessionToken>) -> bool {
        let ends = self.is_drained && self.closing.is_none();
        if ends {
            self.is_drained = false;
            self.undraining = session;
        }
        ends
    }

    /// Handles a member list. Returns whether it starts the handovers.
    pub(crate) fn on_members(&mut self, request: u64) -> bool {
        let Some(closing) = &mut self.closing else {
            return false;
        };
        let begins = !closing.hands_over && request >= closing.listed_from;
        closing.hands_over |= begins;
        begins
    }

    /// Moves a closing broker on to a later phase.
    pub(crate) fn enter(&mut self, phase: Phase) {
        if let Some(closing) = &mut self.closing {
            closing.phase = closing.phase.max(phase);
        }
    }

    fn has_reached(&self, phase: Phase) -> bool {
        self.closing
            .as_ref()
            .is_some_and(|closing| closing.phase >= phase)
    }

    pub(crate) fn skips_prepares(&self) -> bool {
        // Clients of an unhealthy broker must not wait for a long warm-up elsewhere.
        self.has_reached(Phase::SkippingPrepares) || self.is_unhealthy()
    }

    pub(crate) const fn is_unhealthy(&self) -> bool {
        self.unhealthy_since.is_some()
    }

    pub(crate) fn stops_serving(&self) -> bool {
        self.releases_until.is_some()
    }

    pub(crate) fn is_in_close_reserve(&self) -> bool {
        self.has_reached(Phase::Ending)
    }

    pub(crate) const fn is_closing(&self) -> bool {
        self.closing.is_some()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.has_reached(Phase::Closed)
    }

    /// Whether this broker takes no more bundles.
    pub(crate) const fn refuses_bundles(&self) -> bool {
        self.was_asked_to_leave() || self.is_unhealthy()
    }

    /// Whether this broker was asked to leave, by a drain or by `close`.
    pub(crate) const fn was_asked_to_leave(&self) -> bool {
        self.is_drained || self.closing.is_some()
    }

    /// Whether this broker is drained, but still serves what no other broker can.
    pub(crate) const fn is_standby(&self) -> bool {
        self.is_drained && self.is_broker && self.closing.is_none() && !self.is_unhealthy()
    }

    /// Returns whether this broker should hand its bundles over now. A closing broker first waits
    /// for a new member list.
    pub(crate) fn hands_over(&self) -> bool {
        let closing = self.closing.as_ref();
        closing.map_or(self.refuses_bundles(), |closing| closing.hands_over)
    }
}
