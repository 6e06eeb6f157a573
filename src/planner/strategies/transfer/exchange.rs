//! Chooses what one broker sheds to another, and what it receives in return.

use super::config::Config;
use super::ranking::ReportedBroker;
use crate::ids::{BrokerId, BundleId};
use crate::planner::common::draft::{Destination, Draft};
use crate::planner::{Amount, BundleLoad, KeepReason, Measure, Trigger};

/// After a swap, the source must have less than this share of its original throughput.
const SWAP_SHARE_MAX: f64 = 0.75;

/// The state of choosing which bundles a loaded broker (`top`) sheds to a less loaded one
/// (`bottom`), and which it takes in return.
#[derive(Debug)]
pub(super) struct Exchange<'a, 'c> {
    config: &'c Config,
    top: ReportedBroker<'a>,
    bottom: ReportedBroker<'a>,
    /// Bytes per second of the source.
    top_bytes: f64,
    /// Bytes per second of the receiver.
    bottom_bytes: f64,
    /// The net traffic that should move from the source to the receiver, in bytes per second.
    target: f64,
    moved: f64,
    returned: f64,
    /// The number of the receiver's bundles already considered for a swap.
    offered: usize,
}

type Bundle<'a> = (&'a BundleId, &'a BundleLoad);

impl<'a, 'c> Exchange<'a, 'c> {
    pub(super) fn new(
        config: &'c Config,
        top: ReportedBroker<'a>,
        bottom: ReportedBroker<'a>,
    ) -> Self {
        let top_bytes = top.load.traffic.bytes();
        let half = (top.smoothed.usage - bottom.smoothed.usage) / 2.0;
        Self {
            config,
            top,
            bottom,
            top_bytes,
            bottom_bytes: bottom.load.traffic.bytes(),
            target: top_bytes * half / top.smoothed.usage,
            moved: 0.0,
            returned: 0.0,
            offered: 0,
        }
    }

    /// Chooses the bundles that the source broker sheds, in the order in which its load report
    /// lists its top bundles, and adds them to `draft`. Returns the load that moves, or `None` if
    /// no traffic moves.
    ///
    /// Stops at the first bundle that is too big, unless swapping it for some of the receiver's
    /// bundles makes it fit. The last bundle of the list stays if all earlier ones have moved.
    pub(super) fn choose(&mut self, draft: &mut Draft<'a>) -> Option<f64> {
        let mut kept = Vec::new();
        let bundles = self.top.smoothed.top_bundles.as_deref().unwrap_or_default();
        let mut left = bundles.len();
        let mut bundles = bundles.iter();
        for bundle in bundles.by_ref() {
            if left == 1 {
                kept.push((bundle.clone(), KeepReason::LastReported));
                break;
            }
            match self.give(draft, bundle) {
                Ok(()) => left -= 1,
                Err(reason) => {
                    kept.push((bundle.clone(), reason));
                    if matches!(reason, KeepReason::TooBig { .. }) {
                        break;
                    }
                }
            }
        }
        kept.extend(bundles.map(|bundle| (bundle.clone(), KeepReason::NotReached)));
        if !draft.explained {
            kept.clear();
        }
        if let Some(verdict) = draft.verdict(self.top.broker) {
            verdict.kept = kept;
            verdict.amount = Some(Amount {
                measure: Measure::Bytes,
                wanted: self.target,
                reached: self.moved,
            });
        }
        (self.moved > 0.0).then(|| self.load_moved())
    }

    /// Returns the net usage that the receiver gains; 1.0 is a fully used resource.
    fn load_moved(&self) -> f64 {
        (self.moved - self.returned) * self.top.smoothed.usage / self.top_bytes
    }

