//! Derives the table's retry state, [`Attempts`], from changes and [notices](Notice).
//!
//! | the log shows | it means |
//! | --- | --- |
//! | the destination withdraws an offer | `prepare` failed |
//! | the notice `stalled` | `prepare` hangs |
//! | the destination passes an assignment on, or the notice `failed` | `acquire` or a task failed |
//! | the leader takes an assignment away, or the owner gives up a bundle that it is opening | `acquire` hung |
//! | a bundle waits for the leader with a count of crashes | the process died in `acquire` |
//! | a confirmation without a notice before it, an answered probe, or the notice `served` | success |

use super::destination::Destination;
use super::notice::Notice;
use crate::ids::{BrokerId, BundleId, Holder, Namespace, Position, SessionToken};
use crate::state::{
    AttemptState, Attempts, BrokerAttempts, BundleAttempts, Change, FAILURES_MAX, FailureKind,
    Offer, Record, Recovery, Row, Scope, Signature, State, StopOrder, Streak,
};
use std::borrow::Borrow;
use std::time::Duration;

/// The maximum number of tried brokers recorded for a bundle, and of failure streaks for a broker.
/// The oldest is dropped first.
const LIST_MAX: usize = 256;

/// A table's retry state, with the methods that update it for each entry.
#[derive(Clone, Debug, Default)]
pub(super) struct AttemptFold {
    pub(super) attempts: Attempts,
    /// The position of the last entry that updated the retry state of any broker, even if the
    /// update left that state as it was.
    pub(super) brokers_changed: Position,
}

/// The context of a row change: the entry's position and author, and its effect on offers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cause<'a> {
    pub(super) position: Position,
    pub(super) author: Holder<&'a BrokerId>,
    /// The offer that the bundle had before the change, if any. The change ends that offer.
    pub(super) old_offer: Option<&'a Offer>,
    pub(super) makes_offer: bool,
}

/// One broker's attempt to open one bundle, with the log positions at which it began and ended.
#[derive(Clone, Copy, Debug)]
struct Attempt<'a> {
    bundle: &'a BundleId,
    broker: &'a BrokerId,
    began: Position,
    ended: Position,
}

impl AttemptFold {
    /// Returns `true` if changing `row` to `next` cannot affect the retry state. The caller must
    /// first rule out that the change is a notice, a split, the withdrawal of an offer, or an offer
    /// to `Destination::Opening`.
    #[inline]
    pub(super) fn ignores(
        &self,
        bundle: &BundleId,
        author: &BrokerId,
        row: &Row,
        next: &Record<&BrokerId>,
    ) -> bool {
        let is_routine = match next {
            Record::Owned { .. } => true,
            _ if row.record.state() == State::Assigning => false,
            _ => crash_count(next).is_none(),
        };
        let attempts = &self.attempts;
        is_routine
            && (attempts.is_empty()
                || attempts.of(bundle).is_none()
                    && !attempts.stop_orders.contains_key(bundle)
                    && !attempts.brokers.contains_key(author))
    }

    /// Updates the retry state for an accepted change of an existing row.
    pub(super) fn on_change(
        &mut self,
        bundle: &BundleId,
        before: &Row,
        after: &Row,
        cause: Cause<'_>,
    ) {
        use Record::{Assigning, Owned, Releasing, Splitting};
        self.end_stop_order(bundle, before, after);
        if !is_wanted(&after.record) {
            return self.forget(bundle);
        }
        let attempt_of = |broker| Attempt {
            bundle,
            broker,
            began: before.chosen_at(),
            ended: cause.position,
        };
        let current = self.attempts.current(bundle);
        let crashes = crash_count(&after.record);
        match (&before.record, &after.record) {
            (Assigning { .. }, Owned { owner }) => {
                if matches!(current, None | Some(AttemptState::Excused)) {
                    self.succeed(attempt_of(&owner.broker));
                }
            }
            (Assigning { destination }, _) => {
                if let Some(broker) = Destination::from_name(destination).broker() {
                    self.on_reassigned(attempt_of(broker), crashes.is_some(), cause);
                }
            }
            (Owned { owner }, Owned { owner: next }) if owner == next => {
                self.on_offer_ended(attempt_of(&owner.broker), before.version, cause);
            }
            (Owned { owner }, _) if crashes.is_some() => {
                self.fail(attempt_of(&owner.broker), FailureKind::Crashed)
            }
            (Owned { owner }, Releasing { .. }) => {
                self.on_releasing(attempt_of(&owner.broker), cause)
            }
            // The previous holder had inherited the split too, and may have died of it.
            (
                Splitting {
                    source: Some(source),
                    ..
                },
                Splitting { .. },
            ) if before.is_unconfirmed() => {
                self.record(bundle)
                    .count_failure(&source.broker, before.chosen_at());
            }
            // A new session has reclaimed the bundle, or its split is cancelled.
            (_, Owned { .. }) if before.fence != after.fence || current.is_none() => {
                self.forget(bundle)
            }
            _ => {}
        }

        // A new fencing token begins a new attempt.
        if before.fence != after.fence
            && let Some(record) = self.attempts.bundles.get_mut(bundle)
        {
            record.current = None;
        }
        if crashes.is_some() {
            self.attempts.recovery = None;
            self.copy_crash_count(bundle, after);
        }
    }

