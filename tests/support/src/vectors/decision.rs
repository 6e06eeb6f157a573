//! The decisions of one round, and how two of them differ.

use super::InvalidLine;
use super::cluster::Cluster;
use super::line::{Compare, Differences};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// The relative tolerance for comparing numbers. Pulsar sums in the order of its hash maps, so the
/// last digits may vary.
const TOLERANCE: f64 = 1e-9;

/// The bundles that each broker sheds, in the order of selection.
pub type Unload = BTreeMap<String, Vec<String>>;

/// One number for each broker.
pub type Figures = BTreeMap<String, f64>;

/// Our decisions in a round of shedding.
#[derive(Clone, Debug, Default)]
pub struct Shed {
    pub unload: Unload,
    /// The destination of each bundle that moves.
    pub placement: BTreeMap<String, String>,
    /// Each broker's hit count for the high threshold after the round. Zeroes are omitted.
    pub hits_high: BTreeMap<String, u64>,
    /// Each broker's hit count for the low threshold after the round. Zeroes are omitted.
    pub hits_low: BTreeMap<String, u64>,
    /// The score of each broker, in percentage points.
    pub scores: Figures,
    /// The smoothed load of each broker after the round, as a ratio.
    pub usage: Figures,
    /// A message that names a broker whose unloads are not sorted by descending load, if there is
    /// one.
    pub out_of_order: Option<String>,
}

/// A round of shedding as it was recorded. What is not recorded is not compared.
#[derive(Debug, Deserialize)]
struct RecordedShed {
    unload: Unload,
    placement: Option<BTreeMap<String, String>>,
    hits_high: Option<BTreeMap<String, u64>>,
    hits_low: Option<BTreeMap<String, u64>>,
    /// The score of each broker. Alternative outcomes omit it, because it depends on no order.
    scores: Option<Figures>,
    /// The smoothed load of each broker. Alternative outcomes omit it.
    usage: Option<Figures>,
}

impl Shed {
    /// Checks that every list is sorted by descending load.
    pub fn check_order(&mut self, cluster: &Cluster) {
        let mut lists = self.unload.iter();
        let out = lists.find(|(_, list)| !cluster.is_descending(list));
        self.out_of_order =
            out.map(|(broker, _)| format!("unload of {broker} is not biggest first"));
    }
}

impl Compare for Shed {
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine> {
        let recorded = RecordedShed::deserialize(recorded)?;
        let scores = first("score", &self.scores, recorded.scores.as_ref(), near);
        let usage = first("usage", &self.usage, recorded.usage.as_ref(), near);
        Ok(Differences {
            figures: scores.or(usage),
            decision: recorded.difference(self),
            order: first(
                "order of unload",
                &self.unload,
                Some(&recorded.unload),
                PartialEq::eq,
            ),
            out_of_order: self.out_of_order.clone(),
        })
    }
}

impl RecordedShed {
    /// The first decision that differs, ignoring figures and the order inside lists.
    fn difference(&self, ours: &Shed) -> Option<String> {
        let sets = |unload: &Unload| -> BTreeMap<String, BTreeSet<String>> {
            let set = |bundles: &Vec<String>| bundles.iter().cloned().collect();
            unload
                .iter()
                .map(|(b, list)| (b.clone(), set(list)))
                .collect()
        };
        let placement = &self.placement;
        let high = &self.hits_high;
        let low = &self.hits_low;
        let eq = PartialEq::eq;
        first("unload", &sets(&ours.unload), Some(&sets(&self.unload)), eq)
            .or_else(|| {
                first(
                    "placement",
                    &ours.placement,
                    placement.as_ref(),
                    PartialEq::eq,
                )
            })
            .or_else(|| first("hits_high", &ours.hits_high, high.as_ref(), PartialEq::eq))
            .or_else(|| first("hits_low", &ours.hits_low, low.as_ref(), PartialEq::eq))
    }
}

/// Whether two numbers are equal within the tolerance.
pub fn near(a: &f64, b: &f64) -> bool {
    (a - b).abs() <= TOLERANCE * a.abs().max(b.abs())
}

/// Describes the first entry that differs between two maps.
pub fn first<V: Debug>(
    what: &str,
    ours: &BTreeMap<String, V>,
    recorded: Option<&BTreeMap<String, V>>,
    same: impl Fn(&V, &V) -> bool,
) -> Option<String> {
    let recorded = recorded?;
    let names: BTreeSet<_> = ours.keys().chain(recorded.keys()).collect();
    let words = |value: Option<&V>| value.map_or("none".to_owned(), |value| format!("{value:?}"));
    names.into_iter().find_map(|name| {
        let ours = ours.get(name);
        let recorded = recorded.get(name);
        let agree = matches!((ours, recorded), (Some(a), Some(b)) if same(a, b));
        let ours = words(ours);
        let recorded = words(recorded);
        (!agree).then(|| format!("{what} of {name} is {ours}, recorded {recorded}"))
    })
}
