//! Recognises rolling restarts and deploys by the order of arrivals and departures.

use super::{Exit, STABLE_AFTER};
use crate::clock::Tick;
use crate::ids::BrokerId;
use std::time::Duration;

/// The latest arrivals and departures of brokers that are not in a crash loop.
#[derive(Debug, Default)]
pub(crate) struct Turnover {
    /// The last broker that joined a cluster with bundles.
    arrival: Option<(BrokerId, Tick)>,
    departure: Option<Departure>,
    /// The last time at which a broker left, or a departing broker was seen still holding bundles.
    leaving_at: Option<Tick>,
    /// Whether a session has begun since the last departure.
    has_new_session: bool,
    /// The longest time between two consecutive departures in the latest step of a possible rolling
    /// restart. A step begins with the first departure after a broker has registered, and can stop
    /// several brokers. The time before that first departure is included.
    restart_gap: Option<Duration>,
    /// Whether this broker has read a session of its own in the log. Any further session of its own
    /// then counts as a restart.
    has_joined: bool,
    /// The time at which the log last showed a further session of this broker. No member list shows
    /// a broker its own departure.
    restarted_at: Option<Tick>,
}

#[derive(Debug)]
struct Departure {
    broker: BrokerId,
    /// When the broker left, or last held bundles.
    at: Tick,
    /// The time from another broker's arrival to this departure. `None` unless the departure was
    /// graceful and the broker has not returned.
    after_successor: Option<Duration>,
}

impl Turnover {
    /// Returns the last time at which a broker left, or a departing broker was seen still holding
    /// bundles.
    pub(crate) const fn last_departure(&self) -> Option<Tick> {
        self.leaving_at
    }

    /// Whether a broker has left recently enough to explain the arrival of another one.
    pub(crate) fn has_recent_departure(&self, now: Tick) -> bool {
        let departure = self.departure.as_ref();
        departure.is_some_and(|departure| now.since(departure.at) < STABLE_AFTER)
    }

    /// Whether the last departure looks like a step of a rolling restart: another broker left at
    /// most `gap` before it, and one has joined between the two.
    pub(crate) fn is_rolling_restart(&self, gap: Duration) -> bool {
        self.restart_gap.is_some_and(|seen| seen <= gap)
    }

    /// Whether the last departure looks like a step of a deploy with surge: another broker joined
    /// at most `gap` before it, and its own name has not returned.
    pub(crate) fn is_deploy(&self, gap: Duration) -> bool {
        let departure = self.departure.as_ref();
        let seen = departure.and_then(|departure| departure.after_successor);
        seen.is_some_and(|seen| seen <= gap)
    }

    pub(super) fn was_last_to_leave(&self, broker: &BrokerId) -> bool {
        let departure = self.departure.as_ref();
        departure.is_some_and(|departure| departure.broker == *broker)
    }

    pub(super) const fn on_new_session(&mut self) {
        self.has_new_session = true;
    }

    pub(super) fn on_own_session(&mut self, now: Tick) {
        self.restarted_at = self.has_joined.then_some(now);
        self.has_joined = true;
    }

    pub(super) fn on_arrival(&mut self, now: Tick, broker: &BrokerId) {
        self.arrival = Some((broker.clone(), now));
        if let Some(departure) = self.departure_of(broker) {
            departure.after_successor = None;
        }
    }

    pub(super) fn on_departure(&mut self, now: Tick, broker: &BrokerId, exit: Exit) {
        let previous = self.leaving_at.max(self.restarted_at);
        let gap = previous.map(|previous| now.since(previous));
        if std::mem::take(&mut self.has_new_session) {
            self.restart_gap = gap;
        } else if self.restart_gap.is_some() {
            self.restart_gap = self.restart_gap.max(gap);
        }

        let arrival = self.arrival.as_ref();
        let successor = arrival.filter(|(other, _)| other != broker && exit == Exit::Graceful);
        self.departure = Some(Departure {
            broker: broker.clone(),
            at: now,
            after_successor: successor.map(|(_, at)| now.since(*at)),
        });
    }

    pub(super) fn on_leaving(&mut self, now: Tick, broker: &BrokerId) {
        self.leaving_at = Some(now);
        if let Some(departure) = self.departure_of(broker) {
            departure.at = now;
        }
    }

    fn departure_of(&mut self, broker: &BrokerId) -> Option<&mut Departure> {
        let departure = self.departure.as_mut();
        departure.filter(|departure| departure.broker == *broker)
    }
}
