//! Defines a broker's metrics, and converts its status into samples of them.

use super::status::Status;
use crate::protocol::HookTimes;
use crate::state::State;
use std::collections::BTreeMap;
use std::fmt;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that starts at 0 with the channel and never decreases.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
}

impl fmt::Display for MetricKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
        })
    }
}

/// A metric: its name and what it measures. [Metrics and events](crate::guide::metrics) lists them
/// all.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metric {
    /// The name, including the unit. It is stable across releases.
    pub name: &'static str,
    /// Whether the metric is a counter or a gauge.
    pub kind: MetricKind,
    /// The name of the label that distinguishes the metric's samples, or `None` if it has no label.
    pub label: Option<&'static str>,
    /// A description of what the metric measures, for use as help text.
    pub help: &'static str,
}

/// One value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The metric that this sample belongs to.
    pub metric: &'static Metric,
    /// The value of the metric's [label](Metric::label), or `None` if the metric has no label.
    pub label: Option<String>,
    /// The sampled value, in the unit that the metric's name gives.
    pub value: f64,
}

/// Defines each metric as a constant, and the table of all of them.
macro_rules! define {
    ($($constant:ident = $kind:ident $name:literal $(by $label:literal)?: $help:literal;)*) => {
        $(static $constant: Metric = Metric {
            name: $name,
            kind: MetricKind::$kind,
            label: define!(@label $($label)?),
            help: $help,
        };)*

        /// All metrics, in the order of the samples.
        pub static METRICS: &[&Metric] = &[$(&$constant),*];
    };
    (@label) => { None };
    (@label $label:literal) => { Some($label) };
}

define! {
    READY = Gauge "deedbook_ready": "1 while the broker accepts commands";
    PROBLEMS = Gauge "deedbook_problems": "problems that the status of this broker lists";
    IDLE = Gauge "deedbook_idle_partitions": "partitions of this broker's jobs that do not run";
    OWNED = Gauge "deedbook_owned_bundles": "bundles that this broker holds";
    UNSERVED = Gauge "deedbook_unserved_bundles":
        "bundles that this broker is opening or releasing, or that brokers have failed to open";
    UNSERVED_LONGEST = Gauge "deedbook_unserved_longest_seconds":
        "the longest time that a bundle has been unserved, over all attempts";
    IN_FLIGHT = Gauge "deedbook_in_flight_bundles" by "state": "bundles in flight in the cluster";
    LOOKUPS = Counter "deedbook_look_ups_total" by "outcome": "completed lookups";
    DEFERRED = Counter "deedbook_look_ups_deferred_total":
        "lookups that could not be answered immediately";
    COMMANDS = Counter "deedbook_commands_total" by "outcome":
        "completed commands, including the balancer's moves";
    CONFLICTS = Counter "deedbook_conflicts_total" by "reason": "rejected entries, from any broker";
    OVERRIDES = Counter "deedbook_overrides_total":
        "accepted forced changes that this broker wrote as leader";
    CLEANUPS = Counter "deedbook_clean_ups_total": "rows that this broker removed as leader";
    HOOKS = Counter "deedbook_hooks_total" by "kind": "completed hooks";
    HOOKS_FAILED = Counter "deedbook_hooks_failed_total" by "kind": "failed hooks";
    HOOK_MILLIS = Counter "deedbook_hook_milliseconds_total" by "kind":
        "total duration of completed hooks";
    HOOK_LONGEST = Gauge "deedbook_hook_longest_seconds" by "kind":
        "maximum duration of a completed hook";
    HOOKS_OVERDUE = Gauge "deedbook_hooks_overdue":
        "running hooks that have reported no progress within their timeout";
    PREPARING = Gauge "deedbook_preparing_bundles": "bundles with a running `prepare` hook";
    RULES = Gauge "deedbook_rules_version": "the log's protocol version";
    POSITION = Gauge "deedbook_log_position": "the next log position that the table expects";
    UNAPPLIED = Gauge "deedbook_log_unapplied_positions": "positions read but not yet applied";
    LAG = Gauge "deedbook_log_lag_seconds":
        "time since the broker was last caught up with the log; absent until the first time";
    LEADS = Gauge "deedbook_leads": "1 while this broker is the leader";
    WAITS = Gauge "deedbook_leader_waits":
        "on the leader: dead sessions whose bundles are awaiting takeover";
    SESSION_AGE = Gauge "deedbook_session_age_seconds":
        "age of the session; without a session it is absent, and recorded as 0";
    PLANNED = Gauge "deedbook_balance_planned_moves": "planned moves that have not started";
    MOVES_IN_FLIGHT = Gauge "deedbook_balance_moves_under_way": "moves in flight";
    MOVES = Counter "deedbook_balance_moves_total" by "outcome": "completed moves";
    SPLITS = Counter "deedbook_own_splits_total" by "outcome":
        "completed automatic splits of this broker's bundles";
    LOST_WRITES = Gauge "deedbook_writes_may_be_lost":
        "1 for ten minutes after this broker gave up a bundle without a complete `release`";
    UNRELEASED = Counter "deedbook_unreleased_bundles_total":
        "bundles of any broker that were taken over, or whose `release` timed out";
    UNASSIGNABLE = Gauge "deedbook_unassignable_bundles":
        "wanted bundles that no live broker may take; counted by the leader";
    FORWARDED = Counter "deedbook_forwarded_requests_total" by "outcome":
        "HTTP requests that `deedbook-tower` forwarded, or failed to forward";
}

