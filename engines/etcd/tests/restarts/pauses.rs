//! Measures for how long topics are not served. Each test prints rows of a table.

use crate::process::Program::{self, Axum, Current, Released};
use crate::process::Settings;
use crate::topics::{TOPICS, Topics};
use deedbook_test_support::cluster::BROKERS;
use deedbook_test_support::{TIMEOUT, required_env, sleep, until_within};
use std::time::Duration;

/// How often a broker is killed for one row.
const KILLS: u32 = 3;

/// For each event and topic, the longest time between two answers.
#[derive(Default)]
struct Pauses {
    affected: Vec<Duration>,
    /// The pauses of the topics that did not move, which show the noise of the machine.
    others: Vec<Duration>,
}

impl Pauses {
    fn begin(topics: &Topics) {
        topics.wait_served();
        for counter in &topics.service.counters {
            counter.take_longest_pause();
        }
    }

    fn end(&mut self, topics: &Topics, affected: &[usize]) {
        topics.wait_served();
        for (topic, counter) in topics.service.counters.iter().enumerate() {
            let pauses = if affected.contains(&topic) {
                &mut self.affected
            } else {
                &mut self.others
            };
            pauses.push(counter.take_longest_pause());
        }
    }

    /// Measures an event that affects the topics of one broker.
    fn measure_broker_event(
        &mut self,
        topics: &mut Topics,
        index: usize,
        event: impl FnOnce(&mut Topics),
    ) {
        Self::begin(topics);
        let affected = topics.service.counters_of(index);
        event(topics);
        self.end(topics, &affected);
    }

    fn print(self, program: Program, event: &str) {
        let [affected, others] = [self.affected, self.others].map(|mut pauses| {
            pauses.sort_unstable();
            let count = pauses.len();
            let [median, greatest] = [count / 2, count - 1].map(|at| pauses[at].as_millis());
            format!("median {median} ms, greatest {greatest} ms of {count}")
        });
        println!("\n{program:?} | {event} | {affected} | other topics: {others}");
    }
}

/// Transfers each topic twice, one at a time.
fn transfer_all(topics: &Topics) -> Pauses {
    let mut pauses = Pauses::default();
    topics.operate(|operator| {
        for round in 1..=2 {
            for topic in 0..TOPICS {
                Pauses::begin(topics);
                topics.transfer(operator, topic, (topic + round) % BROKERS);
                pauses.end(topics, &[topic]);
            }
        }
    });
    pauses
}

fn transfer(program: Program) {
    let topics = Topics::start(Settings::for_program(program));
    let pauses = transfer_all(&topics);
    topics.check();
    pauses.print(program, "planned transfer");
}

