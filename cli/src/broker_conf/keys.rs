//! Maps the load balancer keys of `broker.conf` to our settings.

use crate::change::part;
use deedbook::planner::{Mode, Strategy, split};
use serde::Serialize;
use serde_json::Value;

const MEBIBYTE: f64 = 1_048_576.0;

/// A key of `broker.conf`, and the deedbook setting that corresponds to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key {
    pub(super) name: &'static str,
    /// The name of the key in earlier releases of Apache Pulsar, if it was renamed.
    pub(super) old_name: Option<&'static str>,
    pub(super) setting: &'static str,
    form: Form,
}

/// How `broker.conf` writes a value.
#[derive(Clone, Copy, Debug)]
enum Form {
    /// The value has the same form and unit as the setting.
    Same,
    /// The value is in MiB, while the setting is in bytes.
    Mebibytes,
    /// A threshold for which zero or a negative value disables the rule. Negative values convert to
    /// 0, which has the same effect in deedbook.
    AboveZero,
    /// A number, or -1 for no limit. The field is the value of our setting that means no limit.
    Limit(&'static str),
}

const fn key(name: &'static str, setting: &'static str, form: Form) -> Key {
    Key {
        name,
        old_name: None,
        setting,
        form,
    }
}

const fn same(name: &'static str, setting: &'static str) -> Key {
    key(name, setting, Form::Same)
}

const fn renamed(old_name: &'static str, name: &'static str, setting: &'static str) -> Key {
    Key {
        old_name: Some(old_name),
        ..same(name, setting)
    }
}

const CPU: Key = same("loadBalancerCPUResourceWeight", "weights.cpu");
const DIRECT_MEMORY: Key = same(
    "loadBalancerDirectMemoryResourceWeight",
    "weights.direct_memory",
);
const BANDWIDTH_IN: Key = renamed(
    "loadBalancerBandwithInResourceWeight",
    "loadBalancerBandwidthInResourceWeight",
    "weights.bandwidth_in",
);
const BANDWIDTH_OUT: Key = renamed(
    "loadBalancerBandwithOutResourceWeight",
    "loadBalancerBandwidthOutResourceWeight",
    "weights.bandwidth_out",
);
const UNLOAD_RATIO: Key = same("maxUnloadPercentage", "unload_ratio_max");
const MESSAGE_RATE: Key = same("minUnloadMessage", "message_rate_min");
const THROUGHPUT: Key = same("minUnloadMessageThroughput", "throughput_min");
const OVERLOADED: Key = same(
    "loadBalancerBrokerOverloadedThresholdPercentage",
    "limit_points",
);

const AVG: &[Key] = &[
    same("loadBalancerAvgShedderLowThreshold", "low_threshold_points"),
    same(
        "loadBalancerAvgShedderHighThreshold",
        "high_threshold_points",
    ),
    same("loadBalancerAvgShedderHitCountLowThreshold", "low_hits"),
    same("loadBalancerAvgShedderHitCountHighThreshold", "high_hits"),
    UNLOAD_RATIO,
    MESSAGE_RATE,
    THROUGHPUT,
    CPU,
    DIRECT_MEMORY,
    BANDWIDTH_IN,
    BANDWIDTH_OUT,
];

const THRESHOLD: &[Key] = &[
    same(
        "loadBalancerBrokerThresholdShedderPercentage",
        "threshold_points",
    ),
    same("loadBalancerHistoryResourcePercentage", "history_ratio"),
    key(
        "loadBalancerBundleUnloadMinThroughputThreshold",
        "throughput_min",
        Form::Mebibytes,
    ),
    same("lowerBoundarySheddingEnabled", "lower_boundary"),
    CPU,
    DIRECT_MEMORY,
    BANDWIDTH_IN,
    BANDWIDTH_OUT,
];

const OVERLOAD: &[Key] = &[OVERLOADED, CPU, DIRECT_MEMORY, BANDWIDTH_IN, BANDWIDTH_OUT];

const UNIFORM: &[Key] = &[
    key(
        "loadBalancerMsgRateDifferenceShedderThreshold",
        "messages_percent",
        Form::AboveZero,
    ),
    key(
        "loadBalancerMsgThroughputMultiplierDifferenceShedderThreshold",
        "bytes_factor",
        Form::AboveZero,
    ),
    UNLOAD_RATIO,
    MESSAGE_RATE,
    THROUGHPUT,
    key(
        "maxUnloadBundleNumPerShedding",
        "bundles_max",
        Form::Limit("null"),
    ),
];

const TRANSFER: &[Key] = &[
    same("loadBalancerBrokerLoadTargetStd", "deviation_target"),
    same(
        "loadBalancerSheddingConditionHitCountThreshold",
        "rounds_exceeded",
    ),
    same("loadBalancerTransferEnabled", "transfer"),
    same(
        "loadBalancerMaxNumberOfBrokerSheddingPerCycle",
        "brokers_max",
    ),
    same("loadBalanceSheddingDelayInSeconds", "delay"),
    same("loadBalancerBrokerLoadDataTTLInSeconds", "report_age_max"),
    same("loadBalancerDebugModeEnabled", "count_swaps"),
    OVERLOADED,
    CPU,
    DIRECT_MEMORY,
    BANDWIDTH_IN,
    BANDWIDTH_OUT,
];

/// The key for the number of rounds before a split. Only Pulsar's extensible load manager uses it.
pub(super) const SPLIT_HITS: Key = same(
    "loadBalancerNamespaceBundleSplitConditionHitCountThreshold",
    "hits",
);

/// The keys that map to the settings of splits.
pub(super) const SPLITS: &[Key] = &[
    same("loadBalancerNamespaceBundleMaxTopics", "topics_max"),
    key(
        "loadBalancerNamespaceBundleMaxSessions",
        "sessions_max",
        Form::Limit("18446744073709551615"),
    ),
    same("loadBalancerNamespaceBundleMaxMsgRate", "message_rate_max"),
    key(
        "loadBalancerNamespaceBundleMaxBandwidthMbytes",
        "bandwidth_max",
        Form::Mebibytes,
    ),
    same(
        "loadBalancerNamespaceMaximumBundles",
        "namespace_bundles_max",
    ),
    same(
        "loadBalancerMaxNumberOfBundlesToSplitPerCycle",
        "splits_per_round_max",
    ),
    SPLIT_HITS,
    same(
        "flowOrQpsDifferenceThresholdPercentage",
        "flow_difference_percent",
    ),
    same("defaultNamespaceBundleSplitAlgorithm", "algorithm"),
];

/// Load balancer keys without a corresponding setting, with their defaults where those matter.
const OTHERS: &[(&str, &str)] = &[
    ("loadBalancerAutoBundleSplitEnabled", "true"),
    ("loadBalancerAutoUnloadSplitBundlesEnabled", "true"),
    (
        "loadBalancerAverageResourceUsageDifferenceThresholdPercentage",
        "10",
    ),
    ("loadBalancerBrokerComfortLoadLevelPercentage", "65"),
    ("loadBalancerBrokerMaxTopics", "50000"),
    ("loadBalancerBrokerUnderloadedThresholdPercentage", "50"),
    ("loadBalancerDistributeBundlesEvenlyEnabled", "false"),
    ("loadBalancerEnabled", "true"),
    (
        "loadBalancerInFlightServiceUnitStateWaitingTimeInMillis",
        "30000",
    ),
    ("loadBalancerLoadPlacementStrategy", ""),
    ("loadBalancerLoadSheddingStrategy", ""),
    ("loadBalancerMemoryResourceWeight", "0"),
    ("loadBalancerMultiPhaseBundleUnload", "true"),
    ("loadBalancerPlacementStrategy", "leastLoadedServer"),
    ("loadBalancerResourceQuotaUpdateIntervalMinutes", "1"),
    ("loadBalancerServiceUnitStateMaxConcurrentOverrides", "64"),
    ("loadBalancerServiceUnitStateMonitorIntervalInSeconds", "60"),
    (
        "loadBalancerServiceUnitStateTombstoneDelayTimeInSeconds",
        "3600",
    ),
    ("loadBalancerServiceUnitTableViewSyncer", "None"),
    ("loadBalancerSheddingBundlesWithPoliciesEnabled", "false"),
    ("loadBalancerSheddingEnabled", "true"),
    ("loadBalancerSheddingExcludedNamespaces", ""),
    ("loadBalancerSheddingGracePeriodMinutes", "30"),
    ("loadBalancerSheddingIntervalMinutes", "1"),
    ("loadBalancerSplitIntervalMinutes", "1"),
    ("loadManagerClassName", ""),
    ("loadManagerMigrationEnabled", "false"),
];

/// The defaults of Pulsar 4 that differ from those of Pulsar 5.
const DEFAULTS_OF_4: [(&str, &str); 3] = [
    ("loadBalancerDistributeBundlesEvenlyEnabled", "true"),
    ("loadBalancerResourceQuotaUpdateIntervalMinutes", "15"),
    ("maxUnloadPercentage", "0.2"),
];

/// Keys that control how brokers measure, publish and store their data. The command does not warn
/// that they are unused, because the load reports already reflect them.
pub(super) const REPORTING_KEYS: [&str; 8] = [
    "loadBalancerHostUsageCheckIntervalMinutes",
    "loadBalancerMaxNumberOfBundlesInBundleLoadReport",
    "loadBalancerOverrideBrokerNicSpeedGbps",
    "loadBalancerOverrideBrokerNics",
    "loadBalancerReportUpdateMaxIntervalMinutes",
    "loadBalancerReportUpdateMinIntervalMillis",
    "loadBalancerReportUpdateThresholdPercentage",
    "loadManagerServiceUnitStateTableViewClassName",
];

/// Fields of a Kubernetes service that look like load balancer keys.
const KUBERNETES_FIELDS: [&str; 4] = [
    "loadBalancer",
    "loadBalancerClass",
    "loadBalancerIP",
    "loadBalancerSourceRanges",
];

/// The prefix with which a container's environment adds a key to `broker.conf`.
pub(super) const ENVIRONMENT: &str = "PULSAR_PREFIX_";

/// The prefixes of the load balancer keys.
const FAMILIES: [&str; 7] = [
    "defaultNamespaceBundleSplitAlgorithm",
    "flowOrQps",
    "loadBalance",
    "loadManager",
    "lowerBoundary",
    "maxUnload",
    "minUnload",
];

/// Returns the `broker.conf` keys that configure a strategy. `global` uses the same keys as `avg`.
pub(super) const fn strategy_keys(strategy: Strategy) -> &'static [Key] {
    match strategy {
        Strategy::Avg | Strategy::Global => AVG,
        Strategy::Threshold => THRESHOLD,
        Strategy::Overload => OVERLOAD,
        Strategy::Uniform => UNIFORM,
        Strategy::Transfer => TRANSFER,
        _ => &[],
    }
}

