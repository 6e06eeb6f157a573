//! The state of a cluster, in the recording's own names.

use serde::Deserialize;
use std::collections::BTreeMap;

/// A usage and its limit.
pub type Pair = [f64; 2];

/// Messages in and out, and bytes in and out, per second.
pub type Rates = [f64; 4];

/// A broker's report in a round. Missing values are zero, except for the bundles.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Broker {
    pub cpu: Option<Pair>,
    pub mem: Option<Pair>,
    pub dmem: Option<Pair>,
    pub bw_in: Option<Pair>,
    pub bw_out: Option<Pair>,
    /// Messages in and out, per second.
    pub rate: [f64; 2],
    /// Bytes in and out, per second.
    pub thr: [f64; 2],
    /// The broker's bundles, or `None` if they are the same as in the previous round.
    pub bundles: Option<Vec<String>>,
    /// The long-term rate of messages in and out.
    pub long_rate: Option<Pair>,
    /// The long-term rates of messages in and out, for each bundle that is assigned to the broker
    /// and not yet reported.
    pub preallocated: BTreeMap<String, Pair>,
}

/// The input of a round: all brokers, changed bundle data, and bundles in their grace period.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct RoundInput {
    pub brokers: BTreeMap<String, Broker>,
    /// The new rates of each bundle whose data has changed, or `None` if its data was removed.
    #[serde(default)]
    pub bundles: BTreeMap<String, Option<Rates>>,
    #[serde(default)]
    pub recent: Vec<String>,
}

/// The state of a recorded cluster after the rounds so far.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The latest report of each broker, with unchanged bundles carried over from earlier rounds.
    pub brokers: BTreeMap<String, Broker>,
    /// The rates of each bundle that has data.
    pub bundles: BTreeMap<String, Rates>,
    /// Bundles in their grace period.
    pub recent: Vec<String>,
}

impl Cluster {
    /// Applies the input of a round. Brokers that it does not list have left.
    pub fn show(&mut self, shown: RoundInput) {
        for (bundle, rates) in shown.bundles {
            match rates {
                Some(rates) => self.bundles.insert(bundle, rates),
                None => self.bundles.remove(&bundle),
            };
        }
        let mut before = std::mem::replace(&mut self.brokers, shown.brokers);
        for (name, broker) in &mut self.brokers {
            let earlier = before.remove(name).and_then(|earlier| earlier.bundles);
            broker.bundles = broker.bundles.take().or(earlier);
        }
        self.recent = shown.recent;
    }

    /// Whether bundles are sorted by descending messages or bytes.
    pub fn is_descending(&self, bundles: &[String]) -> bool {
        let rates = bundles.iter().filter_map(|name| self.bundles.get(name));
        let messages = rates.clone().map(|rates| rates[0] + rates[1]);
        let bytes = rates.map(|rates| rates[2] + rates[3]);
        messages.is_sorted_by(|a, b| a >= b) || bytes.is_sorted_by(|a, b| a >= b)
    }
}