impl Status {
    /// Returns the status as samples, in the order of [`METRICS`]. Values that are not known yet
    /// are omitted.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{Channel, Cluster};
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?).start()?;
    /// for sample in broker.status().samples() {
    ///     let label = sample.label.as_deref().unwrap_or_default();
    ///     println!("{} {label} {}", sample.metric.name, sample.value);
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn samples(&self) -> Vec<Sample> {
        let mut samples = Samples(Vec::new());
        samples.add_bundle_metrics(self);
        samples.add_request_metrics(self);
        samples.add_hook_metrics(self);
        samples.add_log_and_leader_metrics(self);
        samples.add_balancing_metrics(self);
        samples.add_failure_metrics(self);
        samples.add_counts(&FORWARDED, &self.forwarded);
        samples.0
    }

    /// Sends the samples to the installed recorder of the `metrics` crate, version 0.24 or 0.25,
    /// with the broker's name as the label `broker`. Call it whenever the values should be
    /// refreshed.
    #[cfg(feature = "metrics")]
    pub fn record(&self) {
        let mut samples = Samples(self.samples());
        if self.session_age.is_none() {
            // A recorder keeps the last value of a gauge.
            samples.add(&SESSION_AGE, 0.0);
        }
        for Sample {
            metric,
            label,
            value,
        } in samples.0
        {
            let mut labels = vec![("broker", self.broker.to_string())];
            labels.extend(metric.label.zip(label));
            // Each version of the crate has its own recorder, which does nothing unless installed.
            macro_rules! record_with {
                ($metrics:ident) => {
                    match metric.kind {
                        MetricKind::Counter => {
                            $metrics::describe_counter!(metric.name, metric.help);
                            $metrics::counter!(metric.name, &labels).absolute(value as u64);
                        }
                        MetricKind::Gauge => {
                            $metrics::describe_gauge!(metric.name, metric.help);
                            $metrics::gauge!(metric.name, &labels).set(value);
                        }
                    }
                };
            }
            record_with!(metrics);
            record_with!(metrics_025);
        }
    }
}

/// Collects the samples of a [`Status`].
struct Samples(Vec<Sample>);

impl Samples {
    fn add(&mut self, metric: &'static Metric, value: f64) {
        self.0.push(Sample {
            metric,
            label: None,
            value,
        });
    }

    fn add_by<L: fmt::Display>(
        &mut self,
        metric: &'static Metric,
        values: impl Iterator<Item = (L, f64)>,
    ) {
        self.0.extend(values.map(|(label, value)| Sample {
            metric,
            label: Some(label.to_string()),
            value,
        }));
    }

