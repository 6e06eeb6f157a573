//! Checks invariant I3: two processes never serve overlapping keys at the same time, each judging
//! by its own clock.

use super::Violation;
use super::key_map::overlapping;
use crate::clock::Tick;
use crate::ids::{BundleId, Fence};
use crate::sim::cluster::broker::node::{Node, ProcessState};

/// Checks that, at the simulation time `now`, no other running process serves a key of the bundles
/// in `added`, which the process `own` has begun to serve.
///
/// A process gains bundles only in its own protocol steps, so it is enough to check the bundles
/// that each step adds. Paused processes are ignored, because they answer no requests.
pub(in crate::sim) fn check_one_owner(
    nodes: &[Node],
    own: &Node,
    now: Tick,
    added: &[(BundleId, Fence)],
) -> Result<(), Violation> {
    let others = nodes
        .iter()
        .filter(|node| node.state == ProcessState::Running && !std::ptr::eq(*node, own));
    for node in others {
        for (bundle, fence) in added {
            let served = overlapping(&node.serves, bundle)
                .find_map(|(other, _)| Some((other, node.is_mine(now, other)?)));
            if let Some((other, other_fence)) = served {
                return Err(Violation::TwoOwners {
                    first: own.broker.clone(),
                    bundle: bundle.clone(),
                    fence: *fence,
                    second: node.broker.clone(),
                    other: other.clone(),
                    other_fence,
                });
            }
        }
    }
    Ok(())
}

/// Checks that a closed process serves no bundle, because it has left the cluster.
pub(in crate::sim) fn check_closed(node: &Node, now: Tick) -> Result<(), Violation> {
    let mut held = node.protocol.held().map(|(bundle, _)| bundle);
    match held.find(|bundle| node.is_mine(now, bundle).is_some()) {
        Some(bundle) => Err(Violation::ClosedOwner {
            broker: node.broker.clone(),
            bundle: bundle.clone(),
        }),
        None => Ok(()),
    }
}
