//! Eight threads send random commands, by seed, to brokers on real threads: assign, look up, move,
//! unload, split, close. Every command completes, and some of each kind succeed. In the end the key
//! space is whole, all brokers agree, and none claims a bundle that it does not own.
//!
//! `STRESS_SEED=n cargo test --test channel stress` repeats a seed's steps, but not the thread
//! schedule.

use deedbook::channel::{Channel, Cluster};
use deedbook::ids::{BrokerId, BundleId, Cuts, KeyRange, Namespace};
use deedbook::protocol::Mine;
use deedbook::state::{Record, State};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

const THREADS: u64 = 8;
const STEPS: usize = 150;
const BUNDLES_MAX: usize = 64;
/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(60);

fn below(rng: &mut ChaCha8Rng, bound: usize) -> usize {
    usize::try_from(rng.next_u64() % bound as u64).unwrap()
}

fn namespace() -> Namespace {
    Namespace::new("acme/orders").unwrap()
}

fn bundles(channel: &Channel) -> Vec<BundleId> {
    channel.read(|table| {
        let rows = table
            .rows()
            .filter(|(_, row)| row.record.state() != State::Deleted);
        rows.map(|(bundle, _)| bundle.clone()).collect()
    })
}

/// Sends one command, which must complete. Returns its kind if it succeeded.
fn step(rng: &mut ChaCha8Rng, channels: &[Channel], names: &[BrokerId]) -> Option<&'static str> {
    let channel = &channels[below(rng, channels.len())];
    let all = bundles(channel);
    let bundle = &all[below(rng, all.len())];
    let name = names[below(rng, names.len())].clone();
    let command = channel.on(bundle).within(Duration::from_secs(10));
    let (kind, pending) = match below(rng, 10) {
        0..=2 => {
            let key = u32::try_from(rng.next_u64() >> 32).unwrap();
            let found = channel.locate_key(&namespace(), key, Duration::from_secs(10));
            let result = found.wait_for(LIMIT).expect("a lookup ends");
            return matches!(result, Ok(Ok(_))).then_some("lookup");
        }
        3 | 4 => ("assign", command.assign(name)),
        5 => ("place", command.place()),
        6 | 7 => ("transfer", command.transfer(name)),
        8 => ("unload", command.unload()),
        _ if all.len() < BUNDLES_MAX => ("split", command.split(Cuts::even(bundle.range(), 2)?)),
        _ => return None,
    };
    let result = pending.wait_for(LIMIT).expect("a command ends");
    matches!(result, Ok(Ok(_))).then_some(kind)
}

#[test]
fn concurrent_commands_keep_the_table_consistent() {
    let seed = std::env::var("STRESS_SEED").ok();
    let seed = seed.and_then(|seed| seed.parse().ok()).unwrap_or(1);
    println!("STRESS_SEED={seed} cargo test --test channel stress");
    let cluster = Cluster::memory();
    let names = ["a", "b", "c", "d"].map(|name| BrokerId::new(name).unwrap());
    let channels = names.clone().map(|name| {
        let channel = Channel::join(cluster.clone(), name).start().unwrap();
        assert!(channel.wait_ready(LIMIT));
        channel
    });
    let created = channels[0].create_namespace(&namespace(), Cuts::even(KeyRange::FULL, 8));
    created.wait().unwrap().unwrap();
    for channel in &channels {
        let there = channel.wait_until(&BundleId::new(namespace(), first_of(8)), |row| {
            row.is_some()
        });
        assert!(there.wait_for(LIMIT).is_some());
    }
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        for number in 0..THREADS {
            let channels = &channels;
            let names = &names;
            let sender = &sender;
            scope.spawn(move || {
                let mut rng = ChaCha8Rng::seed_from_u64(seed * THREADS + number);
                for at in 0..STEPS {
                    sender.send(step(&mut rng, channels, names)).unwrap();
                    // One broker leaves while the others work.
                    if number == 0 && at == STEPS / 2 {
                        assert!(channels[3].close(LIMIT).wait_for(LIMIT * 2).is_some());
                    }
                }
            });
        }
    });
    let succeeded: Vec<_> = results.try_iter().flatten().collect();
    for kind in ["lookup", "assign", "place", "transfer", "unload", "split"] {
        assert!(succeeded.contains(&kind), "every {kind} was refused");
    }
    // Changes in flight end, whichever broker reads that first.
    catch_up(&channels[..3]);
    for bundle in bundles(&channels[0]) {
        let is_stable = |row: Option<&deedbook::state::Row>| {
            row.is_none_or(|row| {
                matches!(
                    row.record.state(),
                    State::Owned | State::Free | State::Deleted
                )
            })
        };
        for channel in &channels[..3] {
            assert!(
                channel
                    .wait_until(&bundle, is_stable)
                    .wait_for(LIMIT)
                    .is_some(),
                "{bundle}"
            );
        }
    }
    catch_up(&channels[..3]);
    check(&channels[..3]);
}

/// Waits until each broker has read as far as the one that is furthest.
fn catch_up(channels: &[Channel]) {
    let read = channels.iter().map(|channel| channel.status().next);
    let newest = read.max().unwrap().previous();
    for channel in channels {
        assert!(channel.refresh(newest).wait_for(LIMIT).is_some());
    }
}

fn first_of(parts: u32) -> KeyRange {
    let cuts = Cuts::even(KeyRange::FULL, parts).unwrap();
    cuts.parts(KeyRange::FULL).next().unwrap()
}

fn check(channels: &[Channel]) {
    let rows = channels[0].snapshot();
    let mut ranges: Vec<KeyRange> = bundles(&channels[0]).iter().map(BundleId::range).collect();
    ranges.sort_by_key(|range| range.lower());
    let width: u64 = ranges.iter().map(|range| range.width()).sum();
    assert_eq!(width, KeyRange::FULL.width(), "no gap: {ranges:?}");
    for pair in ranges.windows(2) {
        assert!(!pair[0].overlaps(pair[1]), "{pair:?}");
    }
    for channel in &channels[1..] {
        for (bundle, row) in rows.rows() {
            assert_eq!(
                channel.row(bundle).as_ref(),
                Some(row),
                "all agree on {bundle}"
            );
        }
    }
    for (bundle, row) in rows.rows() {
        for channel in channels {
            let me = channel.status().broker;
            let owns = matches!(&row.record, Record::Owned { owner } if owner.broker == me);
            if let Mine::Yes { fence } = channel.is_mine(bundle) {
                assert!(owns, "{me} says that {bundle} is its own: {row:?}");
                assert_eq!(fence, row.fence, "{bundle}");
            }
        }
    }
}
