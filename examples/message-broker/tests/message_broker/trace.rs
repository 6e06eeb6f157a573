//! The load of each shard over time, as numbers of messages.

use flate2::read::MultiGzDecoder;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::read_to_string;

/// The load of each shard in each minute.
pub(super) struct Trace {
    shards: Vec<Vec<f64>>,
}

impl Trace {
    /// Generates 48 shards of different sizes, each with a burst in every seventh minute.
    pub(super) fn generate(minutes: usize) -> Self {
        let mut table = "time,shard,load\n".to_owned();
        for minute in 0..minutes {
            for shard in 0..48 {
                let burst = if (minute + shard) % 7 == 0 { 3 } else { 1 };
                table += &format!("{},s{shard},{}\n", minute * 60, (1 + shard % 4) * burst);
            }
        }
        Self::parse(&table, minutes)
    }

    /// Reads the first minutes of a CSV file, which may be gzipped.
    pub(super) fn read(path: &str, minutes: usize) -> Self {
        let file = File::open(path).expect(path);
        let table = if path.ends_with(".gz") {
            read_to_string(MultiGzDecoder::new(file))
        } else {
            read_to_string(file)
        };
        Self::parse(&table.expect(path), minutes)
    }

    /// Parses a CSV table whose times are whole seconds. A sample holds until the next one of its
    /// shard.
    fn parse(table: &str, minutes: usize) -> Self {
        let mut lines = table.trim_start_matches('\u{feff}').trim_end().lines();
        assert_eq!(lines.next(), Some("time,shard,load"), "unexpected header");
        let mut samples: BTreeMap<&str, BTreeMap<usize, f64>> = BTreeMap::new();
        for line in lines {
            let [time, shard, load] = Vec::from_iter(line.split(','))[..] else {
                panic!("expected three columns: {line}");
            };
            let time = time.parse().expect(line);
            let load = load.parse().expect(line);
            samples.entry(shard).or_default().insert(time, load);
        }
        let times = samples.values().flat_map(BTreeMap::keys);
        let start = *times.min().expect("the trace has no rows");
        let by_minute = |samples: &BTreeMap<usize, f64>| {
            Vec::from_iter((0..minutes).map(|minute| {
                let latest = samples.range(..=start + minute * 60).next_back();
                latest.map_or(0.0, |(_, load)| *load)
            }))
        };
        let shards = samples.values().map(by_minute).collect();
        Self { shards }
    }

    /// The messages of each shard in each minute, scaled so that there are `total` in all.
    pub(super) fn scaled_to(&self, total: f64) -> Vec<Vec<f64>> {
        let sum: f64 = self.shards.iter().flatten().sum();
        assert!(sum > 0.0, "the trace has no load");
        let scale = |shard: &Vec<f64>| shard.iter().map(|load| load * total / sum).collect();
        self.shards.iter().map(scale).collect()
    }
}