    /// Updates the retry state for a change in a rejected entry, which may be a notice or an
    /// operator's request. `row` is the row of its bundle.
    pub(super) fn on_rejected(
        &mut self,
        position: Position,
        signature: Signature<'_>,
        change: &Change<impl Borrow<BundleId>, impl Borrow<BrokerId>>,
        row: &Row,
    ) {
        let Some(next) = change.next.as_ref().filter(|_| signature.epoch.is_none()) else {
            return;
        };
        let bundle = change.bundle.borrow();
        let author = signature.author;
        let assignee = match &row.record {
            Record::Assigning { destination } => Destination::from_name(destination).broker(),
            _ => None,
        };
        let Some((notice, broker)) = Notice::from_record(next) else {
            // This is how an operator asks a broker to give up an assignment.
            let is_request = change.expected == row.version
                && matches!(next, Record::Assigning { .. } | Record::Free)
                && assignee.is_some_and(|assignee| assignee != author.broker);
            if is_request && self.attempts.current(bundle).is_none() {
                self.record(bundle).current = Some(AttemptState::Excused);
            }
            return;
        };

        let attempt = Attempt {
            bundle,
            broker,
            began: change.expected,
            ended: position,
        };
        // A notice may arrive after its attempt has ended.
        let is_current = broker == author.broker && row.chosen_at() == attempt.began;
        let is_assignee = is_current && assignee == Some(broker);
        let is_owner =
            is_current && row.is_served_by(Some(&Holder::new(broker.clone(), author.session)));
        match notice {
            Notice::Opening if is_assignee || is_owner => {
                self.record(bundle).current = Some(AttemptState::Opening);
                self.update_broker(broker, position, |record| record.is_slow = true);
            }
            Notice::Unproven if is_assignee || is_owner => {
                self.record(bundle).current = Some(AttemptState::Unproven)
            }
            Notice::Declined if is_assignee => {
                self.record(bundle).current = Some(AttemptState::Excused)
            }
            Notice::Served if is_owner => self.succeed(attempt),
            Notice::Failed if is_owner => self.fail(attempt, FailureKind::AcquireFailed),
            // If the row has changed, a broker has started, and may be opening the bundle already.
            Notice::Unload | Notice::Suspend
                if change.expected == row.version && !is_stopped(&row.record) =>
            {
                let order = match notice {
                    Notice::Suspend => StopOrder::Suspend,
                    _ => StopOrder::Unload,
                };
                let standing = self
                    .attempts
                    .stop_orders
                    .entry(bundle.clone())
                    .or_insert(order);
                *standing = order.max(*standing);
            }
            Notice::Resume if change.expected == row.version => {
                self.attempts.stop_orders.remove(bundle);
            }
            Notice::CrashLoop => {
                let seconds = change.expected.get();
                let longest = (seconds > 0).then(|| Duration::from_secs(seconds));
                self.update_broker(broker, position, |record| record.crash_loop = longest);
            }
            Notice::Stalled => self.blame(attempt, FailureKind::PrepareHung),
            _ => {}
        }
    }

