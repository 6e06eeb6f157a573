//! What a broker pays for each request: finding out where it goes.

use crate::compare::brokers::{Brokers, LIMIT_OF_ALL, Operation, Store, run};
use crate::compare::{
    Bound, Case, Figure, Goal, Latencies, Section, Setting, Stopwatch, Subject, Unit, corpus,
};
use deedbook::ids::key_of;
use deedbook::state::RULES_VERSION;
use deedbook::{Channel, Route, Topic};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::hint::black_box;
use std::sync::{Arc, Barrier};
use std::thread;

pub(super) const SECTION: Section = Section {
    name: "route",
    what: "finding the broker for a request",
    cases,
};

const BUNDLES: usize = 256;

const BASELINE: &str = "RwLock<HashMap> and Arc clone";
const NAME_HERE: &str = "name to route_within, here";
const NAME_ELSEWHERE: &str = "name to route_within, elsewhere";
const ONE_THREAD: &str = "one thread";

fn cases(setting: &Setting) -> Vec<Case> {
    vec![at_rest(setting), during_transfers(setting)]
}

/// A request, with its topic parsed already and as text.
pub(crate) struct Request {
    topic: Topic,
    pub(crate) name: String,
}

/// Two brokers, of which the second serves all bundles, and one request for each bundle.
pub(crate) fn cluster(setting: &Setting) -> (Brokers, Vec<Request>) {
    let brokers =
        Brokers::start(setting, Store::Memory, RULES_VERSION).with_bundles(BUNDLES, 10_000);
    brokers.give_all_to(1);
    let requests = brokers.bundles.iter().map(|bundle| {
        let mut names = (0..).map(|n| format!("persistent://{}/topic-{n}", bundle.namespace()));
        let name = names.find(|name| bundle.range().contains(key_of(name)));
        let name = name.unwrap();
        let topic = name.parse().unwrap();
        // The owner may learn of its last bundles later than the broker that assigned them.
        assert!(is_here(&by_name(&brokers.channels[1], &name)));
        Request { topic, name }
    });
    let requests = requests.collect();
    (brokers, requests)
}

/// Parses a topic's name and routes it, as a request handler does.
pub(crate) fn by_name(channel: &Channel, name: &str) -> Route {
    let topic = name.parse().unwrap();
    channel.route_within(&topic, LIMIT_OF_ALL).wait()
}

fn is_here(route: &Route) -> bool {
    matches!(route, Route::Here(_))
}

fn is_elsewhere(route: &Route) -> bool {
    matches!(route, Route::Elsewhere { .. })
}

fn at_rest(setting: &Setting) -> Case {
    let map = |_: &Brokers, requests: &[Request]| {
        let names = requests.iter().map(|request| request.name.clone());
        let map: HashMap<_, _> = names.map(|name| (name, Arc::new([0_u8; 128]))).collect();
        let map = RwLock::new(map);
        move |request: &Request| black_box(map.read().get(&request.name).cloned()).is_some()
    };
    let on = |index: usize, ask: fn(&Channel, &Request) -> bool| {
        move |brokers: &Brokers, _: &[Request]| {
            let channel = brokers.channels[index].clone();
            move |request: &Request| ask(&channel, request)
        }
    };
    let here = on(1, |channel, request| {
        is_here(&channel.route(&request.topic))
    });
    let elsewhere = on(0, |channel, request| {
        is_elsewhere(&channel.route(&request.topic))
    });
    let name_here = on(1, |channel, request| {
        is_here(&by_name(channel, &request.name))
    });
    let name_elsewhere = on(0, |channel, request| {
        is_elsewhere(&by_name(channel, &request.name))
    });
    let goal = |subject| Goal {
        figure: ONE_THREAD,
        of: subject,
        to: BASELINE,
        bound: Bound::AtMost(2.0),
    };
    Case {
        name: format!("{BUNDLES} bundles, time of a call in each thread"),
        subjects: vec![
            subject(setting, BASELINE, map),
            #[cfg(feature = "peers")]
            subject(setting, "hashring", |_, _| {
                let mut ring = hashring::HashRing::new();
                ring.batch_add((0..BUNDLES).collect());
                move |request: &Request| black_box(ring.get(&request.name)).is_some()
            }),
            subject(setting, "route, here", here),
            subject(setting, "route, elsewhere", elsewhere),
            subject(setting, NAME_HERE, name_here),
            subject(setting, NAME_ELSEWHERE, name_elsewhere),
        ],
        goals: vec![goal(NAME_HERE), goal(NAME_ELSEWHERE)],
    }
}

