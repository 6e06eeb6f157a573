//! The bundles that this process prepares to serve.
//!
//! One version of one row asks for a preparation: the *cause*. It is the offered bundle itself, the
//! parent of a split, or the left part of a merge. Each preparation that does not fail ends in
//! exactly one of two ways: the bundle is acquired, or the preparation is cancelled.

use crate::clock::Tick;
use crate::ids::{BundleId, IdMap, Position};
use crate::protocol::io::event::Command;
use crate::protocol::io::hook::{HookEnd, HookId, Origin, Preparation};
use crate::protocol::io::output::Output;
use crate::protocol::io::touched::WaitList;
use crate::protocol::ownership::arrivals::Arrivals;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row};

/// The bundles that are prepared or being prepared.
#[derive(Debug, Default)]
pub(crate) struct Preparations {
    causes: IdMap<BundleId, Cause>,
    targets: IdMap<BundleId, Target>,
    running: IdMap<HookId, BundleId>,
    /// The causes whose next hook waits for
    /// [`prepares_max`](crate::protocol::Config::prepares_max).
    waiting: WaitList,
    pub(crate) arrivals: Arrivals,
}

/// What one version of a row has asked for.
#[derive(Debug)]
struct Cause {
    version: Position,
    since: Tick,
    targets: Vec<BundleId>,
    /// How many of them have been started.
    begun: usize,
    /// How many of them are not ready.
    missing: usize,
    has_failed: bool,
}

/// A bundle that is prepared or being prepared.
#[derive(Debug)]
struct Target {
    cause: BundleId,
    version: Position,
    since: Tick,
    /// The hook, until it is done.
    run: Option<HookId>,
}

/// How far the preparations for a row are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Running,
    Ready,
    /// A hook has failed, or the preparation has timed out.
    Failed,
}

impl Preparations {
    /// The causes and the prepared bundles, in no particular order.
    pub(crate) fn bundles(&self) -> impl Iterator<Item = &BundleId> {
        self.causes.keys().chain(self.targets.keys())
    }

    /// How many hooks run.
    pub(crate) fn running_count(&self) -> usize {
        self.running.len()
    }

    /// How far the preparations for a row are; none if they have not begun.
    pub(crate) fn readiness(&self, view: &BrokerView, cause: &BundleId) -> Option<Readiness> {
        let cause = self.causes.get(cause)?;
        let is_late = view.now.since(cause.since) >= view.config.prepare_limit;
        Some(match cause.missing {
            _ if cause.has_failed || is_late => Readiness::Failed,
            0 => Readiness::Ready,
            _ => Readiness::Running,
        })
    }

    /// Starts the timeout of a row's preparations, which may be another broker's.
    pub(crate) fn watch(&mut self, view: &BrokerView, cause: &BundleId, row: &Row) {
        self.causes.entry(cause.clone()).or_insert(Cause {
            version: row.version,
            since: view.now,
            targets: Vec::new(),
            begun: 0,
            missing: 0,
            has_failed: false,
        });
    }

    /// Whether a hook may start now. If not, the cause waits for a slot.
    pub(crate) fn try_take_slot(&mut self, view: &BrokerView, cause: &BundleId) -> bool {
        let has_slot = self.running.len() < view.config.prepares_max;
        if !has_slot {
            self.waiting.push(cause);
        }
        has_slot
    }

    /// The next waiting cause, if a slot is free.
    pub(crate) fn next_waiting(&mut self, view: &BrokerView) -> Option<BundleId> {
        (self.running.len() < view.config.prepares_max).then(|| self.waiting.pop())?
    }

    /// Sets the bundles to prepare for a row that is [watched](Self::watch).
    pub(crate) fn queue(&mut self, cause: &BundleId, targets: Vec<BundleId>) {
        if let Some(watched) = self.causes.get_mut(cause) {
            watched.missing = targets.len();
            watched.targets = targets;
        }
    }

