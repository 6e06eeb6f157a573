//! Brokers that place the same bundles at the same time.

use crate::gated_log::{compact, gated};
use crate::setup::*;
use deedbook::channel::CommandError;
use deedbook::clock::ManualClock;
use deedbook::log::{Append, AppendResult, EventLog};
use deedbook::pending::{self, Completer, Pending};
use deedbook::protocol::Config;
use deedbook::state::{Record, State};
use deedbook::{BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, OwnershipHandler};
use deedbook_test_support::fixtures::faulty_log::{Faults, FaultyLog};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

type HeldAppend = (Append, Completer<AppendResult>);

/// Holds appends back while it has a list to put them in.
#[derive(Debug, Default)]
struct DelayedAppends(Mutex<Option<Vec<HeldAppend>>>);

impl Faults for DelayedAppends {
    fn append(&self, log: &dyn EventLog, append: Append) -> Pending<AppendResult> {
        if let Some(held) = &mut *self.0.lock() {
            let (completer, pending) = pending::channel();
            held.push((append, completer));
            return pending;
        }
        log.append(append)
    }
}

/// Two brokers, of which `loser` reaches the log only when the test lets it.
struct Race {
    winner: Channel,
    loser: Channel,
    cluster: Cluster,
    slow_log: Arc<FaultyLog<DelayedAppends>>,
    /// While the test holds this lock, the loser cannot read the log.
    gate: Arc<Mutex<()>>,
    clock: Arc<ManualClock>,
}

impl Race {
    fn new() -> Self {
        let (cluster, clock) = manual_cluster();
        let winner = start(Channel::join(cluster.clone(), name("winner")));
        wait_until_leader(&winner);
        let slow_log = FaultyLog::new(cluster.log().clone(), DelayedAppends::default());
        let slow = Cluster::on(slow_log.clone(), cluster.registry().clone(), clock.clone());
        let gate = Arc::default();
        let slow = gated(&slow, clock.clone(), &gate);
        let loser = start(Channel::join(slow, name("loser")));
        Self {
            winner,
            loser,
            cluster,
            slow_log,
            gate,
            clock,
        }
    }

    /// Starts a command on the loser, and lets the winner take all free bundles before it arrives.
    fn overtake<T>(&self, command: impl FnOnce(&Channel) -> T) -> T {
        *self.slow_log.faults.0.lock() = Some(Vec::new());
        let result = command(&self.loser);
        until(|| self.holds_a_change());
        let all = self
            .winner
            .read(|table| Vec::from_iter(table.rows().map(|(bundle, _)| bundle.clone())));
        self.winner
            .on_all(all)
            .assign(name("winner"))
            .wait()
            .unwrap();
        result
    }

    /// Returns whether the loser has tried to append a change that has not been delivered.
    fn holds_a_change(&self) -> bool {
        let held = self.slow_log.faults.0.lock();
        let mut entries = held.iter().flatten().map(|(append, _)| &append.entry);
        entries.any(|entry| !entry.changes().is_empty())
    }

    /// Writes the held appends, and lets later ones pass.
    fn deliver(&self) {
        let held = self.slow_log.faults.0.lock().take();
        self.write(held);
    }

    /// Writes the held appends, but holds later ones.
    fn deliver_and_keep_holding(&self) {
        let held = self.slow_log.faults.0.lock().replace(Vec::new());
        self.write(held);
    }

    fn write(&self, held: Option<Vec<HeldAppend>>) {
        for (append, completer) in held.unwrap() {
            completer.complete(self.cluster.log().append(append).wait().unwrap());
        }
    }
}

/// Waits until the protocol version has probes, and the member list of `broker` is current.
fn settle(broker: &Channel) {
    until(|| broker.status().rules_version > 1);
    // The broker's own entry follows all membership records in the log, and the refusal of an
    // unknown broker waits for a new list.
    let namespace = "acme/later".parse().unwrap();
    let created = broker.create_namespace(&namespace, None);
    created.wait_result().unwrap();
    let refused = broker.on(&whole()).assign(name("absent"));
    refused.wait_result().unwrap_err();
}

#[test]
fn place_follows_the_broker_that_came_first() {
    let race = Race::new();
    let placed = race.overtake(|loser| loser.place(&whole()));
    race.deliver();
    let fence = placed.wait_result().unwrap().fence;
    assert_eq!(fence, Some(here(&race.winner, 0).fence()));
}

#[test]
fn place_namespace_follows_the_broker_that_came_first() {
    let race = Race::new();
    let namespace = "cache/slots".parse().unwrap();
    for broker in [&race.winner, &race.loser] {
        broker
            .ensure_namespace(&namespace, Cuts::bundles(32))
            .wait_result()
            .unwrap();
    }
    let placed = race.overtake(|loser| loser.place_namespace(&namespace));
    race.deliver();
    let results = placed.wait().unwrap();
    assert_eq!(results.len(), 32);
    for (bundle, result) in results {
        assert_eq!(
            result.unwrap().fence,
            Some(race.winner.row(&bundle).unwrap().fence)
        );
    }
}

#[test]
fn expected_version_or_named_destination_still_conflicts() {
    for expects_version in [true, false] {
        let race = Race::new();
        let result = race.overtake(|loser| {
            let command = loser.on(&whole());
            match expects_version {
                true => command
                    .expecting(loser.row(&whole()).unwrap().version)
                    .place(),
                false => command.assign(name("loser")),
            }
        });
        race.deliver();
        let error = result.wait_result().unwrap_err();
        assert!(matches!(error, CommandError::Conflict { .. }), "{error}");
    }
}

