//! The bundles that are too big, and where to split them.

use crate::Error;
use crate::text::{Grid, count};
use deedbook::ids::{BrokerId, BundleId};
use deedbook::planner::ClusterLoad;
use deedbook::planner::split::{
    Config, NoSplitReason, Split, SplitContext, SplitReason, SplitStrategy,
};
use serde::{Serialize, Serializer};
use std::fmt::{self, Display, Formatter};

/// The bundles to split, and why other bundles that are too big stay whole.
#[derive(Debug, Serialize)]
pub(super) struct Splits {
    /// For how many rounds the load must last before a bundle is split.
    rounds: u32,
    pub(super) planned: Vec<Planned>,
    whole: Vec<Staying<NoSplitReason>>,
}

/// A bundle that is split.
#[derive(Debug, Serialize)]
pub(super) struct Planned {
    pub(super) bundle: BundleId,
    broker: BrokerId,
    /// The keys at which the bundle is cut.
    #[serde(serialize_with = "serialize_keys")]
    pub(super) cuts: Vec<u32>,
    #[serde(flatten)]
    reason: SplitReason,
}

/// A bundle that stays as it is, and the reason.
#[derive(Debug, Serialize)]
pub(super) struct Staying<R> {
    pub(super) bundle: BundleId,
    #[serde(flatten)]
    pub(super) reason: R,
}

impl<R> From<(BundleId, R)> for Staying<R> {
    fn from((bundle, reason): (BundleId, R)) -> Self {
        Self { bundle, reason }
    }
}

/// Builds a table that lists each bundle in `staying` with the reason why it stays, under the
/// column heading `heading`.
pub(super) fn reasons<'a, R: Display>(
    heading: &'a str,
    staying: &'a [Staying<R>],
) -> Grid<'a, &'a Staying<R>> {
    Grid::new(staying)
        .name("bundle", |row| &row.bundle)
        .text(heading, |row| &row.reason)
}

impl Splits {
    /// Plans the splits that would be made if the load stayed the same.
    pub(super) fn new(load: &ClusterLoad, config: Config) -> Result<Self, Error> {
        let rounds = config.hits.saturating_add(1);
        // The load stays the same, so all rounds but the last only wait.
        let mut strategy = SplitStrategy::new(Config { hits: 0, ..config })?;
        let plan = strategy.plan(load, &SplitContext::default());
        Ok(Self {
            rounds,
            planned: plan.splits.into_iter().map(Planned::from).collect(),
            whole: plan.whole.into_iter().map(Staying::from).collect(),
        })
    }

    /// Keeps only the bundles for which `concerns` returns `true`.
    pub(super) fn only(mut self, concerns: impl Fn(&BundleId) -> bool) -> Self {
        self.planned.retain(|split| concerns(&split.bundle));
        self.whole.retain(|staying| concerns(&staying.bundle));
        self
    }

    /// Whether no bundle is too big.
    pub(super) const fn is_empty(&self) -> bool {
        self.planned.is_empty() && self.whole.is_empty()
    }
}

impl From<Split> for Planned {
    fn from(split: Split) -> Self {
        Self {
            cuts: split.cuts.as_slice().to_vec(),
            reason: split.reason,
            bundle: split.bundle,
            broker: split.broker,
        }
    }
}

/// Formats keys in hexadecimal, as in the names of bundles.
fn keys(keys: &[u32]) -> Vec<String> {
    keys.iter().map(|key| format!("{key:#010x}")).collect()
}

fn serialize_keys<S: Serializer>(cuts: &[u32], serializer: S) -> Result<S::Ok, S::Error> {
    keys(cuts).serialize(serializer)
}

impl Display for Splits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let rounds = count(self.rounds, "round");
        Grid::new(&self.planned)
            .name("bundle", |split| &split.bundle)
            .name("owner", |split| &split.broker)
            .text("at", |split| keys(&split.cuts).join(", "))
            .text("why", |split| &split.reason)
            .section(f, &format!("Splits, once this load has lasted {rounds}"))?;
        reasons("why it stays whole", &self.whole).section(f, "Too big, but not split")
    }
}