    /// Clears the failure streaks of a broker that has begun a new session, since it may now run a
    /// fixed release. Streaks of crashes remain, because every crash is followed by a new session.
    pub(super) fn on_new_session(&mut self, position: Position, author: &Holder) {
        if self.attempts.brokers.contains_key(&author.broker) {
            self.update_broker(&author.broker, position, |record| {
                record
                    .streaks
                    .retain(|_, streak| streak.applies_to(author.session));
            });
        }
    }

    pub(super) fn on_namespace_ended(&mut self, position: Position, namespace: &Namespace) {
        let scope = Scope::of(namespace);
        let mut records = self.attempts.brokers.values();
        if !records.any(|record| record.streaks.contains_key(&scope)) {
            return;
        }
        self.retain_brokers(position, |_, record| {
            record.streaks.remove(&scope);
            *record != BrokerAttempts::default()
        });
    }

    pub(super) fn retain_brokers(
        &mut self,
        position: Position,
        keep: impl FnMut(&BrokerId, &mut BrokerAttempts) -> bool,
    ) {
        if !self.attempts.brokers.is_empty() {
            self.attempts.brokers.retain(keep);
            self.brokers_changed = position;
        }
    }

    /// Copies the crash count from the row of an unassigned bundle into the bundle's retry state.
    #[inline]
    pub(super) fn copy_crash_count(&mut self, bundle: &BundleId, row: &Row) {
        if let Some(crashes) = crash_count(&row.record) {
            let record = self.record(bundle);
            record.crashes = crashes;
            record.failures = record.failures.max(crashes);
        }
    }

    /// Removes a bundle's pending unload or suspend command once it is carried out, or once the
    /// bundle is opened by a broker whose release does not support such commands.
    fn end_stop_order(&mut self, bundle: &BundleId, before: &Row, after: &Row) {
        if self.attempts.stop_orders.is_empty() {
            return;
        }
        let is_opened =
            after.record.state() == State::Owned && after.record.holder() != before.record.holder();
        if is_opened || is_stopped(&after.record) {
            self.attempts.stop_orders.remove(bundle);
        }
    }

    /// Records the outcome of an attempt whose assignment went to another destination before it was
    /// confirmed.
    fn on_reassigned(&mut self, attempt: Attempt<'_>, has_crashed: bool, cause: Cause<'_>) {
        if has_crashed {
            self.fail(attempt, FailureKind::Crashed);
        } else if self.attempts.current(attempt.bundle) == Some(AttemptState::Excused) {
            self.record(attempt.bundle).add_tried(attempt.broker);
        } else if cause.author.broker != attempt.broker {
            self.fail(attempt, FailureKind::AcquireHung);
        } else if SessionToken::at(attempt.began) < cause.author.session {
            // A session passes on what was assigned to its predecessor, without trying it.
            self.record(attempt.bundle)
                .count_failure(attempt.broker, attempt.began);
        } else {
            self.fail(attempt, FailureKind::AcquireFailed);
        }
    }

    /// Updates the retry state when the offer made at position `offered` is withdrawn or replaced.
    fn on_offer_ended(&mut self, ownership: Attempt<'_>, offered: Position, cause: Cause<'_>) {
        let bundle = ownership.bundle;
        let is_withdrawn_by = |broker| cause.author.broker == broker && !cause.makes_offer;
        match cause.old_destination() {
            Some(Destination::Broker(broker)) if is_withdrawn_by(broker) => {
                let attempt = Attempt {
                    broker,
                    began: offered,
                    ..ownership
                };
                self.refuse(attempt);
            }
            // The destination may have died in `prepare`, so the next offer goes to another one.
            Some(Destination::Broker(broker)) if cause.author.broker == ownership.broker => {
                self.record(bundle).add_tried(broker);
            }
            // An answered probe shows that `acquire` has succeeded. A job's task may still fail.
            Some(Destination::Probe | Destination::Opening)
                if is_withdrawn_by(ownership.broker)
                    && self.attempts.current(bundle).is_some()
                    && bundle.namespace().job().is_none() =>
            {
                self.succeed(ownership);
            }
            _ => {}
        }
    }

