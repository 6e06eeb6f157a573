//! One round of each strategy over a large cluster.

use crate::compare::{Case, Figure, Section, Setting, Stopwatch, Subject, Unit};
use deedbook::planner::{ClusterLoad, Constraints, Mode, Resource, Settings, Strategy, avg};
use deedbook::sim::RandomLoad;
use std::hint::black_box;
use std::rc::Rc;

pub(super) const SECTION: Section = Section {
    name: "planner",
    what: "planning a round, for clusters of several sizes",
    cases,
};

const LIMIT: &str = "read each bundle's traffic once";

/// The numbers of brokers and bundles, as clusters grow.
const SIZES: [(u32, usize); 3] = [(100, 10_000), (1000, 100_000), (1000, 1_000_000)];

fn cases(setting: &Setting) -> Vec<Case> {
    let sizes = SIZES.into_iter();
    sizes
        .flat_map(|(brokers, bundles)| {
            let bundles = u32::try_from(setting.count(bundles, 5_000)).unwrap();
            cases_of(RandomLoad {
                brokers,
                bundles,
                spread_points: 10.0,
                seed: 1,
            })
        })
        .collect()
}

fn cases_of(shape: RandomLoad) -> [Case; 3] {
    let mut one_pair = shape.load();
    for (percent, index) in [(5.0, 0), (95.0, 1)] {
        let broker = one_pair.brokers.values_mut().nth(index).unwrap();
        broker.cpu = Some(Resource::new(percent, 100.0));
        // Half of the difference in traffic is to move.
        let factor = if index == 0 { 0.1 } else { 1.9 };
        broker.traffic.message_rate_in *= factor;
        broker.traffic.message_rate_out *= factor;
    }
    let most_pairs = RandomLoad {
        spread_points: 90.0,
        ..shape
    };
    [
        case("no pair sheds", shape.load(), shape),
        case("one pair sheds", one_pair, shape),
        case("most pairs shed", most_pairs.load(), shape),
    ]
}

fn case(label: &str, load: ClusterLoad, shape: RandomLoad) -> Case {
    let load = Rc::new(load);
    let mut subjects = vec![Subject::new(LIMIT, {
        let load = Rc::clone(&load);
        move || {
            let watch = Stopwatch::start();
            let bundles = load
                .brokers
                .values()
                .flat_map(|broker| broker.bundles.values());
            let rates = bundles.flatten().map(|bundle| bundle.short_term.messages());
            black_box(rates.sum::<f64>());
            vec![watch.time("time"), ("moves", Unit::Count, 0.0)]
        }
    })];
    let brief = avg::Config {
        explain_bundles: false,
        ..avg::Config::default()
    };
    // As many pairs, each of which moves a sixth.
    let sparing = avg::Config {
        unload_ratio_max: 0.09,
        ..brief.clone()
    };
    let brief_settings = [
        ("avg, brief", Settings::Avg(brief)),
        ("avg, brief, fewer moves", Settings::Avg(sparing)),
    ];
    let all = Strategy::all().map(|strategy| (strategy.name(), strategy.settings(Mode::Safe)));
    for (name, settings) in brief_settings.into_iter().chain(all) {
        let load = Rc::clone(&load);
        subjects.push(Subject::new(name, move || time_round(&settings, &load)));
    }
    Case {
        name: format!(
            "{label} ({} brokers, {} bundles)",
            shape.brokers, shape.bundles
        ),
        subjects,
        goals: Vec::new(),
    }
}

/// Times the first round that moves something, or the eighth round if none does. The plan has all
/// explanations, unless the settings say otherwise.
fn time_round(settings: &Settings, load: &ClusterLoad) -> Vec<Figure> {
    let mut shedder = settings.clone().build().unwrap();
    let constraints = Constraints::default();
    let mut rounds = 0;
    loop {
        let watch = Stopwatch::start();
        let plan = shedder.plan(load, &constraints);
        let time = watch.time("time");
        rounds += 1;
        let moves = plan.moves.len() + plan.unloads.len();
        if moves > 0 || rounds == 8 {
            return vec![time, ("moves", Unit::Count, moves as f64)];
        }
    }
}