fn rolling_restart(program: Program) {
    let balances = program == Current;
    let mut topics = Topics::start(Settings {
        balances,
        ..Settings::for_program(program)
    });
    let mut restarts = Pauses::default();
    let mut shares_after = Vec::new();
    for _ in 0..2 {
        for index in 0..BROKERS {
            restarts.measure_broker_event(&mut topics, index, |topics| {
                if program != Axum {
                    topics.drain(index);
                }
                assert!(topics.service.end(index, "TERM").success());
            });
            topics.start_broker(index);
        }
        if balances {
            shares_after.push(until_within("all have their share", 2 * TIMEOUT, || {
                (0..BROKERS)
                    .all(|index| topics.service.counters_of(index).len() == TOPICS / BROKERS)
            }));
        } else {
            topics.spread();
        }
    }
    topics.check();
    restarts.print(program, "rolling restart");
    if balances {
        println!("{program:?} | all have their share again after | {shares_after:.1?}");
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Follower,
    Leader,
    /// A follower that is started again at once, with `predecessor_is_gone` where that exists.
    Restarted,
}

/// Kills a broker repeatedly, with a session TTL of `seconds`, and measures the pauses. Only the
/// first kill can end a session early, because it suspends fast failover for the others.
fn kill(program: Program, seconds: u64, victim: Victim) {
    let session = Duration::from_secs(seconds);
    let mut topics = Topics::start(Settings {
        session,
        predecessor_is_gone: victim == Victim::Restarted,
        ..Settings::for_program(program)
    });
    let mut pauses = Pauses::default();
    for round in 0..KILLS {
        topics.spread();
        // Kills fall on different moments between two renewals, a third of a session apart.
        sleep(session / 3 * round / KILLS);
        let index = (topics.service.leader() + usize::from(victim != Victim::Leader)) % BROKERS;
        pauses.measure_broker_event(&mut topics, index, |topics| {
            topics.service.end(index, "KILL");
            if victim != Victim::Restarted {
                topics.wait_served();
            }
            topics.start_broker(index);
        });
    }
    topics.check();
    pauses.print(
        program,
        &format!("kill -9, {victim:?}, sessions of {seconds} s"),
    );
}

/// Upgrades one broker after the other. `leader` leads while the last old broker is a member.
fn upgrade(leader: Program) {
    let old_version = required_env("RELEASED_PROTOCOL");
    let old_version: u32 = old_version.parse().unwrap();
    let mut topics = Topics::start(Settings::for_program(Released));
    let mut pauses = Pauses::default();
    let first = (topics.service.leader() + 1) % BROKERS;
    for index in (first..first + BROKERS).map(|index| index % BROKERS) {
        topics.settings.program = Current;
        pauses.measure_broker_event(&mut topics, index, |topics| {
            topics.drain(index);
            assert_eq!(
                topics.protocol_version(),
                old_version,
                "an old broker is a member"
            );
            assert!(topics.service.end(index, "TERM").success());
        });
        topics.start_broker(index);
        if index == first && leader == Current {
            // The old brokers restart, one at a time, until the new one is elected.
            topics.settings.program = Released;
            until_within("the new broker leads", 2 * TIMEOUT, || {
                let leader = topics.service.leader();
                if leader != first {
                    assert!(topics.service.end(leader, "TERM").success());
                    topics.start_broker(leader);
                }
                leader == first
            });
        }
        topics.spread();
    }
    until_within("the rules are raised", 2 * TIMEOUT, || {
        topics.protocol_version() == 2
    });
    let afterwards = transfer_all(&topics);
    topics.check();
    pauses.print(leader, "leads a rolling upgrade");
    afterwards.print(Current, "planned transfer after the upgrade");
}

/// Measures a crash in a mixed cluster. A new broker ends the session of a killed one, and the old
/// leader reassigns its bundles.
fn crash_during_upgrade() {
    let mut topics = Topics::start(Settings::for_program(Released));
    let leader = topics.service.leader();
    let [neighbour, victim] = [1, 2].map(|step| (leader + step) % BROKERS);
    // These sessions outlast the test, so only the witness can end one.
    topics.settings = Settings {
        session: Duration::from_secs(3600),
        ..Settings::for_program(Current)
    };
    for index in [neighbour, victim] {
        assert!(topics.service.end(index, "TERM").success());
        topics.start_broker(index);
    }
    topics.spread();
    let mut pauses = Pauses::default();
    pauses.measure_broker_event(&mut topics, victim, |topics| {
        topics.service.end(victim, "KILL");
    });
    assert_eq!(topics.service.leader(), leader);
    topics.check();
    pauses.print(Released, "leads while a new broker is killed");
}

/// An ignored test for each measurement.
macro_rules! measurements {
    ($($name:ident: $run:expr;)*) => {$(
        #[test]
        #[ignore = "a measurement, which scripts/upgrade runs"]
        fn $name() {
            $run;
        }
    )*};
}

measurements! {
    current_transfer: transfer(Current);
    current_rolling_restart: rolling_restart(Current);
    current_kill_follower: kill(Current, 10, Victim::Follower);
    current_kill_leader: kill(Current, 10, Victim::Leader);
    current_short_session_follower: kill(Current, 3, Victim::Follower);
    current_short_session_leader: kill(Current, 3, Victim::Leader);
    current_kill_and_restart: kill(Current, 10, Victim::Restarted);
    released_transfer: transfer(Released);
    released_rolling_restart: rolling_restart(Released);
    released_kill_follower: kill(Released, 10, Victim::Follower);
    released_kill_leader: kill(Released, 10, Victim::Leader);
    released_short_session_follower: kill(Released, 3, Victim::Follower);
    released_short_session_leader: kill(Released, 3, Victim::Leader);
    released_kill_and_restart: kill(Released, 10, Victim::Restarted);
    axum_transfer: transfer(Axum);
    axum_rolling_restart: rolling_restart(Axum);
    axum_kill_follower: kill(Axum, 10, Victim::Follower);
    rolling_upgrade_under_an_old_leader: upgrade(Released);
    rolling_upgrade_under_a_new_leader: upgrade(Current);
    rolling_upgrade_with_a_crash: crash_during_upgrade();
}