    fn give(&mut self, draft: &mut Draft<'a>, bundle: &'a BundleId) -> Result<(), KeepReason> {
        let to = self.config.transfer.then_some(self.bottom.broker);
        let (load, bytes) = admit(draft, self.top, to, bundle)?;
        let mut swapped = Vec::new();
        if self.moved - self.returned + bytes > self.target {
            let fits = self.config.transfer && self.swap(draft, bytes, &mut swapped);
            if !fits {
                return Err(KeepReason::TooBig {
                    traffic: bytes,
                    remaining: self.target - (self.moved - self.returned),
                    measure: Measure::Bytes,
                });
            }
        }
        let returned: f64 = swapped
            .iter()
            .map(|(_, load)| load.short_term.bytes())
            .sum();
        if !swapped.is_empty() {
            let to = self.top.broker.clone();
            draft.trigger(self.bottom.broker, Trigger::InReturn { to });
        }
        for offer in swapped {
            self.take(draft, offer, Direction::InReturn);
        }
        if self.config.count_swaps {
            self.returned += returned;
        }
        self.moved += bytes;
        self.take(draft, (bundle, load), Direction::ToReceiver);
        Ok(())
    }

    /// Finds bundles of the receiver that make up for a bundle of this many bytes per second, and
    /// adds them to `swapped`. Returns whether they suffice.
    fn swap(&mut self, draft: &mut Draft<'a>, bytes: f64, swapped: &mut Vec<Bundle<'a>>) -> bool {
        let mut top = self.top_bytes - self.moved + self.returned - bytes;
        let mut bottom = self.bottom_bytes + self.moved - self.returned + bytes;
        let offers = self.bottom.smoothed.top_bundles.as_deref();
        for bundle in offers.unwrap_or_default().iter().skip(self.offered) {
            self.offered += 1;
            let way = (self.bottom.broker, Some(self.top.broker));
            let offer = owned(self.bottom, bundle);
            let Ok(load) = offer.and_then(|load| draft.offer(way, bundle, load)) else {
                continue;
            };
            let bytes = load.short_term.bytes();
            let top_after = top + bytes;
            let bottom_after = bottom - bytes;
            if top_after < self.top_bytes && bottom_after < self.top_bytes {
                (top, bottom) = (top_after, bottom_after);
                swapped.push((bundle, load));
                if bottom <= top && top < self.top_bytes * SWAP_SHARE_MAX {
                    return true;
                }
            }
        }
        false
    }

    fn take(&self, draft: &mut Draft<'a>, bundle: Bundle<'a>, direction: Direction) {
        let (from, to) = match direction {
            Direction::ToReceiver => (self.top, self.bottom),
            Direction::InReturn => (self.bottom, self.top),
        };
        let moved = self.load_moved();
        let top_after = (self.top.smoothed.usage - moved).max(0.0) * 100.0;
        let bottom_after = (self.bottom.smoothed.usage + moved) * 100.0;
        let (from_score_after, to_score_after) = match direction {
            Direction::ToReceiver => (top_after, bottom_after),
            Direction::InReturn => (bottom_after, top_after),
        };
        let destination = Destination {
            broker: to.broker,
            from_score_after,
            to_score_after,
        };
        let destination = self.config.transfer.then_some(&destination);
        draft.take(bundle, from.broker, destination);
    }
}

/// The direction of a move.
#[derive(Clone, Copy)]
enum Direction {
    ToReceiver,
    InReturn,
}

/// Checks that a bundle may move, and returns its load and its bytes per second.
fn admit<'a>(
    draft: &mut Draft<'a>,
    owner: ReportedBroker<'a>,
    to: Option<&'a BrokerId>,
    bundle: &'a BundleId,
) -> Result<(&'a BundleLoad, f64), KeepReason> {
    let load = draft.admit((owner.broker, to), bundle, owned(owner, bundle)?)?;
    let bytes = load.short_term.bytes();
    if bytes == 0.0 {
        return Err(KeepReason::Idle);
    }
    Ok((load, bytes))
}

/// Returns the load of a reported bundle, if the broker owns it.
fn owned<'a>(
    owner: ReportedBroker<'a>,
    bundle: &BundleId,
) -> Result<Option<&'a BundleLoad>, KeepReason> {
    let load = owner.load.bundles.get(bundle).ok_or(KeepReason::Disputed)?;
    Ok(load.as_ref())
}
