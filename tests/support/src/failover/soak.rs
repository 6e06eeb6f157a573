//! Many kills and pauses of the owner, while it writes.

use super::fixture::Fixture;
use super::ledger::Ledger;
use crate::cluster::{Engine, Journal};
use crate::postgres::Postgres;
use crate::sleep;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FAULTS: usize = 200;
const TTL: Duration = Duration::from_secs(3);
const NAMES: [&str; 3] = ["a", "b", "c"];

/// A pause that is long enough for each neighbour to test the witness several times.
const SHORT_PAUSE: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// The broker is killed, and restarts after its bundles are served again.
    Kill,
    /// The broker is killed and restarts at once, which races with its neighbours.
    KillAndRestart,
    /// The broker is killed and restarts at once, while the previous kill still keeps fast failover
    /// switched off.
    KillUnderBrake,
    ShortPause,
    PauseBeyondLease,
}

/// The sequence of faults, which repeats. Its length and the number of brokers are coprime, so each
/// broker gets each fault.
const CYCLE: [Fault; 10] = [
    Fault::Kill,
    Fault::ShortPause,
    Fault::KillAndRestart,
    Fault::ShortPause,
    Fault::Kill,
    Fault::KillUnderBrake,
    Fault::ShortPause,
    Fault::KillAndRestart,
    Fault::PauseBeyondLease,
    Fault::Kill,
];

pub fn run<E: Engine>() {
    let storage = Postgres::start();
    let ledger = Ledger::create(&storage);
    let mut fixture = Fixture::<E>::default();
    fixture.cluster.session_ttl = TTL;
    let start = |name| fixture.start_with(name, "host", &ledger.environment());
    let mut brokers = NAMES.map(start);
    let mut counts = BTreeMap::<Fault, usize>::new();
    let mut leader_faults = 0;

    for (round, fault) in CYCLE.into_iter().cycle().take(FAULTS).enumerate() {
        let name = NAMES[round % NAMES.len()];
        let broker = &mut brokers[round % NAMES.len()];
        // At this rate of faults the brake would always be on, and no witness would be tested.
        if fault != Fault::KillUnderBrake {
            fixture.release_brake();
        }
        let owned = fixture.give_bundles_to(broker);
        ledger.await_writes();
        *counts.entry(fault).or_default() += 1;
        let leader = fixture.cluster.members().leader_holder();
        leader_faults += usize::from(leader.is_some_and(|(_, it)| it.broker.as_str() == name));

        match fault {
            Fault::Kill => {
                fixture.kill(broker);
                fixture.await_takeover(&owned);
                *broker = start(name);
            }
            Fault::KillAndRestart | Fault::KillUnderBrake => {
                fixture.kill(broker);
                *broker = start(name);
                fixture.await_takeover(&owned);
            }
            Fault::ShortPause => {
                broker.process.signal("STOP");
                sleep(SHORT_PAUSE);
                broker.process.signal("CONT");
            }
            Fault::PauseBeyondLease => {
                broker.process.signal("STOP");
                fixture.await_takeover(&owned);
                ledger.await_writes();
                broker.process.signal("CONT");
            }
        }
        ledger.await_writes();
        // A shell that exits may send SIGHUP to a paused process.
        let exit = broker.process.try_wait().unwrap();
        assert_eq!(
            exit, None,
            "{name} has exited without a kill from this test"
        );
    }

    let writes = ledger.check();
    let ended_early = check_early_ends(&fixture.cluster.journal);
    println!("{counts:?}; {leader_faults} of them hit the leader");
    println!("{writes} acknowledged writes; {ended_early} sessions ended early, all after a kill");
    assert!(ended_early > 0);
}

/// Checks that each call of `Registry::expire` came after the kill of that session's process.
/// Returns the number of these sessions.
fn check_early_ends(journal: &Journal) -> usize {
    let lines = journal.lines();
    let mut sessions_by_process = BTreeMap::<&str, Vec<&str>>::new();
    let mut killed = BTreeSet::new();
    let mut expired = BTreeSet::new();
    for line in &lines {
        match Vec::from_iter(line.split(' '))[..] {
            ["register", process, session] => {
                sessions_by_process
                    .entry(process)
                    .or_default()
                    .push(session);
            }
            ["kill", process] => killed.extend(sessions_by_process.remove(process).unwrap()),
            ["expire", session] => {
                assert!(killed.contains(session), "live session {session} was ended");
                expired.insert(session);
            }
            _ => {}
        }
    }
    expired.len()
}
