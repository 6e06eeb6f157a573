//! The settings of a workload, and the random requests of its operator.

use crate::ids::{BrokerId, BundleId, Cuts, KeyRange, Namespace, Position};
use crate::planner::split::{self, SplitAlgorithm};
use crate::protocol::{Action, Merge, Request};
use crate::sim::rng::{Rng, Span};
use crate::state::Row;
use crate::table::Table;

/// Which broker plans the splits of overloaded bundles in a simulated workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SplitBy {
    /// The leader plans all splits from the brokers' load reports, and divides key ranges equally.
    #[default]
    Leader,
    /// Each broker splits its own bundles, into parts with equal numbers of topics.
    Owners,
}

/// The simulated operator, clients and balancing of a cluster.
///
/// The operator creates and deletes namespaces, assigns, moves, unloads, splits and looks up
/// bundles, and closes brokers.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The namespaces that the simulated operator creates and deletes, and that clients use.
    pub namespaces: Vec<Namespace>,
    /// The interval between operator commands.
    pub every: Span,
    /// The interval between client requests.
    pub clients_every: Span,
    /// The interval between balancing rounds.
    pub balance_every: Span,
    /// Whether the leader or each owner plans the splits of overloaded bundles.
    pub split_by: SplitBy,
    /// The maximum number of bundles in a new namespace.
    pub bundles_max: u32,
    /// The number of rows in the table at which the operator stops requesting splits. Automatic
    /// splits limit each namespace to an equal share of this number.
    pub rows_max: usize,
    /// How many of a thousand operator commands are accompanied by closing or draining a broker.
    /// Zero also turns off forced moves and suspensions.
    pub closing_per_mille: u64,
}

impl Workload {
    /// Creates a workload on this many namespaces, with about ten commands per second.
    #[must_use]
    pub fn new(namespaces: u32) -> Self {
        let name = |number| Namespace::new(format!("tenant/n{number}")).ok();
        Self {
            namespaces: (0..namespaces).filter_map(name).collect(),
            every: Span::millis(1, 200),
            clients_every: Span::millis(1, 200),
            balance_every: Span::millis(100, 10_000),
            split_by: SplitBy::default(),
            bundles_max: 8,
            rows_max: 200,
            closing_per_mille: 3,
        }
    }

    /// Draws the operator's next request.
    pub(in crate::sim) fn draw(
        &self,
        rng: &mut Rng,
        table: &Table,
        brokers: &[BrokerId],
    ) -> Option<Request> {
        let namespace = rng.pick(&self.namespaces)?.clone();
        match rng.below(1_000) {
            0..80 => Some(Request::CreateNamespace {
                namespace,
                cuts: Cuts::even(KeyRange::FULL, 1 + self.parts(rng)),
                expected: None,
            }),
            80..85 => Some(Request::DeleteNamespace {
                namespace,
                expected: None,
            }),
            85..400 => {
                let key = u32::try_from(rng.below(1 << 32)).unwrap_or(u32::MAX);
                Some(Request::Locate { namespace, key })
            }
            400..450 => {
                let (bundle, _) = draw_bundle(rng, table)?;
                Some(Request::Owner { bundle })
            }
            _ => self.change(rng, table, brokers),
        }
    }

    fn parts(&self, rng: &mut Rng) -> u32 {
        u32::try_from(rng.below(self.bundles_max.into())).unwrap_or(0)
    }

    fn change(&self, rng: &mut Rng, table: &Table, brokers: &[BrokerId]) -> Option<Request> {
        let (bundle, row) = draw_bundle(rng, table)?;
        let destination = rng.pick(brokers)?.clone();
        let action = match rng.below(20) {
            0..4 => Action::Assign {
                destination: Some(destination),
            },
            4..8 => Action::Assign { destination: None },
            8..14 => Action::Transfer { destination },
            14..17 => Action::Unload,
            _ if table.row_count() < self.rows_max => Action::Split {
                cuts: Cuts::even(bundle.range(), 2 + u32::try_from(rng.below(2)).ok()?)?,
            },
            _ => Action::Unload,
        };
        let expected = rng.per_mille(300).then_some(row.version);
        // Sometimes the operator expects a version that never existed.
        let expected = expected.map(|version| match rng.per_mille(100) {
            true => Position::ZERO,
            false => version,
        });
        Some(Request::Bundle {
            bundle,
            expected,
            action,
        })
    }

    /// The split settings, with thresholds low enough that some bundles are split.
    pub(in crate::sim) fn split_config(&self) -> split::Config {
        let namespaces = self.namespaces.len().max(1);
        split::Config {
            message_rate_max: 15_000.0,
            hits: 1,
            splits_per_round_max: 2,
            namespace_bundles_max: self.rows_max / namespaces,
            algorithm: match self.split_by {
                SplitBy::Leader => SplitAlgorithm::RangeEquallyDivide,
                SplitBy::Owners => SplitAlgorithm::TopicCountEquallyDivide,
            },
            ..split::Config::default()
        }
    }
}

/// Draws a request to merge a random bundle with the bundle at its upper bound. Returns `None` if
/// the table has no such bundles.
pub(in crate::sim) fn draw_merge(rng: &mut Rng, table: &Table) -> Option<Merge> {
    let (bundle, _) = draw_bundle(rng, table)?;
    let (neighbour, _) = table.at_key(bundle.namespace(), bundle.range().upper())?;
    Some(Merge {
        bundle,
        expected: None,
        neighbour: neighbour.clone(),
    })
}

/// Draws one of the table's bundles.
pub(in crate::sim) fn draw_bundle(rng: &mut Rng, table: &Table) -> Option<(BundleId, Row)> {
    let count = u64::try_from(table.row_count()).unwrap_or(0);
    let index = usize::try_from(rng.below(count)).unwrap_or(0);
    let (bundle, row) = table.rows().nth(index)?;
    Some((bundle.clone(), row.clone()))
}