    fn add_counts(&mut self, metric: &'static Metric, counts: &BTreeMap<&'static str, u64>) {
        let counts = counts.iter();
        self.add_by(metric, counts.map(|(label, count)| (label, *count as f64)));
    }

    fn add_bundle_metrics(&mut self, status: &Status) {
        self.add(&READY, f64::from(u8::from(status.ready)));
        self.add(&PROBLEMS, status.problems.len() as f64);
        self.add(&IDLE, status.idle_partitions.len() as f64);
        self.add(&OWNED, status.held as f64);
        self.add(&UNSERVED, status.unserved.len() as f64);
        let longest = status.unserved.first().map(|first| first.unserved_for);
        self.add(&UNSERVED_LONGEST, longest.unwrap_or_default().as_secs_f64());
        // A recorder keeps the last value of a gauge, so every state needs a sample.
        let count = |state| {
            (
                state,
                status.in_flight.get(&state).map_or(0.0, |n| *n as f64),
            )
        };
        let states = [State::Assigning, State::Releasing, State::Splitting];
        self.add_by(&IN_FLIGHT, states.into_iter().map(count));
    }

    fn add_request_metrics(&mut self, status: &Status) {
        let counters = &status.counters;
        self.add_counts(&LOOKUPS, &counters.look_ups);
        self.add(&DEFERRED, counters.look_ups_deferred as f64);
        self.add_counts(&COMMANDS, &counters.commands);
        self.add_counts(&CONFLICTS, &counters.conflicts);
        self.add(&OVERRIDES, counters.overrides as f64);
        self.add(&CLEANUPS, counters.clean_ups as f64);
    }

    fn add_hook_metrics(&mut self, status: &Status) {
        let hooks = &status.counters.hooks;
        self.add_times(&HOOKS, hooks, |times| times.count as f64);
        self.add_times(&HOOKS_FAILED, hooks, |times| times.failed as f64);
        self.add_times(&HOOK_MILLIS, hooks, |times| times.total.as_millis() as f64);
        self.add_times(&HOOK_LONGEST, hooks, |times| times.longest.as_secs_f64());
        self.add(&HOOKS_OVERDUE, status.overdue_hooks.len() as f64);
        self.add(&PREPARING, status.preparing as f64);
    }

    fn add_times(
        &mut self,
        metric: &'static Metric,
        hooks: &BTreeMap<&'static str, HookTimes>,
        number: impl Fn(&HookTimes) -> f64,
    ) {
        let hooks = hooks.iter();
        self.add_by(metric, hooks.map(|(kind, times)| (kind, number(times))));
    }

    fn add_log_and_leader_metrics(&mut self, status: &Status) {
        self.add(&RULES, f64::from(status.rules_version));
        self.add(&POSITION, status.next.get() as f64);
        self.add(&UNAPPLIED, status.unapplied as f64);
        if let Some(lag) = status.lag {
            self.add(&LAG, lag.as_secs_f64());
        }
        self.add(&LEADS, f64::from(u8::from(status.epoch.is_some())));
        self.add(&WAITS, status.waits.len() as f64);
        if let Some(age) = status.session_age {
            self.add(&SESSION_AGE, age.as_secs_f64());
        }
    }

    fn add_failure_metrics(&mut self, status: &Status) {
        self.add(
            &LOST_WRITES,
            f64::from(u8::from(status.may_have_lost_writes)),
        );
        self.add(&UNRELEASED, status.counters.unreleased_bundles as f64);
        self.add(&UNASSIGNABLE, status.unassignable as f64);
    }

    fn add_balancing_metrics(&mut self, status: &Status) {
        if let Some(balancing) = &status.balancing {
            self.add(&PLANNED, balancing.planned as f64);
            self.add(&MOVES_IN_FLIGHT, balancing.under_way.len() as f64);
            self.add_counts(&MOVES, &balancing.moves);
        }
        if let Some(splitting) = &status.splitting {
            self.add_counts(&SPLITS, &splitting.splits);
        }
    }
}
