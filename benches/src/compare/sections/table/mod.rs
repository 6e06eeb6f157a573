//! Lookups of rows by bundle and by key, alone and beside a writer that never pauses.

mod shared;

use crate::compare::{Bound, Case, Goal, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::ids::{BundleId, Position};
use deedbook::state::{Facts, Phase, Row};
use deedbook::table::Table;
use shared::{Owners, row};
use std::collections::HashMap;
use std::hint::black_box;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

pub(super) const SECTION: Section = Section {
    name: "table",
    what: "looking up who owns a bundle",
    cases,
};

/// The writer beside the reader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    None,
    /// At most fifty thousand changes a second, as in a large cluster that hands over many bundles.
    Paced,
    FullSpeed,
}

/// How many changes the writer makes between two pauses.
const BURST: usize = 50;
const PAUSE: Duration = Duration::from_millis(1);

const ALONE: &str = "alone";
const BUSY: &str = "beside a busy writer";
const FULL_SPEED: &str = "beside a writer at full speed";

const BY_BUNDLE: &str = "table, by bundle";
const BY_KEY: &str = "table, by key";
const TWO_THREADS: &str = "table, by bundle, two threads";

fn cases(setting: &Setting) -> Vec<Case> {
    let bundles = Rc::new(corpus::bundles(setting.count(corpus::BUNDLE_COUNT, 100)));
    let mut cases = vec![single_reader_case(setting, &bundles)];
    cases.extend(
        shared::CANDIDATES
            .map(|(name, make)| concurrent_writer_case(setting, &bundles, name, make)),
    );
    cases
}

fn table(bundles: &[BundleId]) -> Table {
    let mut facts = Facts::default();
    for bundle in bundles {
        facts
            .namespaces
            .insert(bundle.namespace().clone(), Phase::Live);
    }
    let rows = bundles.iter().enumerate();
    let rows = rows.map(|(index, bundle)| (bundle.clone(), row(index, 1)));
    Table::from_snapshot(Position::new(2), facts, rows).unwrap()
}

/// A deterministic pseudo-random generator.
struct XorShift(u64);

impl XorShift {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound as u64) as usize
    }
}

fn single_reader_case(setting: &Setting, bundles: &Rc<Vec<BundleId>>) -> Case {
    let count = setting.count(2_000_000, 100);
    let table = Arc::new(table(bundles));
    let std_map: HashMap<BundleId, Row> = (bundles.iter().enumerate())
        .map(|(index, bundle)| (bundle.clone(), row(index, 1)))
        .collect();
    let subject = |name, mut find: Box<dyn FnMut(&BundleId) -> bool>| {
        let bundles = Rc::clone(bundles);
        Subject::new(name, move || {
            let mut rng = XorShift(7);
            let watch = Stopwatch::start();
            let found = (0..count)
                .filter(|_| find(black_box(&bundles[rng.below(bundles.len())])))
                .count();
            assert_eq!(found, count, "every bundle has a row");
            vec![watch.rate("rate", count)]
        })
    };
    let (by_key, by_two) = (Arc::clone(&table), Arc::clone(&table));
    Case {
        name: format!("{} bundles, no writer", bundles.len()),
        subjects: vec![
            subject(
                "std's map",
                Box::new(move |bundle| std_map.contains_key(bundle)),
            ),
            subject(
                BY_BUNDLE,
                Box::new(move |bundle| table.get(bundle).is_some()),
            ),
            subject(
                BY_KEY,
                Box::new(move |bundle| {
                    let key = bundle.range().lower();
                    by_key.at_key(bundle.namespace(), key).is_some()
                }),
            ),
            from_two_threads(by_two, bundles, count),
        ],
        goals: vec![
            Goal {
                figure: "rate",
                of: BY_KEY,
                to: BY_BUNDLE,
                bound: Bound::AtLeast(0.5),
            },
            Goal {
                figure: "rate",
                of: BY_BUNDLE,
                to: "std's map",
                bound: Bound::AtLeast(0.77),
            },
        ],
    }
}

/// Two readers at once, each with this many lookups.
fn from_two_threads(table: Arc<Table>, bundles: &[BundleId], count: usize) -> Subject {
    let bundles = bundles.to_vec();
    Subject::new(TWO_THREADS, move || {
        let (table, bundles) = (&table, &bundles);
        let watch = Stopwatch::start();
        thread::scope(|scope| {
            for seed in [7, 11] {
                scope.spawn(move || {
                    let mut rng = XorShift(seed);
                    for _ in 0..count {
                        let bundle = &bundles[rng.below(bundles.len())];
                        assert!(black_box(table.get(bundle)).is_some());
                    }
                });
            }
        });
        vec![watch.rate("rate", 2 * count)]
    })
}

/// One reader, without and with a writer beside it.
fn concurrent_writer_case(
    setting: &Setting,
    bundles: &[BundleId],
    name: &'static str,
    make: fn(&[BundleId]) -> Arc<dyn Owners>,
) -> Case {
    let duration = Duration::from_millis(setting.count(300, 2) as u64);
    let bundles: Arc<Vec<BundleId>> = Arc::new(bundles.to_vec());
    let owners = make(&bundles);
    let subject = |name, writer| {
        let (owners, bundles) = (Arc::clone(&owners), Arc::clone(&bundles));
        Subject::new(name, move || {
            let (reads, writes) = run(&owners, &bundles, writer, duration);
            vec![
                ("reads", crate::compare::Unit::PerSecond, reads),
                ("writes", crate::compare::Unit::PerSecond, writes),
            ]
        })
    };
    let goal = |subject| Goal {
        figure: "reads",
        of: subject,
        to: ALONE,
        bound: Bound::AtLeast(0.8),
    };
    Case {
        name: name.to_owned(),
        subjects: vec![
            subject(ALONE, Writer::None),
            subject(BUSY, Writer::Paced),
            subject(FULL_SPEED, Writer::FullSpeed),
        ],
        goals: vec![goal(BUSY), goal(FULL_SPEED)],
    }
}

fn run(
    owners: &Arc<dyn Owners>,
    bundles: &Arc<Vec<BundleId>>,
    writer: Writer,
    duration: Duration,
) -> (f64, f64) {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = (writer != Writer::None).then(|| {
            scope.spawn(|| {
                let mut rng = XorShift(11);
                let mut writes = 0_u64;
                while !stop.load(Ordering::Relaxed) {
                    for _ in 0..BURST {
                        let index = rng.below(bundles.len());
                        owners.set(&bundles[index], row(index, writes));
                        writes += 1;
                    }
                    if writer == Writer::Paced {
                        // It wakes up by itself after this time.
                        thread::park_timeout(PAUSE);
                    }
                }
                writes
            })
        });
        let watch = Stopwatch::start();
        let mut rng = XorShift(7);
        let mut reads = 0_u64;
        while watch.elapsed() < duration {
            for _ in 0..64 {
                let bundle = &bundles[rng.below(bundles.len())];
                assert!(black_box(owners.owner(bundle)).is_some());
            }
            reads += 64;
        }
        let seconds = watch.elapsed().as_secs_f64();
        stop.store(true, Ordering::Relaxed);
        let writes = writer.map_or(0, |writer| writer.join().unwrap());
        (reads as f64 / seconds, writes as f64 / seconds)
    })
}
