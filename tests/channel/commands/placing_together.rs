//! Brokers that place the same bundles at the same time.

use crate::setup::*;
use deedbook::channel::CommandError;
use deedbook::clock::ManualClock;
use deedbook::log::{Append, AppendResult, EventLog};
use deedbook::pending::{self, Completer, Pending};
use deedbook::protocol::Config;
use deedbook::{Channel, Cluster, Cuts};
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
    clock: Arc<ManualClock>,
}

impl Race {
    fn new() -> Self {
        let (cluster, clock) = manual_cluster();
        let winner = start(Channel::join(cluster.clone(), name("winner")));
        wait_until_leader(&winner);
        let slow_log = FaultyLog::new(cluster.log().clone(), DelayedAppends::default());
        let slow = Cluster::on(slow_log.clone(), cluster.registry().clone(), clock.clone());
        let loser = start(Channel::join(slow, name("loser")));
        Self {
            winner,
            loser,
            cluster,
            slow_log,
            clock,
        }
    }

    /// Starts a command on the loser, and lets the winner take all free bundles before it arrives.
    fn overtake<T>(&self, command: impl FnOnce(&Channel) -> T) -> T {
        let held = &self.slow_log.faults.0;
        *held.lock() = Some(Vec::new());
        let result = command(&self.loser);
        until(|| {
            held.lock()
                .iter()
                .flatten()
                .any(|(append, _)| !append.entry.changes().is_empty())
        });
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

    /// Writes the held appends. With `keeps_holding`, later ones never arrive.
    fn deliver(&self, keeps_holding: bool) {
        let held = std::mem::replace(
            &mut *self.slow_log.faults.0.lock(),
            keeps_holding.then(Vec::new),
        );
        for (append, completer) in held.unwrap() {
            completer.complete(self.cluster.log().append(append).wait().unwrap());
        }
    }
}

#[test]
fn place_follows_the_broker_that_came_first() {
    let race = Race::new();
    let placed = race.overtake(|loser| loser.place(&whole()));
    race.deliver(false);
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
    race.deliver(false);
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
        race.deliver(false);
        let error = result.wait_result().unwrap_err();
        assert!(matches!(error, CommandError::Conflict { .. }), "{error}");
    }
}

#[test]
fn following_the_winner_does_not_extend_the_timeout() {
    for within in [None, Some(Duration::from_secs(4))] {
        let race = Race::new();
        let placed = race.overtake(|loser| match within {
            Some(timeout) => loser.on(&whole()).within(timeout).place(),
            None => loser.place(&whole()),
        });
        let elapsed = Duration::from_millis(100);
        race.clock.advance(elapsed);
        race.deliver(true);
        // The loser asks the winner whether it serves the bundle, and that question is held.
        until(|| {
            placed.get().is_some() || race.slow_log.faults.0.lock().iter().flatten().count() > 0
        });
        assert_eq!(placed.get(), None);
        race.clock
            .advance(within.unwrap_or(Config::default().command_limit) - elapsed);
        catch_up(&race.loser);
        until(|| placed.get().is_some());
        let error = placed.wait_result().unwrap_err();
        assert!(matches!(error, CommandError::TimedOut { .. }), "{error}");
    }
}
