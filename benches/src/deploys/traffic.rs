//! The relative traffic of each bundle over time: generated, or from the public traces of
//! docs/simulating.md.

use super::rng::Rng;
use std::collections::BTreeMap;
use std::path::Path;

/// Traffic is constant for this many seconds.
pub(super) const STEP: f64 = 15.0;

const TRACES: [&str; 4] = ["azure", "planetlab", "google", "abilene"];
const GENERATED: [&str; 2] = ["zipf", "even"];

/// A bundle that averages more than this part of a broker's share would be split.
const BUNDLE_SHARE_MAX: f64 = 0.6;

/// The recorded loads. Without any, all traffic is generated.
#[derive(Debug, Default)]
pub struct Traces(Vec<Trace>);

#[derive(Debug)]
struct Trace {
    name: &'static str,
    /// The seconds between two samples.
    step: f64,
    shards: Vec<Vec<f64>>,
}

impl Traces {
    /// Reads `NAME.csv` for each trace, with the columns `time`, `shard` and `load`.
    pub fn read(folder: &Path) -> Result<Self, String> {
        let read = |name| {
            let path = folder.join(format!("{name}.csv"));
            let shown = path.display();
            let text =
                std::fs::read_to_string(&path).map_err(|error| format!("{shown}: {error}"))?;
            Trace::parse(name, &text).ok_or(format!("{shown}: expected rows of time,shard,load"))
        };
        TRACES
            .into_iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Returns the name of a seed's load.
    pub(super) fn name_for(&self, seed: u64) -> &'static str {
        let names = Vec::from_iter(self.0.iter().map(|it| it.name).chain(GENERATED));
        names[seed as usize % names.len()]
    }

    /// Returns the rate of each bundle in each step.
    pub(super) fn draw(
        &self,
        name: &str,
        brokers: usize,
        bundles: usize,
        steps: usize,
        rng: &mut Rng,
    ) -> Vec<Vec<f64>> {
        let mut rates: Vec<Vec<f64>> = match self.0.iter().find(|it| it.name == name) {
            Some(trace) => trace.draw(bundles, steps, rng),
            None if name == "zipf" => {
                let ranks = rng.permutation(bundles).into_iter();
                ranks
                    .map(|rank| vec![1.0 / (rank + 1) as f64; steps])
                    .collect()
            }
            None => (0..bundles)
                .map(|_| vec![rng.between(0.7, 1.3); steps])
                .collect(),
        };
        // Capping a bundle lowers the share, so it takes a few passes.
        for _ in 0..4 {
            let most = BUNDLE_SHARE_MAX * rates.iter().flatten().sum::<f64>() / brokers as f64;
            for series in &mut rates {
                let factor = (most / series.iter().sum::<f64>()).min(1.0);
                series.iter_mut().for_each(|rate| *rate *= factor);
            }
        }
        for rate in rates.iter_mut().flatten() {
            *rate *= rng.between(0.85, 1.15);
        }
        rates
    }
}

impl Trace {
    fn parse(name: &'static str, text: &str) -> Option<Self> {
        let mut shards = BTreeMap::<&str, Vec<f64>>::new();
        let mut step = 0.0;
        for line in text.lines().skip(1) {
            let (time, rest) = line.split_once(',')?;
            let (shard, load) = rest.split_once(',')?;
            if step == 0.0 {
                step = time.parse().ok()?;
            }
            shards.entry(shard).or_default().push(load.parse().ok()?);
        }
        let shards = shards.into_values().collect();
        (step > 0.0).then_some(Self { name, step, shards })
    }

    fn draw(&self, bundles: usize, steps: usize, rng: &mut Rng) -> Vec<Vec<f64>> {
        let order = rng.permutation(self.shards.len());
        let length = self.shards[0].len();
        let first = rng.below(length);
        let series = |index: usize| {
            let shard = &self.shards[order[index % order.len()]];
            // A shard that is needed again comes from another time of the day.
            let first = first + index / order.len() * length / 5;
            let sample = |step| first + (step as f64 * STEP / self.step) as usize;
            (0..steps)
                .map(|step| shard[sample(step) % length])
                .collect()
        };
        (0..bundles).map(series).collect()
    }
}
