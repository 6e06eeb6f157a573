//! The owner's part of a split: the `split` hook, its retries, and the entry that ends it.

use super::{Ownership, Want};
use crate::ids::{BundleId, Cuts};
use crate::protocol::io::event::Command;
use crate::protocol::io::hook::{Hook, Origin};
use crate::protocol::io::timers::Timer;
use crate::protocol::ownership::local::Stage;
use crate::state::{Record, Row};

/// How often the `split` hook may fail before the split is cancelled.
const SPLIT_FAILURES_MAX: u32 = 5;

impl Ownership<'_> {
    /// Takes the next step in splitting a bundle that this broker serves: runs or retries the
    /// `split` hook, or finishes or cancels the split.
    pub(super) fn run_split(&mut self, bundle: &BundleId, row: &Row, cuts: &Cuts, stage: &Stage) {
        let view = self.view;
        let failures = match stage {
            Stage::Split { cuts: ready, .. } if ready == cuts => {
                return self.finish_split(bundle, row, cuts);
            }
            &Stage::SplitFailed { failures, at, .. } => {
                // Protocol version 1 cannot cancel a split, so the hook is retried indefinitely.
                if view.has_offers() && (failures >= SPLIT_FAILURES_MAX || !self.may_take(bundle)) {
                    return self.cancel_change(bundle, row);
                }
                let factor = 1 << (failures.min(SPLIT_FAILURES_MAX) - 1);
                let due = at.after(view.config.retry_interval.saturating_mul(factor));
                if view.now < due {
                    return self.output.set(due, Timer::Reconcile(bundle.clone()));
                }
                failures
            }
            _ => 0,
        };
        if self.bundles.runs.try_take_slot(view, bundle) {
            let fence = row.fence;
            let hook = Hook::Split {
                bundle: bundle.clone(),
                fence,
                children: bundle.children(cuts).collect(),
            };
            let stage = Stage::Splitting {
                fence,
                cuts: cuts.clone(),
                failures,
            };
            self.run_hook(hook, stage);
        }
    }

    /// Tells the driver if a running `split` hook is no longer needed, and if its bundle is no
    /// longer served. The hook delays `release`.
    pub(super) fn while_split_runs(
        &mut self,
        bundle: &BundleId,
        row: Option<&Row>,
        want: Want<'_>,
    ) {
        let is_served = matches!(want, Want::Serve | Want::Split(_))
            && row.is_some_and(|row| self.bundles.serves(bundle, row.fence))
            && !self.view.leaving.stops_serving();
        if !is_served {
            self.output.push(Command::StopServing(bundle.clone()));
            // The next owner does not wait for an overdue hook, nor for the `release` behind it.
            if self.bundles.is_overdue(bundle) {
                let cause = "`release` could not start, because `split` has not ended";
                self.bundles.losses.record(self.view, bundle, cause);
            }
        }
        let has_timed_out = self.view.has_offers() && self.bundles.is_overdue(bundle);
        if !is_served || has_timed_out || matches!(want, Want::Serve) {
            self.output.push(Command::CancelSplit(bundle.clone()));
        }
    }

    /// Prepares the children after the `split` hook has succeeded, and then replaces the parent
    /// with them.
    fn finish_split(&mut self, bundle: &BundleId, row: &Row, cuts: &Cuts) {
        if self.view.prepares() && self.view.leaving.refuses_bundles() {
            return self.cancel_change(bundle, row);
        }
        let origin = Origin::Split {
            parent: bundle.clone(),
        };
        if self.prepare(bundle, row, bundle.children(cuts), &origin) {
            self.append_step(bundle, row, Record::Deleted);
        }
    }
}
