//! Load reports as load for the planner.

use super::cluster::ClusterReports;
use super::load_report::{BundleStats, LoadReport, Usage};
use crate::planner::{BrokerLoad, BundleLoad, ClusterLoad, Constraints, Resource, Smoother};

/// Converts the reports of a cluster into the load that the planner reads.
///
/// - A resource without a known limit counts as not reported.
/// - Reports hold one average of each bundle's traffic, the short-term one.
/// - Usage and limit keep the unit of the report, since the planner uses only their ratio. Traffic
///   is in messages and bytes a second in both places.
/// - The smoothed load of each broker is computed from this one report, as if it were its first.
///
/// # Examples
///
/// ```
/// use deedbook::planner::ClusterLoad;
/// use deedbook::pulsar::reports::{merge, read};
///
/// let text = r#"{ "name": "broker-1:8080", "cpu": { "usage": 400, "limit": 800 } }"#;
/// let reading = read(&mut serde_json::Deserializer::from_str(text))?;
/// let load = ClusterLoad::from(&merge([reading], None)?);
/// let cpu = load.brokers[&"broker-1:8080".parse()?].cpu;
/// assert_eq!(cpu.and_then(|cpu| cpu.ratio()), Some(0.5));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
impl From<&ClusterReports> for ClusterLoad {
    fn from(cluster: &ClusterReports) -> Self {
        let brokers = cluster.reports.iter();
        Self {
            brokers: brokers
                .map(|(id, report)| (id.clone(), report.into()))
                .collect(),
            ..Self::default()
        }
    }
}

impl From<&LoadReport> for BrokerLoad {
    fn from(report: &LoadReport) -> Self {
        let resource =
            |usage: Option<Usage>| usage.map(|usage| Resource::new(usage.usage(), usage.limit()));
        let bundles = report.bundles.iter();
        let mut load = Self {
            cpu: resource(report.resources.cpu),
            memory: resource(report.resources.memory),
            direct_memory: resource(report.resources.direct_memory),
            bandwidth_in: resource(report.resources.bandwidth_in),
            bandwidth_out: resource(report.resources.bandwidth_out),
            traffic: report.traffic,
            bundles: bundles
                .map(|(id, stats)| (id.clone(), stats.map(Into::into)))
                .collect(),
            ..Self::default()
        };
        load.smoothed = Some(Smoother::default().smooth(&load, &Constraints::default()));
        load
    }
}

impl From<BundleStats> for BundleLoad {
    fn from(stats: BundleStats) -> Self {
        Self {
            short_term: stats.traffic,
            long_term: None,
            topics: stats.topics,
            producers: stats.producers,
            consumers: stats.consumers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::BrokerId;
    use crate::planner::{Smoothed, Traffic};
    use crate::pulsar::reports::{merge, read};

    #[test]
    fn each_field_is_converted() {
        let usage = |usage| format!("{{\"usage\": {usage}, \"limit\": 10}}");
        let bundle = "acme/orders/0x00000000_0xffffffff";
        let silent = "acme/other/0x00000000_0xffffffff";
        let text = format!(
            "{{\"name\": \"b:1\", \"cpu\": {}, \"memory\": {}, \"directMemory\": {}, \
             \"bandwidthIn\": {}, \"bandwidthOut\": null, \"msgRateIn\": 5, \"msgRateOut\": 6, \
             \"msgThroughputIn\": 7, \"msgThroughputOut\": 8, \
             \"bundles\": [{bundle:?}, {silent:?}], \
             \"lastStats\": {{{bundle:?}: {{\"msgRateIn\": 1, \"msgRateOut\": 2, \
             \"msgThroughputIn\": 3, \"msgThroughputOut\": 4, \"topics\": 13, \
             \"producerCount\": 14, \"consumerCount\": 15}}}}}}",
            usage(1),
            usage(2),
            usage(3),
            usage(4),
        );
        let reading = read(&mut serde_json::Deserializer::from_str(&text)).unwrap();
        let load = ClusterLoad::from(&merge([reading], None).unwrap());
        let traffic = |numbers: [f64; 4]| Traffic {
            message_rate_in: numbers[0],
            message_rate_out: numbers[1],
            throughput_in: numbers[2],
            throughput_out: numbers[3],
        };
        let of_bundle = BundleLoad {
            short_term: traffic([1.0, 2.0, 3.0, 4.0]),
            long_term: None,
            topics: 13,
            producers: 14,
            consumers: 15,
        };
        let expected = BrokerLoad {
            cpu: Some(Resource::new(1.0, 10.0)),
            memory: Some(Resource::new(2.0, 10.0)),
            direct_memory: Some(Resource::new(3.0, 10.0)),
            bandwidth_in: Some(Resource::new(4.0, 10.0)),
            bandwidth_out: None,
            traffic: traffic([5.0, 6.0, 7.0, 8.0]),
            bundles: [
                (bundle.parse().unwrap(), Some(of_bundle)),
                (silent.parse().unwrap(), None),
            ]
            .into(),
            smoothed: Some(Smoothed {
                usage: 0.4,
                throughput: 15.0,
                top_bundles: Some(vec![bundle.parse().unwrap()]),
            }),
            ..BrokerLoad::default()
        };
        assert_eq!(load.brokers[&BrokerId::new("b:1").unwrap()], expected);
        assert_eq!(load.brokers.len(), 1);
    }
}
