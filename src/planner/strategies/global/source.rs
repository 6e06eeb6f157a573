//! The bundles of one broker, for the search.

use crate::ids::BundleId;
use crate::planner::common::candidates::biggest_first;
use crate::planner::common::guard::{Guard, MovableBundle};
use crate::planner::common::projection::Projection;
use crate::planner::{BrokerLoad, KeepReason, Traffic};

/// A bundle that may move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item<'a> {
    pub(super) movable: MovableBundle<'a>,
    /// The bundle's contribution to its broker's score, in points.
    pub(super) size: f64,
    /// The bundle's share of the cluster's traffic, averaged over messages and bytes.
    pub(super) weight: f64,
    /// Whether the plan moves the bundle.
    pub(super) is_moved: bool,
}

/// The bundles that a broker may shed, biggest first and then by name; and those that it must keep.
#[derive(Debug)]
pub(super) struct SourceBundles<'a> {
    pub(super) items: Vec<Item<'a>>,
    pub(super) kept: Vec<(BundleId, KeepReason)>,
}

impl<'a> SourceBundles<'a> {
    /// Divides a broker's bundles into those that may move and those that must stay.
    pub(super) fn new(
        broker: &'a BrokerLoad,
        reported: &Projection,
        guard: &Guard<'a>,
        cluster: &Traffic,
    ) -> Self {
        let mut items = Vec::with_capacity(broker.bundles.len());
        let mut kept = Vec::new();
        for (bundle, load) in &broker.bundles {
            let Some(load) = load else {
                kept.push((bundle.clone(), KeepReason::NoData));
                continue;
            };
            match guard.keep(bundle, load) {
                None => {
                    let load_share = reported.load_share_of(&load.short_term);
                    items.push(Item {
                        movable: MovableBundle {
                            bundle,
                            load,
                            load_share,
                        },
                        size: reported.points_of(&load_share),
                        weight: weight(&load.short_term, cluster),
                        is_moved: false,
                    });
                }
                Some(rule) => kept.push((bundle.clone(), rule)),
            }
        }
        // The sort is stable, and the bundles come by name.
        let items = biggest_first(&items, |item| item.size);
        Self { items, kept }
    }
}

fn weight(traffic: &Traffic, cluster: &Traffic) -> f64 {
    let share = |part: f64, all: f64| if all > 0.0 { part / all } else { 0.0 };
    let messages = share(traffic.messages(), cluster.messages());
    let bytes = share(traffic.bytes(), cluster.bytes());
    f64::midpoint(messages, bytes)
}
