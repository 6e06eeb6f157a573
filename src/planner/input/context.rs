//! The input of a round besides the load and the constraints.

use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::{Avoided, ClusterLoad, LoadReport, Newcomers, Profiles};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The usual time between two load reports. It is also the assumed time between two rounds if
/// [`Context::elapsed`] is `None`.
pub(in crate::planner) const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The input of a round besides the load and the constraints. The balancer fills it in.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Context {
    /// The metrics, labels and move costs that brokers report.
    pub profiles: Profiles,
    /// How long the last handover of a bundle took, with its hooks.
    #[doc(alias = "handovers")]
    pub hand_overs: BTreeMap<BundleId, Duration>,
    /// How many moves the plan may hold.
    pub budget: Budget,
    /// The time since the previous planning round; `None` if it is unknown.
    pub elapsed: Option<Duration>,
    /// The time since this leader's first round. With `None`, the first reports are assumed to show
    /// sustained load.
    ///
    /// From one minute on, `avg` and `payback` adapt to the cluster's *even level*: the score that
    /// all brokers would have if they shared the load evenly.
    pub observed: Option<Duration>,
    /// The brokers that cannot take bundles. The balancer and dry runs keep moves away from them,
    /// so a strategy need not look at this.
    pub avoided: BTreeMap<BrokerId, Avoided>,
    /// The [noise](crate::planner::Shedder::noise) that the leader has measured, in points, for a
    /// dry run that has only one set of reports.
    #[doc(hidden)]
    pub noise: f64,
    /// Whether a move may raise the sum of the squared scores if it narrows the gap between its two
    /// brokers. A leader sets this, because minimizing that sum would leave large machines hotter
    /// than small ones. If it is `false`, moves must lower the sum.
    #[doc(hidden)]
    pub equalizes_scores: bool,
    /// The brokers that have failed to open a namespace, and get none of its bundles for now.
    pub(crate) barred: BTreeMap<Namespace, BTreeSet<BrokerId>>,
    /// The brokers to which `avg` and `payback` may move bundles that are in their cool-down.
    pub(crate) newcomers: Newcomers,
}

/// How many more moves may begin. Default: any number.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Budget {
    /// How many more moves may begin in the whole cluster.
    pub moves: usize,
    /// How many more moves may leave or reach each broker. An unlisted broker has no limit.
    pub brokers: BTreeMap<BrokerId, usize>,
}

impl Context {
    /// Whether thresholds and amounts adapt to the even level: the score that all brokers would
    /// have if they shared the load evenly. They do in a leader, and in a dry run that predicts a
    /// leader's plan. Other callers are promised fixed thresholds, and one partner for each broker.
    ///
    /// A new leader waits for a second set of reports. The first does not show the noise, and so
    /// does not justify rearranging the whole cluster.
    pub(crate) fn uses_level(&self) -> bool {
        match self.observed {
            Some(observed) => observed >= REPORT_INTERVAL,
            None => self.equalizes_scores,
        }
    }

    pub(crate) fn is_barred(&self, bundle: &BundleId, broker: &BrokerId) -> bool {
        let brokers = self.barred.get(bundle.namespace());
        brokers.is_some_and(|brokers| brokers.contains(broker))
    }

    /// Divides the reports of all brokers into the two inputs of
    /// [`Shedder::plan_with`](crate::planner::Shedder::plan_with).
    #[must_use]
    pub fn split(reports: impl IntoIterator<Item = (BrokerId, LoadReport)>) -> (ClusterLoad, Self) {
        let mut cluster = ClusterLoad::default();
        let mut context = Self::default();
        for (broker, LoadReport { load, profile }) in reports {
            cluster.brokers.insert(broker.clone(), load);
            context.profiles.insert(broker, Arc::new(profile));
        }
        (cluster, context)
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            moves: usize::MAX,
            brokers: BTreeMap::new(),
        }
    }
}

impl Budget {
    /// Returns how many more moves may leave or reach a broker.
    #[must_use]
    pub fn of(&self, broker: &BrokerId) -> usize {
        self.brokers.get(broker).copied().unwrap_or(usize::MAX)
    }

    /// Deducts one move from the budget. Returns `false`, and deducts nothing, if the cluster or
    /// either broker has no move left.
    pub(crate) fn spend(&mut self, from: &BrokerId, to: Option<&BrokerId>) -> bool {
        let ends = || to.into_iter().chain([from]);
        if self.moves == 0 || ends().any(|broker| self.of(broker) == 0) {
            return false;
        }
        self.moves -= 1;
        for broker in ends() {
            if let Some(left) = self.brokers.get_mut(broker) {
                *left = left.saturating_sub(1);
            }
        }
        true
    }
}
