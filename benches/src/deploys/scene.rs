//! What a seed stands for: the traffic, the machines and the pace of a deploy. None of it depends on
//! the library. Times are in seconds, and CPU usage is in brokers of size 1.

use super::rng::Rng;
use super::traffic::{STEP, Traces};
use std::fmt;

/// The messages per second that fill a broker of size 1.
const FULL_RATE: f64 = 20_000.0;

/// The seconds over which the true load of a broker is averaged.
pub(super) const WINDOW: f64 = 300.0;

/// The seconds by which `--early` advances the event, which then begins after 30 to 90 s. The
/// brokers take about 30 s to start.
const EARLY_BY: f64 = 150.0;

/// What happens to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A deploy that starts one pod before it stops one.
    Surge1,
    /// A deploy with a surge of 25 %, and 25 % unavailable.
    Surge25,
    /// All old pods stop once all new ones are available.
    BlueGreen,
    /// Each pod restarts under its name.
    InPlace,
    ScaleIn,
    ScaleOut,
    Crash,
}

impl Event {
    pub const ALL: [Self; 7] = [
        Self::Surge1,
        Self::Surge25,
        Self::BlueGreen,
        Self::InPlace,
        Self::ScaleIn,
        Self::ScaleOut,
        Self::Crash,
    ];

    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// The settings that apply to all seeds. The program's help describes each field.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub brokers: Option<usize>,
    pub new_bundles: usize,
    pub growth_percent: usize,
    pub has_short_lived_bundles: bool,
    pub minutes: usize,
    pub has_busy_log: bool,
    pub has_lagging_log: bool,
    pub has_slow_server: bool,
    pub begins_early: bool,
    pub starts_cold: bool,
    pub starts_gathered: bool,
    pub is_verbose: bool,
    /// Whether the first pods use `balance_by_cpu`, and whether the later ones do.
    pub measures_cpu: [bool; 2],
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Machine {
    pub(super) size: f64,
    pub(super) slowness: f64,
    /// The base load of the process, and the usage of other programs.
    pub(super) background: f64,
}

/// One cluster and its event.
#[derive(Debug)]
pub struct Scene {
    pub(super) seed: u64,
    pub(super) event: Event,
    pub(super) options: Options,
    machines: &'static str,
    load: &'static str,
    pub(super) brokers: usize,
    usage: f64,
    base: f64,
    /// The CPU seconds that a pod's startup still takes after its broker is ready.
    startup: f64,
    /// The CPU seconds of one `acquire`.
    pub(super) acquire: f64,
    /// The relative deviation of the CPU time between two measurements.
    pub(super) noise: f64,
    /// The deviation of the logarithm of a bundle's cost for a message.
    spread: f64,
    /// The mean number of seconds from the creation of a pod until it counts as available.
    pub(super) gap: f64,
    /// Whether a pod is already a member while it waits to count as available, as with
    /// `minReadySeconds`.
    pub(super) joins_early: bool,
    pub(super) begins_at: f64,
    /// The CPU seconds of one message, for each bundle.
    pub(super) costs: Vec<f64>,
    /// The messages of each bundle up to each step.
    sums: Vec<Vec<f64>>,
}

impl Scene {
    pub const MACHINES: [&str; 7] = [
        "equal",
        "slow",
        "other",
        "sizes",
        "slow-moved",
        "other-moved",
        "sizes-moved",
    ];

    pub fn draw(
        seed: u64,
        event: Event,
        machines: &'static str,
        options: Options,
        traces: &Traces,
    ) -> Self {
        assert!(Self::MACHINES.contains(&machines), "unknown machines");
        let rng = &mut Rng::new(seed, 0);
        let brokers = rng.pick(&[3, 4, 4, 5, 6, 6, 8, 8, 12, 20]);
        let mut scene = Self {
            seed,
            event,
            options,
            machines,
            load: traces.name_for(seed),
            brokers: options.brokers.unwrap_or(brokers),
            usage: rng.pick(&[0.15, 0.3, 0.4, 0.5]),
            base: rng.pick(&[0.01, 0.04, 0.08]),
            startup: rng.pick(&[0.0, 0.5, 1.5, 5.0, 15.0]),
            acquire: rng.pick(&[0.0, 0.02, 0.2]),
            noise: rng.pick(&[0.02, 0.05, 0.1]),
            spread: rng.pick(&[0.0, 0.3, 0.6]),
            gap: rng.pick(&[5.0, 10.0, 20.0, 45.0, 90.0]),
            joins_early: rng.pick(&[false, false, true]),
            begins_at: rng.between(180.0, 240.0),
            costs: Vec::new(),
            sums: Vec::new(),
        };
        if options.begins_early {
            scene.begins_at -= EARLY_BY;
        }
        scene.draw_traffic(rng, traces);
        scene
    }