    /// Updates the retry state when a bundle changes from `Owned` to `Releasing`.
    fn on_releasing(&mut self, ownership: Attempt<'_>, cause: Cause<'_>) {
        let bundle = ownership.bundle;
        let author = cause.author.broker;
        let current = self.attempts.current(bundle);
        let offered_to = cause.old_destination();
        let is_opening =
            current == Some(AttemptState::Opening) || offered_to == Some(Destination::Opening);
        if is_opening && author == ownership.broker {
            self.fail(ownership, FailureKind::AcquireHung);
        } else if current == Some(AttemptState::Unproven) {
            // A planned move of a bundle that has worked so far.
            self.forget(bundle);
        }

        // The destination asks for the release, so its `prepare` has succeeded.
        if offered_to == Some(Destination::Broker(author))
            && self
                .attempts
                .streaks(author, bundle.namespace())
                .any(|streak| streak.kind.is_in_prepare())
        {
            let scopes = Scope::covering(bundle.namespace());
            self.update_broker(author, cause.position, |record| {
                record.streaks.retain(|scope, streak| {
                    !(scopes.contains(scope) && streak.kind.is_in_prepare())
                });
            });
        }
    }

    fn succeed(&mut self, attempt: Attempt<'_>) {
        if self.attempts.is_empty() {
            return;
        }
        let was_slow = self.attempts.current(attempt.bundle) == Some(AttemptState::Opening);
        let crashes = self.attempts.crashes(attempt.bundle);
        // A single crash is no evidence against a bundle, because it is counted for all bundles
        // that the broker was opening at the time.
        if crashes > 1 {
            let earlier = self
                .attempts
                .recovery
                .map_or(0, |recovery| recovery.successes);
            self.attempts.recovery = Some(Recovery {
                successes: earlier.saturating_add(1),
                position: attempt.ended,
                crashes,
            });
        }
        self.forget(attempt.bundle);

        // Streaks in other namespaces can remain for long. Leave `brokers_changed` alone unless
        // this success matters, or readers would compare the streaks again after every success.
        let is_affected = self
            .attempts
            .brokers
            .get(attempt.broker)
            .is_some_and(|record| {
                let mut streaks = self
                    .attempts
                    .streaks(attempt.broker, attempt.bundle.namespace());
                record.is_slow != was_slow || streaks.next().is_some()
            });
        if !is_affected {
            return;
        }
        self.update_broker(attempt.broker, attempt.ended, |record| {
            record.is_slow = was_slow;
            for scope in Scope::covering(attempt.bundle.namespace()) {
                match record.streaks.get_mut(&scope) {
                    // This handover has not tested `prepare`. The window opens, but the next
                    // failure closes it again.
                    Some(streak) if streak.kind.is_in_prepare() => {
                        streak.failures = streak.failures.min(FAILURES_MAX - 1)
                    }
                    _ => _ = record.streaks.remove(&scope),
                }
            }
        });
    }

    /// Counts a failure that leaves the keys unserved, once for each attempt.
    fn fail(&mut self, attempt: Attempt<'_>, kind: FailureKind) {
        let is_probe = self
            .attempts
            .is_probe(attempt.broker, attempt.bundle, attempt.began);
        let record = self.record(attempt.bundle);
        if record.current == Some(AttemptState::Failed) {
            return;
        }
        let was_broken = record.is_broken();
        record.count_failure(attempt.broker, attempt.began);
        // A bundle that fails everywhere would otherwise close the windows of healthy brokers.
        if !record.is_broken() || is_probe && !was_broken {
            self.blame(attempt, kind);
        }
    }

    /// Counts an offer that its destination has withdrawn.
    fn refuse(&mut self, attempt: Attempt<'_>) {
        let record = self.record(attempt.bundle);
        record.refusals = record.refusals.saturating_add(1);
        record.add_tried(attempt.broker);
        if record.tried.len() == 1
            || self
                .attempts
                .is_probe(attempt.broker, attempt.bundle, attempt.began)
        {
            self.blame(attempt, FailureKind::PrepareFailed);
        }
    }