/// Returns whether `name` looks like a load balancer key, even one that Pulsar does not have.
pub(super) fn is_load_balancer_key(name: &str) -> bool {
    FAMILIES.iter().any(|family| name.starts_with(family)) && !KUBERNETES_FIELDS.contains(&name)
}

/// Returns whether an environment variable sets a load balancer key, with or without the prefix
/// [`ENVIRONMENT`].
pub(super) fn is_variable(name: &str) -> bool {
    is_load_balancer_key(name.strip_prefix(ENVIRONMENT).unwrap_or(name))
}

/// Returns the names of all load balancer keys of Apache Pulsar, including former names.
pub(super) fn all() -> impl Iterator<Item = &'static str> {
    let keys = [AVG, THRESHOLD, UNIFORM, TRANSFER, SPLITS].into_iter();
    let names = keys
        .flatten()
        .flat_map(|key| [Some(key.name), key.old_name]);
    let others = OTHERS.iter().map(|(name, _)| *name);
    names.flatten().chain(others).chain(REPORTING_KEYS)
}

/// Whether a value is the default of a key, in Pulsar 4 or 5.
pub(super) fn is_default(name: &str, value: &str) -> bool {
    let other = OTHERS.iter().find(|(other, _)| *other == name);
    let default = match other {
        Some((_, default)) => Some((*default).to_owned()),
        None => split_default(name).or_else(|| {
            let mut all = Strategy::ALL.iter();
            all.find_map(|strategy| {
                default_in(
                    name,
                    strategy_keys(*strategy),
                    &strategy.settings(Mode::Safe),
                )
            })
        }),
    };
    let older = DEFAULTS_OF_4.iter().filter(|(other, _)| *other == name);
    let mut defaults = older.map(|(_, default)| *default).chain(default.as_deref());
    defaults.any(
        |default| match (default.parse::<f64>(), value.parse::<f64>()) {
            (Ok(default), Ok(value)) => default == value,
            _ => default.eq_ignore_ascii_case(value),
        },
    )
}