    fn draw_traffic(&mut self, rng: &mut Rng, traces: &Traces) {
        let bundles = self.brokers * (rng.pick(&[12, 20, 32]) + self.options.new_bundles);
        let duration = 2_700.0 + self.brokers as f64 * (1.5 * self.gap + 20.0);
        let steps = (duration / STEP) as usize;
        let rates = traces.draw(self.load, self.brokers, bundles, steps, rng);
        let cost = |_| (self.spread * rng.normal()).exp() / FULL_RATE;
        self.costs = (0..bundles).map(cost).collect();

        let cpu = rates.iter().zip(&self.costs);
        let cpu = cpu.map(|(rates, cost)| cost * rates.iter().sum::<f64>() / steps as f64);
        let sizes = (0..self.brokers).map(|slot| self.machine(slot, 0).size);
        let scale = STEP * self.usage * sizes.sum::<f64>() / cpu.sum::<f64>();
        for rates in rates {
            let mut sums = vec![0.0];
            for (step, rate) in rates.iter().enumerate() {
                sums.push(sums[step] + scale * rate);
            }
            self.sums.push(sums);
        }
    }

    /// Returns the second at which balancing begins. By default, the first assignment stays until
    /// all reports cover a whole measurement.
    pub(super) fn balances_from(&self) -> f64 {
        if self.options.starts_gathered {
            // The crashes that gather the bundles also pause the balancer.
            (self.begins_at + self.gap).ceil()
        } else if self.options.starts_cold {
            0.0
        } else {
            160.0
        }
    }

    /// Returns the machine of a pod. A new pod gets the same kind of machine as the one that it
    /// replaces, unless the scene's `machines` end in `-moved`.
    pub(super) fn machine(&self, slot: usize, pod: usize) -> Machine {
        let mut machine = Machine {
            size: 1.0,
            slowness: 1.0 + 0.03 * Rng::new(self.seed, 1_000 + pod as u64).normal(),
            background: self.base,
        };
        let kind = self.machines.trim_end_matches("-moved");
        let shift = usize::from(kind != self.machines && pod >= self.brokers);
        match (kind, (slot + shift) % self.brokers % 3) {
            ("slow", 1) => machine.slowness *= 1.5,
            ("other", 1) => machine.background += 0.25,
            ("sizes", 1) => machine.size = 2.0,
            _ => {}
        }
        machine
    }

    /// Returns the CPU seconds that a pod's startup has used by this age. The usage begins at 60 %
    /// of a broker, and decays.
    pub(super) fn startup_until(&self, age: f64) -> f64 {
        if self.startup == 0.0 {
            return 0.0;
        }
        self.startup * (1.0 - (-0.6 * age / self.startup).exp())
    }

    pub(super) fn messages_until(&self, bundle: usize, time: f64) -> f64 {
        let (sums, step) = (&self.sums[bundle], (time / STEP) as usize);
        sums[step] + (sums[step + 1] - sums[step]) * (time / STEP - step as f64)
    }

    fn cpu(&self, bundle: usize, from: f64, to: f64) -> f64 {
        let messages = self.messages_until(bundle, to) - self.messages_until(bundle, from);
        self.costs[bundle] * messages / (to - from)
    }

    /// The true usage of a machine with these bundles, in the window that begins now.
    pub(super) fn usage_of(&self, machine: Machine, bundles: &[usize], now: f64) -> f64 {
        let cpu = bundles.iter().map(|it| self.cpu(*it, now, now + WINDOW));
        machine.background + machine.slowness * cpu.sum::<f64>()
    }

    /// The true points of the busiest broker, and the mean.
    pub(super) fn points(&self, layout: &Layout, now: f64) -> (f64, f64) {
        let (mut busiest, mut used, mut size) = (0.0_f64, 0.0, 0.0);
        for (machine, bundles) in layout {
            let usage = 100.0 * self.usage_of(*machine, bundles, now);
            busiest = busiest.max(usage / machine.size);
            used += usage;
            size += machine.size;
        }
        (busiest, used / size)
    }

    /// Packs the first `count` bundles on the machines of a layout, heaviest first, by their true
    /// cost between two times.
    pub(super) fn pack(&self, layout: &Layout, count: usize, from: f64, to: f64) -> Layout {
        let mut bundles =
            Vec::from_iter((0..count).map(|it| (self.cpu(it, from, to).max(1e-4), it)));
        bundles.sort_by(|a, b| b.0.total_cmp(&a.0));
        let machines = Vec::from_iter(layout.iter().map(|(machine, _)| *machine));
        let mut used = Vec::from_iter(machines.iter().map(|it| it.background));
        let mut owned = vec![Vec::new(); machines.len()];
        for (cpu, bundle) in bundles {
            let with = |at: &usize| (used[*at] + cpu * machines[*at].slowness) / machines[*at].size;
            let best = (0..machines.len())
                .min_by(|a, b| with(a).total_cmp(&with(b)))
                .unwrap();
            used[best] += cpu * machines[best].slowness;
            owned[best].push(bundle);
        }
        machines.into_iter().zip(owned).collect()
    }
}

/// Each machine, with the indexes of its bundles.
pub(super) type Layout = Vec<(Machine, Vec<usize>)>;

impl fmt::Display for Scene {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            machines,
            load,
            brokers,
            usage,
            base,
            startup,
            acquire,
            noise,
            spread,
            gap,
            joins_early,
            ..
        } = self;
        let (event, bundles) = (self.event.name(), self.costs.len());
        write!(
            f,
            "seed={seed} event={event} machines={machines} load={load} brokers={brokers} \
             bundles={bundles} usage={usage} base={base} startup={startup} acquire={acquire} \
             noise={noise} spread={spread} gap={gap} early={joins_early}"
        )
    }
}