    /// Counts a failed attempt against its broker, in the streak of each scope that includes the
    /// bundle.
    fn blame(&mut self, attempt: Attempt<'_>, kind: FailureKind) {
        self.update_broker(attempt.broker, attempt.ended, |record| {
            for scope in Scope::covering(attempt.bundle.namespace()) {
                let empty = Streak {
                    kind,
                    failures: 0,
                    closings: 0,
                    last: Position::ZERO,
                };
                record
                    .streaks
                    .entry(scope)
                    .or_insert(empty)
                    .extend(attempt, kind);
            }
            if record.streaks.len() > LIST_MAX {
                let namespaces = record
                    .streaks
                    .iter()
                    .filter(|(scope, _)| **scope != Scope::All);
                if let Some((oldest, _)) = namespaces.min_by_key(|(_, streak)| streak.last) {
                    record.streaks.remove(&oldest.clone());
                }
            }
        });
    }

    fn record(&mut self, bundle: &BundleId) -> &mut BundleAttempts {
        self.attempts.bundles.entry(bundle.clone()).or_default()
    }

    fn forget(&mut self, bundle: &BundleId) {
        let bundles = &mut self.attempts.bundles;
        if bundles.remove(bundle).is_some() && bundles.is_empty() {
            self.attempts.recovery = None;
        }
    }

    fn update_broker(
        &mut self,
        broker: &BrokerId,
        position: Position,
        update: impl FnOnce(&mut BrokerAttempts),
    ) {
        let record = self.attempts.brokers.entry(broker.clone()).or_default();
        update(record);
        if *record == BrokerAttempts::default() {
            self.attempts.brokers.remove(broker);
        }
        self.brokers_changed = position;
    }
}

impl<'a> Cause<'a> {
    fn old_destination(&self) -> Option<Destination<'a>> {
        self.old_offer?.destination().map(Destination::from_name)
    }
}

impl BundleAttempts {
    pub(crate) fn count_failure(&mut self, broker: &BrokerId, began: Position) {
        if self.failures == 0 {
            self.began = began;
            // A broker that refused an offer may still be able to open the bundle.
            self.tried.clear();
        }
        self.failures = self.failures.saturating_add(1);
        self.current = Some(AttemptState::Failed);
        self.add_tried(broker);
    }

    fn add_tried(&mut self, broker: &BrokerId) {
        self.tried.retain(|other| other != broker);
        if self.tried.len() >= LIST_MAX {
            self.tried.remove(0);
        }
        self.tried.push(broker.clone());
    }
}

impl Streak {
    fn extend(&mut self, attempt: Attempt<'_>, kind: FailureKind) {
        // Attempts that were in flight together share one death, and one closing of the window.
        let is_new_round = self.last <= attempt.began;
        if kind == FailureKind::Crashed && !is_new_round {
            return;
        }
        let was_closed = self.closes_window();
        self.failures = self.failures.saturating_add(1);
        // A hung `prepare` takes minutes to notice, so one such failure closes the window.
        if kind == FailureKind::PrepareHung {
            self.failures = self.failures.max(FAILURES_MAX);
        }
        if self.closes_window() && (is_new_round || !was_closed) {
            self.closings = self.closings.saturating_add(1);
        }
        // A successful `prepare` must not end a streak that includes failures of `acquire`.
        if self.kind.is_in_prepare() || !kind.is_in_prepare() {
            self.kind = kind;
        }
        self.last = attempt.ended;
    }
}

/// Whether a bundle with this record has to be served.
#[inline]
fn is_wanted(record: &Record) -> bool {
    match record.destination() {
        Some(destination) => Destination::from_name(destination) != Destination::Suspended,
        None => matches!(record, Record::Owned { .. } | Record::Splitting { .. }),
    }
}

/// Whether no broker has the bundle or is going to get it.
pub(crate) fn is_stopped(record: &Record) -> bool {
    record.holder().is_none() && !is_wanted(record)
}

impl StopOrder {
    /// Returns the destination that carries out the order: the reserved name for suspended bundles,
    /// or `None` for an unload.
    pub(crate) fn destination(self) -> Option<BrokerId> {
        match self {
            Self::Unload => None,
            Self::Suspend => Some(Destination::Suspended.name()),
        }
    }
}

#[inline]
fn crash_count(record: &Record<impl Borrow<BrokerId>>) -> Option<u32> {
    match Destination::from_name(record.destination()?.borrow()) {
        Destination::Unassigned { crashes } if crashes > 0 => Some(crashes),
        _ => None,
    }
}
