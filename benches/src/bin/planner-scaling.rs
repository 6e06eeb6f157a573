//! Shows how the CPU time of a plan grows with the cluster, for every strategy. Needs Linux.
//!
//! Each column is the time for a cluster that is ten times larger in some respect, divided by that
//! for 20 brokers with 2,000 bundles. A fifth of the brokers is new and empty. Of three kinds of
//! cluster, the one with the highest ratio counts. Arguments select strategies, and print every
//! kind.
//!
//! `greedy` and `count` try each barred bundle on each new broker, which takes quadratic time.

use deedbook::ids::{BrokerId, BundleId, KeyRange, Namespace};
use deedbook::planner::{
    BundleLoad, ClusterLoad, Constraints, Mode, Resource, Settings, Strategy, Traffic,
};
use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The numbers of brokers, bundles and namespaces.
type Size = (u32, u32, u32);

const SMALL: Size = (20, 2_000, 20);

const COLUMNS: [(&str, [Size; 2]); 5] = [
    ("brokers", [SMALL, (200, 2_000, 20)]),
    ("bundles", [SMALL, (20, 20_000, 20)]),
    ("namespaces", [SMALL, (20, 2_000, 200)]),
    ("all three", [SMALL, (200, 20_000, 200)]),
    (
        "all three, one bundle per namespace",
        [(20, 2_000, 2_000), (200, 20_000, 20_000)],
    ),
];

/// The most rounds to run while waiting for a move. Every strategy acts sooner.
const ROUNDS_MAX: u32 = 9;

/// The CPU time for which the measurement of one plan is repeated.
const TIME_PER_PLAN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    EqualBundles,
    UnequalBundles,
    /// One new broker is reserved for every other namespace, and topics are limited.
    Constrained,
}

const KINDS: [Kind; 3] = [Kind::EqualBundles, Kind::UnequalBundles, Kind::Constrained];

fn cluster((brokers, bundles, namespaces): Size, kind: Kind) -> Result<(ClusterLoad, Constraints)> {
    let mut load = ClusterLoad::default();
    let mut constraints = Constraints::default();
    let name = |number: u32| BrokerId::new(format!("broker-{number:03}"));
    let old = brokers * 4 / 5;
    for number in 0..bundles {
        let tenant = number % namespaces;
        let part = number / namespaces;
        let namespace = Namespace::new(format!("tenant-{tenant}/main"))?;
        let bundle = BundleId::new(namespace, KeyRange::new(part, part + 1)?);
        let size = match kind {
            Kind::EqualBundles => 1.0,
            _ => f64::from(1 + number.wrapping_mul(2_654_435_761) % 999) / 500.0,
        };
        let short_term = Traffic {
            message_rate_in: 1e3 * size,
            throughput_in: 1e6 * size,
            ..Traffic::default()
        };
        let report = load
            .brokers
            .entry(name((part + tenant) % old)?)
            .or_default();
        report.traffic = report.traffic + short_term;
        let bundle_load = BundleLoad {
            short_term,
            topics: 1,
            ..BundleLoad::default()
        };
        report.bundles.insert(bundle, Some(bundle_load));
    }
    let limit = 1e3 * f64::from(bundles) / f64::from(old) / 0.9;
    for number in 0..brokers {
        let report = load.brokers.entry(name(number)?).or_default();
        report.cpu = Some(Resource::new(report.traffic.messages(), limit));
    }
    if kind == Kind::Constrained {
        constraints.topics_max = Some((bundles / old).into());
        for tenant in (0..namespaces).step_by(2) {
            let namespace = Namespace::new(format!("tenant-{tenant}/main"))?;
            let allowed = constraints.allowed.entry(namespace).or_default();
            allowed.primary.insert(name(old)?);
        }
    }
    Ok((load, constraints))
}

/// The CPU time of this thread. The kernel updates it when the thread sleeps.
#[expect(clippy::disallowed_methods, reason = "it waits for the kernel")]
fn cpu_time() -> Result<Duration> {
    std::thread::sleep(Duration::from_micros(100));
    let text = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = text.split(' ').next().unwrap_or_default().parse()?;
    Ok(Duration::from_nanos(nanos))
}

/// Returns the mean CPU time of the first round that moves something, in seconds.
fn measure(settings: &Settings, (load, constraints): &(ClusterLoad, Constraints)) -> Result<f64> {
    let mut total = Duration::ZERO;
    let mut plans = 0.0;
    let end = cpu_time()? + TIME_PER_PLAN;
    while cpu_time()? < end {
        let mut shedder = settings.clone().build()?;
        for round in 1..=ROUNDS_MAX {
            let start = cpu_time()?;
            let plan = shedder.plan(load, constraints);
            if !plan.moves.is_empty() || round == ROUNDS_MAX {
                total += cpu_time()?.saturating_sub(start);
                plans += 1.0;
                break;
            }
        }
    }
    Ok(total.as_secs_f64() / plans)
}

fn main() -> Result<()> {
    let selected = Vec::from_iter(std::env::args().skip(1));
    let mut clusters = BTreeMap::new();
    for kind in KINDS {
        for size in COLUMNS.into_iter().flat_map(|(_, sizes)| sizes) {
            clusters.insert((kind, size), cluster(size, kind)?);
        }
    }
    println!(
        "| strategy | {} |",
        COLUMNS.map(|(name, _)| name).join(" | ")
    );
    for strategy in Strategy::all().chain([Strategy::Count]) {
        if !selected.is_empty() && !selected.iter().any(|name| name == strategy.name()) {
            continue;
        }
        let mut seconds = BTreeMap::new();
        for (case, input) in &clusters {
            seconds.insert(*case, measure(&strategy.settings(Mode::Safe), input)?);
        }
        let time = |kind, size| seconds.get(&(kind, size)).copied().unwrap_or(f64::NAN);
        let ratio = |kind, [small, large]: [Size; 2]| time(kind, large) / time(kind, small);
        for kind in KINDS.into_iter().filter(|_| !selected.is_empty()) {
            let ratios = COLUMNS.map(|(_, sizes)| ratio(kind, sizes));
            println!(
                "{kind:?}: {:.1} ms, times {ratios:.1?}",
                time(kind, SMALL) * 1e3
            );
        }
        let cells = COLUMNS.map(|(_, sizes)| {
            let ratios = KINDS.into_iter().map(|kind| ratio(kind, sizes));
            format!("{:.1}", ratios.fold(0.0, f64::max))
        });
        println!("| `{strategy}` | {} |", cells.join(" | "));
    }
    Ok(())
}