/// A probe would change the bundle's version, and the winner's next command could conflict with it.
#[test]
fn following_the_winner_does_not_change_the_bundle() {
    let race = Race::new();
    // With an outdated member list, the loser would probe.
    settle(&race.loser);
    let placed = race.overtake(|loser| loser.place(&whole()));
    let won = race.winner.row(&whole());
    race.deliver();
    placed.wait_result().unwrap();
    assert_eq!(race.loser.row(&whole()), won);
}

/// The broker cannot know whether the log accepted its entry, so it writes no second one.
#[test]
fn place_whose_entry_a_snapshot_skips_is_superseded() {
    let race = Race::new();
    let closed = race.gate.lock();
    let placed = race.overtake(|loser| loser.place(&whole()));
    let row = race.winner.row(&whole());
    race.deliver();
    compact(&race.cluster, &race.winner);
    assert!(placed.get().is_none());
    drop(closed);
    assert_eq!(placed.wait_result(), Err(CommandError::Superseded { row }));
}

#[test]
fn place_whose_entry_a_snapshot_skips_does_not_undo_an_unload() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let leader = start(Channel::join(cluster.clone(), name("leader")));
    wait_until_leader(&leader);
    let lagging = gated(&cluster, clock, &gate);
    let lagging = start(Channel::guest(lagging, name("lagging")));

    let closed = gate.lock();
    let placed = lagging.place(&whole());
    until(|| !leader.owned().is_empty());
    leader.unload(&whole()).wait_result().unwrap();
    compact(&cluster, &leader);
    drop(closed);
    let error = placed.wait_result().unwrap_err();
    assert!(matches!(error, CommandError::Superseded { .. }), "{error}");
    assert_eq!(leader.row(&whole()).unwrap().record, Record::Free);
}

/// Leaves each `release` unfinished until the test completes it.
#[derive(Clone, Default)]
struct HeldRelease(Arc<Mutex<Option<Completion>>>);

impl OwnershipHandler for HeldRelease {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        *self.0.lock() = Some(done);
    }
}

#[test]
fn place_whose_entry_a_snapshot_skips_does_not_undo_a_running_unload() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let held = HeldRelease::default();
    let leader = start(Channel::join(cluster.clone(), name("leader")).handler(held.clone()));
    wait_until_leader(&leader);
    let lagging = gated(&cluster, clock, &gate);
    let lagging = start(Channel::guest(lagging, name("lagging")));

    let closed = gate.lock();
    let placed = lagging.place(&whole());
    until(|| !leader.owned().is_empty());
    let unloaded = leader.unload(&whole());
    until(|| held.0.lock().is_some());
    compact(&cluster, &leader);
    drop(closed);
    until(|| lagging.row(&whole()).unwrap().record.state() == State::Releasing);
    let release = held.0.lock().take();
    release.unwrap().done();
    unloaded.wait_result().unwrap();
    let error = placed.wait_result().unwrap_err();
    assert!(matches!(error, CommandError::Superseded { .. }), "{error}");
    assert_eq!(leader.row(&whole()).unwrap().record, Record::Free);
}

#[test]
fn place_does_not_succeed_with_a_winner_whose_session_has_ended() {
    let ((cluster, clock), gate) = (manual_cluster(), Arc::default());
    let slow_log = FaultyLog::new(cluster.log().clone(), DelayedAppends::default());
    let slow = Cluster::on(slow_log.clone(), cluster.registry().clone(), clock.clone());
    let winner = start(Channel::join(slow, name("winner")));
    wait_until_leader(&winner);
    let lagging = gated(&cluster, clock.clone(), &gate);
    let lagging = start(Channel::guest(lagging, name("lagging")));
    // A list that arrives after the winner's session has ended would refuse the `place` at once.
    settle(&lagging);

    let closed = gate.lock();
    winner.place(&whole()).wait_result().unwrap();
    let row = winner.row(&whole()).unwrap();
    // The winner writes nothing more, and no other broker can take the bundle over.
    *slow_log.faults.0.lock() = Some(Vec::new());
    drop(winner);
    let session = row.record.holder().unwrap().session;
    let _ = cluster.registry().close_session(session);
    let placed = lagging.on(&whole()).within(Duration::from_secs(1)).place();
    catch_up(&lagging);
    drop(closed);
    until(|| lagging.status().next > row.version);
    advance_until(&clock, &[&lagging], || placed.get().is_some());
    let error = placed.wait_result().unwrap_err();
    assert!(matches!(error, CommandError::TimedOut { .. }), "{error}");
}

#[test]
fn following_the_winner_does_not_extend_the_timeout() {
    for within in [None, Some(Duration::from_secs(4))] {
        let race = Race::new();
        let placed = race.overtake(|loser| match within {
            Some(timeout) => loser.on(&whole()).within(timeout).place(),
            None => loser.place(&whole()),
        });
        // The bundle is free again, so the loser makes a second attempt, which never arrives.
        race.winner.unload(&whole()).wait_result().unwrap();
        let elapsed = Duration::from_millis(100);
        race.clock.advance(elapsed);
        race.deliver_and_keep_holding();
        until(|| placed.get().is_some() || race.holds_a_change());
        assert_eq!(placed.get(), None);
        race.clock
            .advance(within.unwrap_or(Config::default().command_limit) - elapsed);
        catch_up(&race.loser);
        until(|| placed.get().is_some());
        let error = placed.wait_result().unwrap_err();
        assert!(matches!(error, CommandError::TimedOut { .. }), "{error}");
    }
}
