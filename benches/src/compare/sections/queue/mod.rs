//! Items pass from threads to one thread: a receiver queue, and channels of a fixed size.

mod ours;
#[cfg(feature = "peers")]
mod peers;
mod run;

use crate::compare::{Bound, Case, Goal, Section, Setting, Stopwatch, Subject};
use deedbook::receive::MemoryLimit;
use run::{Endpoints, QUEUES, SIZE};
use std::sync::mpsc;

pub(super) const SECTION: Section = Section {
    name: "queue",
    what: "receiver queues beside channels of a fixed size",
    cases,
};

/// The number of producers in cases with many.
const MANY: usize = 4;

const FIXED: &str = "deedbook, fixed";
const GROWING: &str = "deedbook, finds its size";
const LIMITED: &str = "deedbook, with a limit";
const BATCHES: &str = "deedbook, in batches";
const STD: &str = "std sync_channel";

/// The memory that the queues may share, in bytes: much more than they use.
const LARGE_LIMIT: u64 = 1 << 30;

fn cases(setting: &Setting) -> Vec<Case> {
    vec![
        throughput_case(setting, 1),
        throughput_case(setting, MANY),
        shared_limit_case(setting),
    ]
}

fn throughput_case(setting: &Setting, producers: usize) -> Case {
    let count = setting.count(2_000_000, 1_000) / producers;
    #[cfg_attr(
        not(feature = "peers"),
        expect(unused_mut, reason = "peers take part, or not")
    )]
    let mut subjects = vec![
        subject(FIXED, producers, count, || {
            ours::endpoints(ours::fixed().build())
        }),
        subject(GROWING, producers, count, || {
            ours::endpoints(ours::growing().build())
        }),
        subject(LIMITED, producers, count, || {
            let limit = MemoryLimit::new(LARGE_LIMIT);
            ours::endpoints(ours::fixed().limit(&limit).build())
        }),
        Subject::new(BATCHES, move || {
            let watch = Stopwatch::start();
            ours::batches(producers, count);
            vec![watch.rate("rate", producers * count)]
        }),
        subject(STD, producers, count, || {
            let (sender, receiver) = mpsc::sync_channel(SIZE);
            Endpoints {
                put: Box::new(move || {
                    let sender = sender.clone();
                    Box::new(move |item| sender.send(item).unwrap())
                }),
                take: Box::new(move || receiver.recv().ok()),
            }
        }),
    ];
    #[cfg(feature = "peers")]
    subjects.extend([
        subject(peers::CROSSBEAM, producers, count, peers::crossbeam),
        subject(peers::FLUME, producers, count, peers::flume),
    ]);
    let goal = |to, ratio_min| Goal {
        figure: "rate",
        of: FIXED,
        to,
        bound: Bound::AtLeast(ratio_min),
    };
    Case {
        name: format!("{producers} to 1 ({count} items each)"),
        subjects,
        goals: vec![
            // These two have no lock, and count neither permits nor bytes.
            goal(STD, 0.1),
            goal("crossbeam-channel", 0.1),
            goal("flume", 0.5),
            Goal {
                figure: "rate",
                of: GROWING,
                to: FIXED,
                bound: Bound::AtLeast(0.9),
            },
            Goal {
                figure: "rate",
                of: LIMITED,
                to: FIXED,
                bound: Bound::AtLeast(0.8),
            },
        ],
    }
}

/// Several pairs of threads, each with a queue of its own, on one limit.
fn shared_limit_case(setting: &Setting) -> Case {
    let count = setting.count(2_000_000, 200);
    let each = "deedbook, a limit each";
    let shared = "deedbook, one limit";
    let scarce = "deedbook, one limit that is short";
    let pairs = move |limit: fn(usize) -> MemoryLimit, shares: bool| {
        move || {
            let first = limit(0);
            let limits = (0..QUEUES).map(|_| if shares { first.clone() } else { limit(0) });
            ours::pairs(&limits.collect::<Vec<_>>(), count)
        }
    };
    Case {
        name: format!("{QUEUES} pairs of threads ({count} items each)"),
        subjects: vec![
            Subject::new(each, pairs(|_| MemoryLimit::new(LARGE_LIMIT), false)),
            Subject::new(shared, pairs(|_| MemoryLimit::new(LARGE_LIMIT), true)),
            // The limit is half of what the queues would use.
            Subject::new(
                scarce,
                pairs(|_| MemoryLimit::new((QUEUES * SIZE * 8 / 2) as u64), true),
            ),
        ],
        goals: vec![Goal {
            figure: "rate",
            of: shared,
            to: each,
            bound: Bound::AtLeast(0.8),
        }],
    }
}

/// Producers that put `count` items each, and one consumer.
fn subject(
    name: &'static str,
    producers: usize,
    count: usize,
    make: impl Fn() -> Endpoints + 'static,
) -> Subject {
    Subject::new(name, move || {
        let endpoints = make();
        let watch = Stopwatch::start();
        run::produce_and_consume(endpoints, producers, count);
        vec![watch.rate("rate", producers * count)]
    })
}
