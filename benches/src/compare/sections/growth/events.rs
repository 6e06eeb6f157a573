//! What each event of a cluster's life costs a broker, at two sizes and after a restart.

use super::lifecycle::{EVENTS, Lifecycle, Shape};
use crate::compare::{Case, Figure, Goal, Setting, Subject, Unit};
use deedbook::Cluster;
use std::cell::RefCell;
use std::process::{Command, Stdio};
use std::rc::Rc;

const BROKERS: usize = 4;

const SMALL: &str = "1 time";
const LARGE: &str = "10 times";
const RESTARTED: &str = "10 times, after a restart";

const CPU: &str = "CPU of a broker";
const MEMORY: &str = "memory of a broker";

/// The events of a quick run, which leaves out those that wait for a lease or for more brokers.
const QUICK_EVENTS: [&str; 2] = ["move", "close-one"];

/// The time and the CPU time in nanoseconds, and the memory in bytes if it is known.
type Measurement = (f64, f64, Option<usize>);

/// The runs of one cluster, one for each round. The cases of all events share them.
struct Runs {
    command: Command,
    rounds: Vec<Vec<Measurement>>,
}

impl Runs {
    fn new(
        setting: &Setting,
        bundles: usize,
        namespaces: usize,
        events: &[&str],
    ) -> Rc<RefCell<Self>> {
        // A new process has no memory left over from another size.
        let mut command = Command::new(&setting.program);
        let job = serde_json::to_string(&(bundles, namespaces.min(bundles), events)).unwrap();
        command.args(["--events", &job]).stderr(Stdio::inherit());
        let rounds = Vec::new();
        Rc::new(RefCell::new(Self { command, rounds }))
    }

    fn figures(&mut self, round: usize, event: usize) -> Vec<Figure> {
        if self.rounds.len() == round {
            let output = self.command.output().unwrap();
            assert!(output.status.success(), "{:?}", self.command);
            self.rounds
                .push(serde_json::from_slice(&output.stdout).unwrap());
        }
        let (time, cpu, memory) = self.rounds[round][event];
        let mut figures = vec![
            ("time", Unit::Nanoseconds, time),
            (CPU, Unit::Nanoseconds, cpu),
        ];
        figures.extend(memory.map(|bytes| (MEMORY, Unit::Bytes, bytes as f64)));
        figures
    }
}

pub(super) fn cases(setting: &Setting) -> Vec<Case> {
    let bundles = setting.count(10_000, 10);
    let events: &[&str] = if setting.is_quick {
        &QUICK_EVENTS
    } else {
        &EVENTS
    };
    let mut cases = Vec::new();
    for (shape, namespaces) in [("ten namespaces", 10), ("a namespace each", usize::MAX)] {
        let small = Runs::new(setting, bundles, namespaces, events);
        // The last two events are the restart.
        let large = Runs::new(setting, 10 * bundles, namespaces, &events.repeat(2));
        cases.extend(events.iter().enumerate().map(|(index, event)| Case {
            name: format!("{BROKERS} brokers, {bundles} bundles in {shape}: {event}"),
            subjects: vec![
                subject(SMALL, &small, index),
                subject(LARGE, &large, index),
                subject(RESTARTED, &large, events.len() + index),
            ],
            goals: vec![
                Goal::at_most(CPU, LARGE, SMALL, 15.0),
                Goal::at_most(MEMORY, LARGE, SMALL, 12.0),
                Goal::at_most(CPU, RESTARTED, LARGE, 2.0),
            ],
        }));
    }
    cases
}

fn subject(name: &'static str, runs: &Rc<RefCell<Runs>>, event: usize) -> Subject {
    let runs = Rc::clone(runs);
    let mut rounds = 0..;
    Subject::new(name, move || {
        runs.borrow_mut().figures(rounds.next().unwrap(), event)
    })
}

/// Runs the events of the section `growth` on one cluster, and prints their costs as JSON.
pub fn run_events(job: &str) {
    let (bundles, namespaces, events): (_, _, Vec<&str>) = serde_json::from_str(job).unwrap();
    let shape = Shape {
        bundles,
        namespaces,
        brokers: BROKERS,
        has_failing_broker: false,
        balances_by_load: false,
    };
    let memory = Cluster::memory();
    let mut cluster = Lifecycle::start(shape, move || memory.clone());
    let measure = |event| -> Measurement {
        let cost = cluster.measure(event);
        (
            cost.time.as_nanos() as f64,
            cost.cpu.as_nanos() as f64,
            cost.memory,
        )
    };
    let costs = Vec::from_iter(events.into_iter().map(measure));
    println!("{}", serde_json::to_string(&costs).unwrap());
}
