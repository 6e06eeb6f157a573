//! Measures the load of this broker's bundles for [`balance_by`](crate::channel::Builder::balance_by).

use super::reporter::Reporter;
use crate::balance::Schedule;
use crate::channel::hooks::handler::describe_panic;
use crate::channel::observe::health::Health;
use crate::channel::observe::problems::Source;
use crate::channel::routing::open_bundles::OpenBundles;
use crate::channel::routing::served::Served;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::spawn::spawn;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::Settings;
use crate::sync::atomic::{AtomicBool, Ordering};
use crate::sync::mpsc::{self, Sender};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// The shortest time between two measurements, regardless of the round interval.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// For how many measurements a new leader's report may be missing.
const MISSED_LEADER_REPORTS_MAX: u32 = 6;

/// Returns the load of each open bundle, or why it has none.
pub(crate) type Measure = Box<dyn Fn() -> Vec<(BundleId, Result<f64, String>)> + Send>;

/// Applies the application's function to each open bundle.
pub(crate) fn measure_each<T: Send + Sync + 'static>(
    open: Arc<OpenBundles<T>>,
    load: impl Fn(&Served<T>) -> f64 + Send + 'static,
) -> Measure {
    Box::new(move || {
        // A `Served` delays its release, so only the one that is being measured is kept.
        let bundles = Vec::from_iter(open.all().iter().map(|served| served.bundle().clone()));
        let measure = |bundle| {
            let served = open.find(&bundle)?;
            let amount = match catch_unwind(AssertUnwindSafe(|| load(&served))) {
                Ok(amount) if amount.is_finite() && amount >= 0.0 => Ok(amount),
                Ok(amount) => Err(format!("it returned {amount}")),
                Err(panic) => Err(describe_panic(&*panic)),
            };
            Some((bundle, amount))
        };
        bundles.into_iter().filter_map(measure).collect()
    })
}

/// The timer of the measuring thread, which ends when this is dropped. The application's function
/// may block, so the driver never calls it.
#[derive(Debug)]
pub(crate) struct Meter {
    interval: Duration,
    /// How long a measurement may take before that is a problem.
    timeout: Duration,
    /// When the last measurement was started.
    started: Option<Tick>,
    is_measuring: Arc<AtomicBool>,
    requests: Sender<()>,
}

impl Meter {
    /// Starts the thread. It measures twice in each round, so that no round sees a report twice.
    pub(crate) fn start(
        core: Arc<Core>,
        reporter: Arc<Reporter>,
        measure: Measure,
        schedule: &Schedule,
    ) -> io::Result<Self> {
        let (requests, requested) = mpsc::channel();
        let is_measuring = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_measuring);
        spawn("deedbook-meter", move || {
            let mut ignored = 0_u32;
            while requested.recv().is_ok() {
                let measured = measure();
                core.problems
                    .set(Source::Meter, describe_failure(&measured));
                let amounts = measured.into_iter();
                let amounts = amounts.map(|(bundle, amount)| (bundle, amount.ok()));
                reporter.report_measured(&core, amounts.collect());
                let leader = leader_that_ignores_load(&core, &reporter);
                ignored = leader.as_ref().map_or(0, |_| ignored.saturating_add(1));
                let problem = leader.filter(|_| ignored > MISSED_LEADER_REPORTS_MAX).map(
                    |leader| {
                        format!(
                            "the leader {leader} does not balance by load; give all brokers of the \
                         cluster the same strategy"
                        )
                    },
                );
                core.problems.set(Source::Leader, problem);
                flag.store(false, Ordering::Release);
            }
        })?;
        Ok(Self {
            interval: (schedule.interval.min(schedule.report_ttl) / 2).max(INTERVAL_MIN),
            timeout: schedule.report_ttl,
            started: None,
            is_measuring,
            requests,
        })
    }

    /// Starts a measurement if one is due. Returns when to call this again.
    pub(crate) fn run(&mut self, core: &Core, now: Tick) -> Tick {
        let age = self.started.map_or(Duration::MAX, |at| now.since(at));
        if let Some(left) = self
            .interval
            .checked_sub(age)
            .filter(|left| !left.is_zero())
        {
            return now.after(left);
        }
        if !self.is_measuring.swap(true, Ordering::AcqRel) {
            self.started = Some(now);
            let _ = self.requests.send(());
        } else if age > self.timeout {
            let timeout = self.timeout;
            let problem = format!("the function of `balance_by` has not returned in {timeout:?}");
            core.problems.set(Source::Meter, Some(problem));
        }
        now.after(self.interval)
    }
}

/// Only the leader's balancer runs, and it may belong to another service.
fn leader_that_ignores_load(core: &Core, reporter: &Reporter) -> Option<BrokerId> {
    let members = core.protocol.read().members()?.clone();
    let leader = members.leader_holder()?.1.broker;
    let profiles = reporter.load_reports.store.profiles();
    // A store may keep no profiles, or not have been read yet.
    profiles.get(&core.broker)?;
    let health = Health::of_members(&profiles, &members).remove(&leader);
    let is_count = |json: String| matches!(serde_json::from_str(&json), Ok(Settings::Count(_)));
    let strategy = health.and_then(|health| health.strategy);
    (leader != core.broker && strategy.is_none_or(is_count)).then_some(leader)
}

fn describe_failure(measured: &[(BundleId, Result<f64, String>)]) -> Option<String> {
    measured.iter().find_map(|(bundle, amount)| {
        let reason = amount.as_ref().err()?;
        Some(format!(
            "the function of `balance_by` gave no load for {bundle}: {reason}"
        ))
    })
}
