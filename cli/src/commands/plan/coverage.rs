//! What a plan or a drain does not cover, and what in it is an estimate.

use super::drained::Drained;
use crate::load::UnlistedTraffic;
use crate::text::count;
use deedbook::ids::BrokerId;
use deedbook::planner::{
    BrokerLoad, ClusterLoad, Constraints, DryRunResult, Mode, ModularLeader, Traffic,
};
use deedbook::pulsar::reports::{Issue, Note};
use std::collections::BTreeMap;

/// The maximum number of drained brokers that get a sentence of their own. The rest are only
/// counted.
const NAMES_MAX: usize = 3;

/// Where the load comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A running cluster of this library's brokers.
    Cluster,
    /// Load reports or scrapes.
    Reports,
    /// The load topics of the extensible load manager.
    LoadTopics,
}

/// Describes how closely a plan in reference mode matches Pulsar's decisions. Returns `None` in
/// safe mode, for a running deedbook cluster, or if no broker tried to shed.
pub(super) fn accuracy(result: &DryRunResult, source: Source) -> Option<&'static str> {
    let plan = &result.plan;
    let mut verdicts = plan.brokers.values();
    let has_shed = plan.departures().next().is_some() || verdicts.any(|row| !row.kept.is_empty());
    (has_shed && result.settings.mode() == Mode::Reference).then_some(())?;
    Some(match source {
        Source::Cluster => return None,
        _ if ModularLeader::leads(&result.settings) => {
            "Which brokers shed, and how much they aim for, is exact for this load. The bundles \
             and their destinations are an estimate: Pulsar's leader ranks bundles by averages \
             that the input lacks."
        }
        Source::LoadTopics => "These decisions are exact for the load that the brokers published.",
        Source::Reports => {
            "This is an estimate: Pulsar decides by smoothed load, which only its load topics have."
        }
    })
}

/// The gaps in a plan's input: bundles that brokers own, but whose load the input does not
/// describe.
#[derive(Debug)]
pub(super) struct Coverage<'a> {
    load: &'a ClusterLoad,
    constraints: &'a Constraints,
    source: Source,
    /// How many bundles each broker has that the input does not name.
    unnamed: BTreeMap<BrokerId, u64>,
}

impl<'a> Coverage<'a> {
    pub(super) fn new(
        load: &'a ClusterLoad,
        constraints: &'a Constraints,
        notes: &[Note],
        source: Source,
    ) -> Self {
        let mut unnamed: BTreeMap<BrokerId, u64> = BTreeMap::new();
        for Note { broker, what } in notes {
            let more = match what {
                Issue::BusiestOnly { published, count } => count.saturating_sub(*published as u64),
                Issue::BundlesUnknown { count } => *count,
                Issue::BadBundle { .. } => 1,
                _ => continue,
            };
            let sum = unnamed.entry(broker.clone()).or_default();
            *sum = sum.saturating_add(more);
        }
        Self {
            load,
            constraints,
            source,
            unnamed,
        }
    }

    /// Returns sentences about the bundles that the drain leaves behind or, without a drain, that
    /// the plan does not cover.
    pub(super) fn gaps(&self, drained: &Drained) -> Vec<String> {
        if self.constraints.drained.is_empty() {
            return Vec::from_iter(self.of_plan());
        }
        let brokers = self.constraints.drained.iter();
        let mut left = brokers.filter_map(|broker| self.left_on(broker, drained));
        let mut sentences = Vec::from_iter(left.by_ref().take(NAMES_MAX));
        if let rest @ 1.. = left.count() {
            sentences.push(format!(
                "Bundles also stay on {}.",
                count(rest, "other broker")
            ));
        }
        if self.source == Source::LoadTopics {
            sentences.push(
                "The drain may miss idle bundles, which the load topics omit; `pulsar-admin \
                 brokers namespaces` lists all bundles of a broker."
                    .to_owned(),
            );
        }
        sentences
    }

    fn left_on(&self, broker: &BrokerId, drained: &Drained) -> Option<String> {
        let report = self.load.brokers.get(broker)?;
        let bundles = &report.bundles;
        let kept = drained.kept.iter();
        let kept = kept
            .filter(|kept| bundles.contains_key(&kept.bundle))
            .count() as u64;
        let unnamed = self.unnamed.get(broker).copied().unwrap_or(0);
        let why = match (kept, unnamed) {
            (0, 0) => return None,
            (_, 0) => "pinned, or without a destination".to_owned(),
            (0, _) => "not named in the input".to_owned(),
            _ => format!("{kept} cannot move, {unnamed} not named in the input"),
        };
        let left = count(kept.saturating_add(unnamed), "bundle");
        let load = traffic_left_out([report].into_iter().filter(|_| unnamed > 0));
        Some(format!(
            "The drain is incomplete: it leaves {left} on {broker} ({why}).{load}"
        ))
    }

    fn of_plan(&self) -> Option<String> {
        // A cluster without traffic is balanced by a metric or by count.
        let mut brokers = self.load.brokers.values();
        if self.source == Source::Cluster
            && brokers.all(|broker| broker.traffic == Traffic::default())
        {
            return None;
        }
        let named = || {
            self.load
                .brokers
                .values()
                .flat_map(|broker| broker.bundles.values())
        };
        let known = named().flatten().count() as u64;
        let unnamed = self.unnamed.values();
        let all = unnamed.fold(named().count() as u64, |sum, count| {
            sum.saturating_add(*count)
        });
        (known < all).then(|| {
            let all = count(all, "bundle");
            let load = traffic_left_out(self.load.brokers.values());
            format!("The plan covers {known} of {all}: the input has no load for the rest.{load}")
        })
    }
}

/// Describes the traffic of these brokers that belongs to no bundle of the input. The result is
/// empty if there is none.
fn traffic_left_out<'a>(reports: impl Iterator<Item = &'a BrokerLoad>) -> String {
    let traffic = UnlistedTraffic::new(reports).describe();
    String::from_iter(traffic.map(|traffic| format!(" Those without load data carry {traffic}.")))
}
