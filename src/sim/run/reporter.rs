//! The load reports of brokers: what the leader receives, and when.

use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, ClusterLoad, Constraints, Resource, Smoother};
use crate::sim::load::KeyedRng;
use crate::sim::scenario::Reporting;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Simulates the delivery of load reports to the leader, with noise, delay and loss, and keeps the
/// newest delivered report of each broker.
#[derive(Debug)]
pub(super) struct Reporter {
    config: Reporting,
    rng: KeyedRng,
    /// The time of each broker's next load report, since the start of the scenario.
    next: BTreeSet<(Duration, BrokerId)>,
    /// The reports in flight, by arrival time.
    in_flight: BTreeMap<(Duration, BrokerId), Sent>,
    arrived: BTreeMap<BrokerId, Sent>,
    /// The scenario's constraints. Bundles that they keep in place are omitted from the smoothed
    /// values of a report.
    constraints: Constraints,
    smoothers: BTreeMap<BrokerId, Smoother>,
}

/// A load report, with the time at which its broker sent it.
#[derive(Debug)]
struct Sent {
    at: Duration,
    load: BrokerLoad,
}

impl Reporter {
    /// Creates a reporter in which the first report of each of `brokers` is due at time zero.
    pub(super) fn new<'a>(
        config: Reporting,
        rng: KeyedRng,
        constraints: Constraints,
        brokers: impl Iterator<Item = &'a BrokerId>,
    ) -> Self {
        let mut reporter = Self {
            config,
            rng,
            next: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            arrived: BTreeMap::new(),
            constraints,
            smoothers: BTreeMap::new(),
        };
        for broker in brokers {
            reporter.join(Duration::ZERO, broker);
        }
        reporter
    }

    /// Returns whether the reporting interval is zero, so that each round measures the current load
    /// instead of using periodic reports.
    fn is_live(&self) -> bool {
        self.config.interval.is_zero()
    }

    /// Schedules a new broker's first report for `now`, if brokers report periodically.
    pub(super) fn join(&mut self, now: Duration, broker: &BrokerId) {
        if !self.is_live() {
            self.next.insert((now, broker.clone()));
        }
    }

    /// Removes a broker with all its reports.
    pub(super) fn leave(&mut self, broker: &BrokerId) {
        self.next.retain(|(_, other)| other != broker);
        self.in_flight.retain(|(_, other), _| other != broker);
        self.arrived.remove(broker);
        self.smoothers.remove(broker);
    }

    /// Returns when the next report is due, since the start of the scenario, or `None` if none is
    /// scheduled.
    pub(super) fn due(&self) -> Option<Duration> {
        self.next.first().map(|(at, _)| *at)
    }

    /// Sends all reports that are due. `load_of` gives the true load of a broker.
    pub(super) fn send(
        &mut self,
        now: Duration,
        mut load_of: impl FnMut(&BrokerId) -> Option<BrokerLoad>,
    ) {
        while let Some((at, broker)) = self.next.first().filter(|(at, _)| *at <= now).cloned() {
            self.next.pop_first();
            self.next.insert((self.after(at, &broker), broker.clone()));
            let Some(load) = load_of(&broker) else {
                continue;
            };
            let mut load = self.measured(&broker, load, now);
            let smoother = self.smoothers.entry(broker.clone()).or_default();
            load.smoothed = Some(smoother.smooth(&load, &self.constraints));
            let sent = Sent { at: now, load };
            let is_first = !self.arrived.contains_key(&broker);
            let drawn = self.draw("lost", &broker, now) * 100.0;
            if is_first {
                // The first report arrives at once: a broker is known before it gets bundles.
                self.arrived.insert(broker, sent);
            } else if drawn >= self.config.loss_percent {
                self.in_flight
                    .insert((now + self.config.delay, broker), sent);
            }
        }
    }

    /// Returns the first time after `at` at which a periodic report of `broker` is due.
    fn after(&self, at: Duration, broker: &BrokerId) -> Duration {
        let interval = self.config.interval;
        let drawn = || interval.mul_f64(self.draw("offset", broker, Duration::ZERO));
        let offset = self.config.offset.unwrap_or_else(drawn);
        let count = at.saturating_sub(offset).as_nanos() / interval.as_nanos();
        let last = offset + interval * u32::try_from(count).unwrap_or(u32::MAX);
        if at < offset { offset } else { last + interval }
    }

    /// Returns the newest report of each broker that has reached the leader by `now`. If the
    /// reporting interval is zero, measures the load that `true_load` returns instead.
    pub(super) fn known(
        &mut self,
        now: Duration,
        true_load: impl FnOnce() -> ClusterLoad,
    ) -> ClusterLoad {
        if self.is_live() {
            let mut load = true_load();
            for (broker, of) in &mut load.brokers {
                *of = self.measured(broker, std::mem::take(of), now);
                of.smoothed = Some(Smoother::default().smooth(of, &self.constraints));
            }
            return load;
        }
        while let Some(first) = self
            .in_flight
            .first_entry()
            .filter(|first| first.key().0 <= now)
        {
            let ((_, broker), sent) = first.remove_entry();
            self.arrived.insert(broker, sent);
        }
        let arrived = self.arrived.iter().map(|(broker, sent)| {
            let mut load = sent.load.clone();
            load.age = now.saturating_sub(sent.at);
            (broker.clone(), load)
        });
        arrived.collect()
    }

    /// Applies the configured measurement noise and rounding to the resource usage in `load`.
    fn measured(&self, broker: &BrokerId, mut load: BrokerLoad, now: Duration) -> BrokerLoad {
        let noise = self.config.noise_percent;
        let step = self.config.rounded_to_percent;
        if noise <= 0.0 && step <= 0.0 {
            return load;
        }
        let was_within_limit = load.cpu.is_some_and(|cpu| cpu.usage <= cpu.limit);
        let resources = [
            &mut load.cpu,
            &mut load.direct_memory,
            &mut load.bandwidth_in,
            &mut load.bandwidth_out,
        ];
        for (what, resource) in ["cpu", "memory", "in", "out"].into_iter().zip(resources) {
            if let Some(Resource { usage, limit }) = resource {
                let off = self.rng.normal(what, number(broker), millis(now));
                *usage = (*usage * (1.0 + noise / 100.0 * off)).max(0.0);
                let step = *limit * step / 100.0;
                if step > 0.0 {
                    *usage = (*usage / step).round() * step;
                }
            }
        }
        // An error of measurement cannot show more CPU than the machine has.
        if was_within_limit && let Some(cpu) = &mut load.cpu {
            cpu.usage = cpu.usage.min(cpu.limit);
        }
        load
    }

    fn draw(&self, what: &str, broker: &BrokerId, at: Duration) -> f64 {
        self.rng.unit(what, number(broker), millis(at))
    }
}