/// Creates a subject that times a call on one thread and on two. `prepare` returns that call, which
/// returns whether its answer was right.
fn subject<Call: Fn(&Request) -> bool + Sync>(
    setting: &Setting,
    name: &'static str,
    prepare: impl Fn(&Brokers, &[Request]) -> Call + 'static,
) -> Subject {
    let (setting, calls) = (setting.clone(), setting.count(2_000_000, 100));
    Subject::new(name, move || {
        let (brokers, requests) = cluster(&setting);
        let call = prepare(&brokers, &requests);
        let [one, two] = [1, 2].map(|threads| time(&requests, threads, calls, &call));
        vec![
            (ONE_THREAD, Unit::Nanoseconds, one),
            ("two threads", Unit::Nanoseconds, two),
            ("throughput of two to one", Unit::Count, 2.0 * one / two),
        ]
    })
}

/// Nanoseconds for each call in the slowest thread. The threads take the bundles alternately.
fn time(
    requests: &[Request],
    threads: usize,
    calls: usize,
    call: &(impl Fn(&Request) -> bool + Sync),
) -> f64 {
    let start = Barrier::new(threads);
    let work = |first| {
        let own = requests.iter().skip(first).step_by(threads);
        start.wait();
        let watch = Stopwatch::start();
        assert!(
            own.cycle()
                .take(calls)
                .all(|request| call(black_box(request)))
        );
        watch.elapsed()
    };
    let slowest = thread::scope(|scope| {
        let spawn = |first| scope.spawn(move || work(first));
        let all: Vec<_> = (0..threads).map(spawn).collect();
        all.into_iter().map(|one| one.join().unwrap()).max()
    });
    slowest.unwrap().as_nanos() as f64 / calls as f64
}

fn during_transfers(setting: &Setting) -> Case {
    let count = setting.count(corpus::BUNDLE_COUNT, 20);
    let subject = |name, index| {
        let setting = setting.clone();
        Subject::new(name, move || latencies(&setting, count, index))
    };
    Case {
        name: format!("route while {count} bundles change hands"),
        subjects: vec![
            subject("on the old owner", 1),
            subject("on the new owner", 0),
        ],
        goals: Vec::new(),
    }
}

/// Measures the latency of routing on the broker with this `index`, while `count` bundles move.
/// Each latency includes two readings of the clock.
fn latencies(setting: &Setting, count: usize, index: usize) -> Vec<Figure> {
    let brokers = Brokers::start(setting, Store::Memory, RULES_VERSION).with_bundles(count, 10_000);
    brokers.give_all_to(1);
    let transfer = |bundle| brokers.command(Operation::Transfer, bundle);
    let mut latencies = Latencies::default();
    thread::scope(|scope| {
        let mover = scope.spawn(|| run(brokers.bundles.iter().map(transfer), 1024));
        // A large prime visits the bundles in an order that no cache predicts.
        let bundles = (0..).map(|step| &brokers.bundles[step * 7919 % count]);
        for bundle in bundles.take_while(|_| !mover.is_finished()) {
            let namespace = bundle.namespace();
            let key = bundle.range().lower();
            latencies.time(|| black_box(brokers.channels[index].route_key(namespace, key)));
        }
    });
    latencies.figures().to_vec()
}
