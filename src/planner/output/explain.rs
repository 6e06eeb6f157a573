//! What a plan says about one bundle.

use crate::ids::{BrokerId, BundleId};
use crate::planner::{
    ClusterLoad, KeepReason, Move, PairVerdict, Plan, SearchVerdict, StopReason, Trigger, Unload,
};
use std::fmt;

/// What happens to one bundle, and why.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum BundleOutcome<'p> {
    /// The bundle moves to a destination that the strategy has chosen.
    Moves {
        /// The planned move, with its source and destination.
        planned: &'p Move,
        /// Why the bundle's owner sheds bundles; `None` if the plan does not say.
        because: Option<Cause<'p>>,
    },
    /// The bundle leaves its owner, and placement chooses the destination.
    Leaves {
        /// The planned unload, with the broker that the bundle leaves.
        planned: &'p Unload,
        /// Why the bundle's owner sheds bundles; `None` if the plan does not say.
        because: Option<Cause<'p>>,
    },
    /// The strategy considered the bundle, but a rule keeps it on its broker.
    Kept {
        /// The broker that owns the bundle.
        owner: &'p BrokerId,
        /// Why the bundle stays on its owner.
        rule: &'p KeepReason,
    },
    /// The bundle was not considered, because its owner sheds nothing.
    #[doc(alias = "OwnerShedsNothing")]
    OwnerGivesNothing {
        /// The broker that owns the bundle.
        owner: &'p BrokerId,
        /// Why the owner sheds no bundles.
        rule: &'p StopReason,
    },
    /// The bundle stays, and the plan does not say why: `explain_bundles` is off.
    Unexplained {
        /// The broker that owns the bundle.
        owner: &'p BrokerId,
    },
    /// No broker lists the bundle in its load report.
    Unknown,
}

/// Why a broker sheds bundles.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Cause<'p> {
    /// The broker met a condition for shedding, such as a load far above the cluster's average.
    Trigger(&'p Trigger),
    /// The broker is more loaded than the one that it was paired with.
    Pair(&'p PairVerdict),
    /// A search over the whole cluster chose to move some of the broker's bundles.
    Search(&'p SearchVerdict),
}

impl Plan {
    /// Returns what happens to a bundle of the cluster that this plan was made for, and why.
    #[must_use]
    pub fn outcome<'p>(&'p self, bundle: &BundleId, load: &'p ClusterLoad) -> BundleOutcome<'p> {
        if let Some(planned) = self.moves.iter().find(|planned| planned.bundle == *bundle) {
            let mut because = self.cause(&planned.from);
            // A broker can shed to several partners.
            let mut own_pairs = self.pairs.iter().filter(|pair| pair.hot == planned.from);
            if let Some(Cause::Pair(first)) = &mut because {
                *first = own_pairs
                    .find(|pair| pair.cold == planned.to)
                    .unwrap_or(first);
            }
            return BundleOutcome::Moves { planned, because };
        }
        if let Some(planned) = self
            .unloads
            .iter()
            .find(|planned| planned.bundle == *bundle)
        {
            let because = self.cause(&planned.from);
            return BundleOutcome::Leaves { planned, because };
        }
        let mut owners = load.brokers.iter();
        let Some((owner, _)) = owners.find(|(_, report)| report.bundles.contains_key(bundle))
        else {
            return BundleOutcome::Unknown;
        };
        let Some(verdict) = self.brokers.get(owner) else {
            return BundleOutcome::Unexplained { owner };
        };
        let mut kept = verdict.kept.iter();
        if let Some((_, rule)) = kept.find(|(kept, _)| kept == bundle) {
            return BundleOutcome::Kept { owner, rule };
        }
        match &verdict.stopped {
            Some(rule) => BundleOutcome::OwnerGivesNothing { owner, rule },
            None => BundleOutcome::Unexplained { owner },
        }
    }

    /// Returns why a broker sheds bundles; `None` if it sheds none.
    #[must_use]
    pub fn cause(&self, broker: &BrokerId) -> Option<Cause<'_>> {
        let verdict = self.brokers.get(broker)?;
        if verdict.stopped.is_some() {
            return None;
        }
        if let Some(search) = &self.search {
            return Some(Cause::Search(search));
        }
        let pair = self.pairs.iter().find(|pair| pair.hot == *broker);
        let trigger = verdict.triggered.as_ref().map(Cause::Trigger);
        trigger.or(pair.map(Cause::Pair))
    }
}

impl BundleOutcome<'_> {
    /// Returns a short name that never changes between releases: `moves`, `leaves`, `unexplained`,
    /// `unknown`, or the name of the rule that keeps the bundle or stopped its owner, such as
    /// `pinned`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::Moves { .. } => "moves",
            Self::Leaves { .. } => "leaves",
            Self::Kept { rule, .. } => rule.rule(),
            Self::OwnerGivesNothing { rule, .. } => rule.rule(),
            Self::Unexplained { .. } => "unexplained",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for BundleOutcome<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = |f: &mut fmt::Formatter<'_>, because: &Option<Cause<'_>>| match because {
            Some(cause) => write!(f, ", because {cause}"),
            None => Ok(()),
        };
        match self {
            Self::Moves { planned, because } => {
                let Move { from, to, .. } = planned;
                write!(f, "moves from {from} to {to}")?;
                why(f, because)
            }
            Self::Leaves { planned, because } => {
                write!(f, "leaves {}", planned.from)?;
                why(f, because)
            }
            Self::Kept { owner, rule } => write!(f, "stays on {owner}: {rule}"),
            Self::OwnerGivesNothing { owner, rule } => {
                write!(f, "stays on {owner}, which sheds nothing: {rule}")
            }
            Self::Unexplained { owner } => {
                write!(
                    f,
                    "stays on {owner}; the plan does not explain single bundles"
                )
            }
            Self::Unknown => f.write_str("no broker reports it"),
        }
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trigger(trigger) => write!(f, "its owner stands out: {trigger}"),
            Self::Pair(pair) => write!(
                f,
                "its owner stood {:.1} points above {}: {} rounds over the low threshold, {} over \
                 the high one",
                pair.difference, pair.cold, pair.low, pair.high
            ),
            Self::Search(search) => write!(
                f,
                "the target is {:.1} points on every broker, with as little load moved as possible",
                search.level
            ),
        }
    }
}
