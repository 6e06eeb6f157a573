//! Measures each workload at 1, 10 and 100 times its size. The rate stays constant if the cost
//! grows linearly. Whole clusters go through their lifecycle [`events`] at two sizes.

pub(in crate::compare) mod events;
pub(super) mod lifecycle;

use super::log::MANY;
use crate::compare::brokers::{Brokers, Store, Workload};
use crate::compare::{Bound, Case, Figure, Goal, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::protocol::Config;
use deedbook::state::RULES_VERSION;
use deedbook::{Channel, Cluster, Cuts, KeyRange, Namespace};
use std::time::Duration;

pub(super) const SECTION: Section = Section {
    name: "growth",
    what: "the same work at 1, 10 and 100 times the size",
    cases,
};

/// The timeout of every wait. It is much longer than any operation here takes.
const LIMIT: Duration = Duration::from_secs(300);

const SIZES: [(&str, usize); 3] = [("1 time", 1), ("10 times", 10), ("100 times", 100)];

/// Prepares one broker for a size, starts the stopwatch, and does the work.
type Work = fn(&Channel, usize) -> Stopwatch;

fn cases(setting: &Setting) -> Vec<Case> {
    let all: [(&str, usize, Work); 5] = [
        ("namespaces are created on demand", 300, locate),
        ("namespaces are deleted", 300, delete),
        ("bundles of one namespace are placed", 600, place),
        ("bundles go with their namespace", 600, delete_large),
        ("subscribers fall behind 2000 bundles", 10, lag),
    ];
    let single = all.map(|(name, size, work)| {
        let size = setting.count(size, 1);
        case(format!("{size} {name}"), move |times| {
            measure(size * times, work)
        })
    });
    let workloads = [
        ("are split", Workload::Split),
        ("are merged", Workload::Merge),
        ("are taken over", Workload::Takeover),
        ("are drained", Workload::Drain),
    ];
    let shapes = [("one namespace", usize::MAX), ("namespaces of two", 2)];
    let pairs = workloads.into_iter().flat_map(|(name, workload)| {
        shapes.map(|(shape, per_namespace)| {
            let size = setting.count(600, 2);
            let setting = setting.clone();
            case(format!("{size} bundles of {shape} {name}"), move |times| {
                let brokers = Brokers::start(&setting, Store::Memory, RULES_VERSION);
                let brokers = brokers.with_bundles(size * times, per_namespace);
                let mut work = brokers.prepare(workload, MANY);
                let watch = work();
                vec![watch.time("time"), watch.rate("rate", size * times)]
            })
        })
    });
    single
        .into_iter()
        .chain(pairs)
        .chain(events::cases(setting))
        .collect()
}

/// A case whose subjects are the sizes. `measure` gets the factor.
fn case(name: String, measure: impl Fn(usize) -> Vec<Figure> + Clone + 'static) -> Case {
    let subject = |(name, times)| {
        let measure = measure.clone();
        Subject::new(name, move || measure(times))
    };
    let goal = |subject| Goal {
        figure: "rate",
        of: subject,
        to: "1 time",
        bound: Bound::AtLeast(0.5),
    };
    Case {
        name,
        subjects: SIZES.map(subject).into(),
        goals: ["10 times", "100 times"].map(goal).into(),
    }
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
