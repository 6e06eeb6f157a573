//! The same work at 1, 10 and 100 times the size. If nothing grows faster than the work, the rate
//! stays.

use crate::compare::{Bound, Case, Figure, Goal, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::protocol::Config;
use deedbook::{Channel, Cluster, Cuts, KeyRange, Namespace};
use std::time::Duration;

pub(super) const SECTION: Section = Section {
    name: "growth",
    what: "one broker, the same work at 1, 10 and 100 times the size",
    cases,
};

/// Much longer than anything here takes.
const LIMIT: Duration = Duration::from_secs(300);

const SIZES: [(&str, usize); 3] = [("1 time", 1), ("10 times", 10), ("100 times", 100)];

/// Sets the scene for a size, starts the watch, and does the work.
type Work = fn(&Channel, usize) -> Stopwatch;

fn cases(setting: &Setting) -> Vec<Case> {
    let all: [(&str, usize, Work); 5] = [
        ("namespaces are created on demand", 300, locate),
        ("namespaces are deleted", 300, delete),
        ("bundles of one namespace are placed", 600, place),
        ("bundles go with their namespace", 600, delete_large),
        ("subscribers fall behind 2000 bundles", 10, lag),
    ];
    let case = |(name, size, work): (&str, usize, Work)| {
        let size = setting.count(size, 1);
        let subject = |(name, times)| Subject::new(name, move || measure(size * times, work));
        let goal = |of| Goal {
            figure: "rate",
            of,
            to: "1 time",
            bound: Bound::AtLeast(0.5),
        };
        Case {
            name: format!("{size} {name}"),
            subjects: SIZES.map(subject).into(),
            goals: ["10 times", "100 times"].map(goal).into(),
        }
    };
    all.map(case).into()
}

fn measure(size: usize, work: Work) -> Vec<Figure> {
    let mut config = Config::default();
    config.bundles_on_demand = Some(4);
    let broker = Channel::join(Cluster::memory(), corpus::broker(0)).config(config);
    let broker = broker.start().unwrap();
    assert!(broker.wait_ready(LIMIT));
    let watch = work(&broker, size);
    vec![watch.time("time"), watch.rate("rate", size)]
}

fn name(number: usize) -> Namespace {
    Namespace::new(format!("tenant/space-{number}")).unwrap()
}

fn create(broker: &Channel, number: usize, bundles: usize) {
    let cuts = Cuts::even(KeyRange::FULL, u32::try_from(bundles).unwrap());
    broker
        .create_namespace(&name(number), cuts)
        .wait_result()
        .unwrap();
}

fn locate(broker: &Channel, count: usize) -> Stopwatch {
    let watch = Stopwatch::start();
    let asked: Vec<_> = (0..count)
        .map(|number| broker.locate_key(&name(number), 0, LIMIT))
        .collect();
    for answer in asked {
        assert!(answer.wait_result().unwrap().broker.is_some());
    }
    watch
}

fn delete(broker: &Channel, count: usize) -> Stopwatch {
    (0..count).for_each(|number| create(broker, number, 4));
    let watch = Stopwatch::start();
    let asked: Vec<_> = (0..count)
        .map(|number| broker.delete_namespace(&name(number)))
        .collect();
    for answer in asked {
        answer.wait_result().unwrap();
    }
    watch
}

fn place(broker: &Channel, bundles: usize) -> Stopwatch {
    create(broker, 0, bundles);
    let watch = Stopwatch::start();
    let placed = broker.place_namespace(&name(0)).wait().unwrap();
    assert!(placed.iter().all(|(_, result)| result.is_ok()));
    watch
}

fn delete_large(broker: &Channel, bundles: usize) -> Stopwatch {
    create(broker, 0, bundles);
    let watch = Stopwatch::start();
    broker.delete_namespace(&name(0)).wait_result().unwrap();
    watch
}

fn lag(broker: &Channel, count: usize) -> Stopwatch {
    let _subscribers: Vec<_> = (0..count).map(|_| broker.subscribe()).collect();
    place(broker, 2000)
}
