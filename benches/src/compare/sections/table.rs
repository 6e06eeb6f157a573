//! Lookups of rows by bundle, by key and by owner.

use crate::compare::corpus::{self, XorShift};
use crate::compare::{Bound, Case, Goal, Section, Setting, Stopwatch, Subject};
use deedbook::ids::{BrokerId, BundleId, Fence, Holder, Position, SessionToken};
use deedbook::state::{Facts, Phase, Record, Row};
use deedbook::table::Table;
use std::collections::HashMap;
use std::hint::black_box;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;

pub(super) const SECTION: Section = Section {
    name: "table",
    what: "looking up who owns a bundle",
    cases,
};

const BY_BUNDLE: &str = "table, by bundle";
const BY_KEY: &str = "table, by key";
const TWO_THREADS: &str = "table, by bundle, two threads";

fn cases(setting: &Setting) -> Vec<Case> {
    let bundles = Rc::new(corpus::bundles(setting.count(corpus::BUNDLE_COUNT, 100)));
    vec![lookups(setting, &bundles), by_owner(&bundles)]
}

fn owned_row(broker: BrokerId) -> Row {
    let owner = Holder::new(broker, SessionToken::new(1));
    Row {
        record: Record::Owned { owner },
        version: Position::new(1),
        fence: Fence::new(1),
    }
}

fn table(bundles: &[BundleId], owner: impl Fn(usize) -> BrokerId) -> Table {
    let mut facts = Facts::default();
    for bundle in bundles {
        facts
            .namespaces
            .insert(bundle.namespace().clone(), Phase::Live);
    }
    let rows = bundles.iter().enumerate();
    let rows = rows.map(|(index, bundle)| (bundle.clone(), owned_row(owner(index))));
    Table::from_snapshot(Position::new(2), facts, rows).unwrap()
}

fn lookups(setting: &Setting, bundles: &Rc<Vec<BundleId>>) -> Case {
    let count = setting.count(2_000_000, 100);
    let table = Arc::new(table(bundles, corpus::broker));
    let std_map: HashMap<BundleId, Row> = (bundles.iter().enumerate())
        .map(|(index, bundle)| (bundle.clone(), owned_row(corpus::broker(index))))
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
    let by_key = Arc::clone(&table);
    let by_two = Arc::clone(&table);
    Case {
        name: format!("{} bundles", bundles.len()),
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
        let table = &table;
        let bundles = &bundles;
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

/// Creates the case that lists the bundles of each broker. Its time should depend on the number of
/// bundles, and not on how many brokers share them.
fn by_owner(bundles: &[BundleId]) -> Case {
    const FEW: &str = "100 bundles per broker";
    const MANY: &str = "10 bundles per broker";
    let subject = |name, per_broker: usize| {
        let list = list_by_owner(bundles, bundles.len() / per_broker);
        Subject::new(name, move || {
            let watch = Stopwatch::start();
            list();
            vec![watch.time("time")]
        })
    };
    Case {
        name: format!("owned_by for each broker ({} bundles)", bundles.len()),
        subjects: vec![subject(FEW, 100), subject(MANY, 10)],
        goals: vec![Goal {
            figure: "time",
            of: MANY,
            to: FEW,
            bound: Bound::AtMost(2.0),
        }],
    }
}

/// Divides the bundles among brokers, and returns a function that lists those of each broker.
pub(crate) fn list_by_owner(bundles: &[BundleId], brokers: usize) -> impl Fn() + use<> {
    let name = |index| BrokerId::new(format!("broker-{index}")).unwrap();
    let brokers = Vec::from_iter((0..brokers).map(name));
    let table = table(bundles, |index| brokers[index % brokers.len()].clone());
    // This also builds the indexes.
    assert_eq!(table.holders().count(), brokers.len());
    move || {
        let owned = brokers.iter().flat_map(|broker| table.owned_by(broker));
        assert_eq!(owned.count(), table.row_count());
    }
}