    /// Starts as many of a row's remaining preparations as there are free slots.
    pub(crate) fn begin_queued(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        cause: &BundleId,
        origin: &Origin,
    ) {
        while let Some(watched) = self.causes.get(cause)
            && let Some(bundle) = watched.targets.get(watched.begun).cloned()
        {
            let version = watched.version;
            if !self.try_take_slot(view, cause) {
                return;
            }
            self.causes
                .entry(cause.clone())
                .and_modify(|watched| watched.begun += 1);
            self.cancel(output, &bundle);
            let id = output.next_hook();
            let target = Target {
                cause: cause.clone(),
                version,
                since: view.now,
                run: Some(id),
            };
            self.targets.insert(bundle.clone(), target);
            self.running.insert(id, bundle.clone());
            let origin = origin.clone();
            output.push(Command::Prepare(Preparation::Begin { id, bundle, origin }));
        }
    }

    /// A hook has ended. Returns its cause, if it was one of these.
    pub(crate) fn on_hook_done(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        id: HookId,
        end: &HookEnd,
    ) -> Option<BundleId> {
        let bundle = self.running.remove(&id)?;
        let target = self.targets.get_mut(&bundle)?;
        target.run = None;
        let name = target.cause.clone();
        let cause = self.causes.get_mut(&name)?;
        let done = end.is_ok();
        output
            .counters
            .count_hook("prepare", view.now.since(target.since), done);
        if done {
            cause.missing -= 1;
        } else {
            cause.has_failed = true;
            self.targets.remove(&bundle);
        }
        Some(name)
    }

    /// The bundle is acquired, with what is prepared. Its keys wait, so a hook that still runs is
    /// cancelled.
    pub(crate) fn on_acquire(&mut self, output: &mut Output, bundle: &BundleId) {
        match self.targets.get(bundle) {
            Some(Target { run: Some(_), .. }) => self.cancel(output, bundle),
            Some(_) => _ = self.targets.remove(bundle),
            None => {}
        }
    }

    /// Cancels the preparations that a bundle's row no longer needs, both as a cause and as a
    /// target.
    pub(crate) fn cancel_outdated(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        bundle: &BundleId,
        row: Option<&Row>,
    ) {
        let is_over = |cause: &Cause| Row::version_of(row) != cause.version;
        if self.causes.get(bundle).is_some_and(is_over)
            && let Some(ended) = self.causes.remove(bundle)
        {
            for target in ended.targets.iter().filter(|target| *target != bundle) {
                self.cancel_unless_wanted(view, output, target, view.table.get(target));
            }
        }
        self.cancel_unless_wanted(view, output, bundle, row);
    }

    fn cancel_unless_wanted(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        bundle: &BundleId,
        row: Option<&Row>,
    ) {
        let is_wanted = |target: &Target| {
            target.run.is_none() && is_next_owner(view, row)
                || Row::version_of(view.table.get(&target.cause)) == target.version
        };
        if !self.targets.get(bundle).is_none_or(is_wanted) {
            self.cancel(output, bundle);
        }
    }

    /// Cancels all preparations, in the order of their bundles.
    pub(crate) fn cancel_all(&mut self, output: &mut Output) {
        let mut bundles: Vec<_> = std::mem::take(self).targets.into_keys().collect();
        bundles.sort_unstable();
        for bundle in bundles {
            output.push(Command::Prepare(Preparation::Cancel { bundle }));
        }
    }

    fn cancel(&mut self, output: &mut Output, bundle: &BundleId) {
        if let Some((bundle, target)) = self.targets.remove_entry(bundle) {
            if let Some(id) = target.run {
                self.running.remove(&id);
            }
            output.push(Command::Prepare(Preparation::Cancel { bundle }));
        }
    }
}

/// Whether a row names this broker as the next to serve its bundle.
fn is_next_owner(view: &BrokerView, row: Option<&Row>) -> bool {
    let destination = row.map(|row| &row.record).and_then(Record::destination);
    destination == Some(&view.me) || row.is_some_and(|row| row.is_served_by(view.holder()))
}