/// Hashes a broker's name to the ID of its random number stream.
fn number(broker: &BrokerId) -> u64 {
    crate::ids::key_of(broker.as_str()).into()
}

fn millis(at: Duration) -> u64 {
    u64::try_from(at.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    fn broker() -> BrokerId {
        "a".parse().unwrap()
    }

    /// Returns a load report whose CPU usage equals `now` in seconds, which shows when it was
    /// measured.
    fn clock(now: Duration) -> BrokerLoad {
        BrokerLoad {
            cpu: Some(Resource::new(now.as_secs_f64(), 1000.0)),
            ..BrokerLoad::default()
        }
    }

    /// Returns the CPU usage that the leader sees at each full minute of a five-minute run.
    fn known(config: Reporting) -> Vec<f64> {
        let mut reporter = Reporter::new(
            config,
            KeyedRng::new(1),
            Constraints::default(),
            [broker()].iter(),
        );
        let known = (0..=300).filter_map(|second| {
            let now = secs(second);
            reporter.send(now, |_| Some(clock(now)));
            let load = reporter.known(now, || ClusterLoad::from_iter([(broker(), clock(now))]));
            let cpu = load.brokers[&broker()].cpu.unwrap();
            (second % 60 == 0).then_some(cpu.usage)
        });
        known.collect()
    }

    #[test]
    fn round_sees_the_true_load_or_the_last_report() {
        assert_eq!(
            known(Reporting::default()),
            [0.0, 60.0, 120.0, 180.0, 240.0, 300.0]
        );
        let after_the_round = Reporting {
            interval: secs(60),
            offset: Some(secs(5)),
            ..Reporting::default()
        };
        assert_eq!(
            known(after_the_round.clone()),
            [0.0, 5.0, 65.0, 125.0, 185.0, 245.0]
        );
        let late = Reporting {
            delay: secs(57),
            ..after_the_round
        };
        assert_eq!(known(late), [0.0, 0.0, 5.0, 65.0, 125.0, 185.0]);
    }

    #[test]
    fn lost_reports_leave_the_last_one_and_usage_is_rounded() {
        let config = Reporting {
            interval: secs(60),
            loss_percent: 100.0,
            ..Reporting::default()
        };
        assert_eq!(known(config), [0.0; 6]);
        let config = Reporting {
            rounded_to_percent: 10.0,
            ..Reporting::default()
        };
        assert_eq!(known(config), [0.0, 100.0, 100.0, 200.0, 200.0, 300.0]);
    }
}