fn split_default(name: &str) -> Option<String> {
    default_in(name, SPLITS, &split::Config::default())
}

fn default_in<T: Serialize>(name: &str, keys: &[Key], settings: &T) -> Option<String> {
    let is_named = |key: &&Key| key.name == name || key.old_name == Some(name);
    let key = keys.iter().find(is_named)?;
    Some(match part(settings, key.setting)? {
        Value::Number(number) => key.to_conf(number.as_f64()?),
        Value::String(text) => text,
        // Only a limit may be missing.
        Value::Null => "-1".to_owned(),
        other => other.to_string(),
    })
}

impl Key {
    /// Converts a value of `broker.conf` to that of the setting.
    pub(super) fn to_setting(self, text: &str) -> String {
        match (self.form, text.parse::<f64>()) {
            (Form::Mebibytes, Ok(value)) => (value * MEBIBYTE).to_string(),
            (Form::AboveZero, Ok(value)) => value.max(0.0).to_string(),
            (Form::Limit(none), Ok(-1.0)) => none.to_owned(),
            // Java parses booleans case-insensitively.
            (_, Err(_)) if text.eq_ignore_ascii_case("true") => "true".to_owned(),
            (_, Err(_)) if text.eq_ignore_ascii_case("false") => "false".to_owned(),
            _ => text.to_owned(),
        }
    }

    /// Converts a value of the setting to that of `broker.conf`.
    pub(super) fn to_conf(self, value: f64) -> String {
        let value = match self.form {
            Form::Mebibytes => value / MEBIBYTE,
            _ => value,
        };
        value.to_string()
    }
}
