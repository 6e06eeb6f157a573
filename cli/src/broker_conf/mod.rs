//! Reads the load balancer settings of Apache Pulsar's brokers from their `broker.conf`.

mod keys;
mod parse;
mod properties;
mod yaml;
mod yaml_tree;

use crate::Error;
use crate::change::change;
use crate::load::read_text;
use crate::text::warn;
use clap::Args;
use deedbook::ids::Namespace;
use deedbook::planner::{
    Constraints, Mode, ModularLeader, PlacementKind, Settings, Strategy, split,
};
use keys::{
    Key, REPORTING_KEYS, SPLIT_HITS, SPLITS, all, is_default, is_load_balancer_key, strategy_keys,
};
use parse::{Parsed, parse};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Key prefixes that identify a broker's settings even if no key is about load.
const BROKER_KEY_PREFIXES: [&str; 2] = ["PULSAR_MEM", "managedLedger"];

/// The maximum number of warnings about one file.
const WARNINGS_MAX: usize = 100;

/// The file with the settings of the brokers.
#[derive(Debug, Args)]
pub(crate) struct BrokerConfFlag {
    /// Read the strategy and its settings from a Pulsar broker's configuration: broker.conf, the
    /// runtime config, a compose file or Helm values
    #[arg(long, value_name = "FILE")]
    broker_conf: Option<PathBuf>,
}

/// The keys of a `broker.conf`.
#[derive(Clone, Debug)]
pub(crate) struct BrokerConf {
    path: PathBuf,
    keys: BTreeMap<String, String>,
    /// Descriptions of the settings whose values are not in the file, such as placeholders.
    unread: BTreeSet<String>,
    /// The keys that the command has looked up.
    used: RefCell<BTreeSet<&'static str>>,
}

impl BrokerConfFlag {
    pub(crate) fn path(&self) -> Option<&Path> {
        self.broker_conf.as_deref()
    }

    /// Reads the file of `--broker-conf`, or returns `None` if the flag was not given.
    pub(crate) fn read(&self) -> Result<Option<BrokerConf>, Error> {
        self.broker_conf
            .as_deref()
            .map(BrokerConf::read)
            .transpose()
    }
}

impl BrokerConf {
    fn read(path: &Path) -> Result<Self, Error> {
        Self::parse(path, &read_text(path)?)
    }

    /// Parses `text`, the content of the broker configuration file at `path`.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, Error> {
        let refuse = |reason| Error::NoBrokerConf {
            path: path.to_owned(),
            reason,
        };
        let Parsed { keys, unread } = parse(text).map_err(refuse)?;
        let is_known = |key: &String| {
            is_load_balancer_key(key)
                || BROKER_KEY_PREFIXES
                    .iter()
                    .any(|start| key.starts_with(start))
        };
        if unread.is_empty() && !keys.keys().any(is_known) {
            return Err(refuse(
                "it has no key that begins with loadBalancer".to_owned(),
            ));
        }
        Ok(Self {
            path: path.to_owned(),
            keys,
            unread,
            used: RefCell::default(),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the value of a key, or `None` if it is missing or empty, which leaves the default.
    fn get(&self, name: &'static str) -> Option<&str> {
        self.used.borrow_mut().insert(name);
        let value = self.keys.get(name)?.trim();
        (!value.is_empty()).then_some(value)
    }

    /// Returns the Java class that the key `name` is set to, without its package.
    fn class(&self, name: &'static str) -> Option<&str> {
        let class = self.get(name)?;
        Some(class.rsplit('.').next().unwrap_or(class))
    }

    fn is_extensible(&self) -> bool {
        self.class("loadManagerClassName") == Some("ExtensibleLoadManagerImpl")
    }

    /// Returns the shedding strategy that the brokers use. If the file names none, this is the
    /// default of Apache Pulsar 5.
    pub(crate) fn strategy(&self) -> Result<Strategy, Error> {
        let named = self.class("loadBalancerLoadSheddingStrategy");
        if self.is_extensible() {
            // The extensible load manager falls back to `TransferShedder` if the key names a
            // strategy of the modular manager.
            return Ok(Strategy::Transfer);
        }
        Ok(match named {
            None | Some("AvgShedder") => Strategy::Avg,
            Some("ThresholdShedder") => Strategy::Threshold,
            Some("OverloadShedder") => Strategy::Overload,
            Some("UniformLoadShedder") => Strategy::Uniform,
            Some("TransferShedder") => Strategy::Transfer,
            Some(other) => {
                let reason = format!(
                    "loadBalancerLoadSheddingStrategy is {other}, which is not supported; choose \
                     one with --strategy"
                );
                return Err(self.refuse(reason));
            }
        })
    }

    /// Returns the default settings of a strategy with the file's keys applied.
    pub(crate) fn settings(&self, strategy: Strategy, mode: Mode) -> Result<Settings, Error> {
        let prefix = match strategy {
            Strategy::Global => "avg.",
            _ => "",
        };
        self.apply(strategy.settings(mode), prefix, strategy_keys(strategy))
    }

    /// Returns the default settings of splits with the file's keys applied.
    pub(crate) fn splits(&self) -> Result<split::Config, Error> {
        let mut config = self.apply(split::Config::default(), "", SPLITS)?;
        if !self.is_extensible() {
            self.used.borrow_mut().remove(SPLIT_HITS.name);
            config.hits = 0;
        }
        Ok(config)
    }

    /// The settings by which the modular load manager chooses destinations.
    pub(crate) fn leader(&self) -> Result<ModularLeader, Error> {
        let evenly = self.get("loadBalancerDistributeBundlesEvenlyEnabled");
        let overloaded = self.number("loadBalancerBrokerOverloadedThresholdPercentage")?;
        let usual = ModularLeader::default();
        Ok(ModularLeader {
            distributes_evenly: evenly.is_some_and(|value| value.eq_ignore_ascii_case("true")),
            overloaded_points: overloaded.map_or(usual.overloaded_points, |points| points as f64),
        })
    }

    /// The namespaces that the brokers do not shed.
    pub(crate) fn excluded_namespaces(&self) -> impl Iterator<Item = &str> {
        let excluded = self.get("loadBalancerSheddingExcludedNamespaces");
        let excluded = excluded.unwrap_or_default().split(',').map(str::trim);
        excluded.filter(|name| !name.is_empty())
    }

    fn apply<T: Serialize + DeserializeOwned>(
        &self,
        settings: T,
        prefix: &str,
        keys: &[Key],
    ) -> Result<T, Error> {
        keys.iter().try_fold(settings, |settings, key| {
            let old = key.old_name.and_then(|name| Some((name, self.get(name)?)));
            let new = self.get(key.name).map(|value| (key.name, value));
            // Brokers prefer the new key only if it differs from its default (PIP-357).
            let changed = new.filter(|(name, value)| !is_default(name, value));
            let Some((name, value)) = changed.or(old).or(new) else {
                return Ok(settings);
            };
            let setting = format!("{prefix}{}", key.setting);
            let changed = change(&settings, &setting, &key.to_setting(value));
            changed.map_err(|reason| self.refuse(format!("{name}={value}: {reason}")))
        })
    }

    fn refuse(&self, reason: String) -> Error {
        Error::NoBrokerConf {
            path: self.path.clone(),
            reason,
        }
    }

    /// Returns `constraints` with the namespaces that this file excludes from shedding, and with
    /// its limit on topics per broker unless `constraints` already has one.
    pub(crate) fn constrain(&self, mut constraints: Constraints) -> Result<Constraints, Error> {
        for name in self.excluded_namespaces() {
            constraints
                .excluded_namespaces
                .insert(Namespace::new(name)?);
        }
        if constraints.topics_max.is_none() {
            constraints.topics_max = self.number("loadBalancerBrokerMaxTopics")?;
        }
        Ok(constraints)
    }

    /// Returns the placement that the brokers use, or `None` if the file names none or an
    /// unsupported one.
    pub(crate) fn placement(&self) -> Option<PlacementKind> {
        let named = self.class("loadBalancerLoadPlacementStrategy")?;
        if self.is_extensible() {
            // The key belongs to the modular manager.
            return Some(default_placement(Strategy::Transfer));
        }
        Some(match named {
            // With another shedder, Pulsar 5 falls back to that shedder's usual placement.
            "AvgShedder" => default_placement(self.strategy().ok()?),
            "LeastLongTermMessageRate" => PlacementKind::LeastLongTermMessageRate,
            "LeastResourceUsageWithWeight" => PlacementKind::LeastResourceUsage,
            "RoundRobinBrokerSelector" => PlacementKind::RoundRobin,
            _ => return None,
        })
    }

    /// The time from one round of shedding to the next.
    pub(crate) fn interval(&self) -> Result<Option<Duration>, Error> {
        self.minutes("loadBalancerSheddingIntervalMinutes")
    }

    /// Returns how long a bundle stays in place after a move, or `None` if the file does not say.
    pub(crate) fn cool_down(&self) -> Result<Option<Duration>, Error> {
        self.minutes("loadBalancerSheddingGracePeriodMinutes")
    }

    fn minutes(&self, name: &'static str) -> Result<Option<Duration>, Error> {
        let minutes = self.number(name)?;
        Ok(minutes.map(|minutes| Duration::from_secs(minutes.saturating_mul(60))))
    }

    fn number(&self, name: &'static str) -> Result<Option<u64>, Error> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let refuse = |_| self.refuse(format!("{name}={value}: expected a whole number"));
        value.parse().map(Some).map_err(refuse)
    }

    /// Warns of keys that do not exist, and of keys that changed nothing.
    pub(crate) fn warn(&self, err: &mut dyn Write) {
        for warning in self.warnings() {
            warn(err, &warning);
        }
    }

    /// Returns a warning if the command had to assume a shedder. The default shedder depends on the
    /// release, which a file does not name.
    fn assumed_shedder(&self) -> Option<String> {
        let key = "loadBalancerLoadSheddingStrategy";
        let was_needed = self.used.borrow().contains(key);
        (was_needed && self.get(key).is_none() && !self.is_extensible()).then(|| {
            format!(
                "{} has no {key}: assuming AvgShedder, the default of Pulsar 5.0. Releases 2.10 \
                 to 4.x default to ThresholdShedder; for those, pass the output of `pulsar-admin \
                 brokers get-runtime-config`",
                self.path.display()
            )
        })
    }

    /// Returns a warning if `AvgShedder` is configured as the shedder but not as the placement, or
    /// the reverse. That class works only if it has both roles.
    fn mismatch(&self) -> Option<String> {
        let placement = self.class("loadBalancerLoadPlacementStrategy")?;
        let shedder = self.class("loadBalancerLoadSheddingStrategy");
        let shedder = shedder.unwrap_or("AvgShedder");
        let consequence = match (shedder == "AvgShedder", placement == "AvgShedder") {
            _ if self.is_extensible() => return None,
            (false, true) => {
                "brokers up to 4.x reject this pair, and 5.0 places by LeastLongTermMessageRate"
            }
            (true, false) => "brokers then ignore the destinations that AvgShedder chooses",
            _ => return None,
        };
        Some(format!(
            "{}: loadBalancerLoadPlacementStrategy is {placement}, but the shedder is {shedder}: \
             {consequence}",
            self.path.display()
        ))
    }

    /// Describes each way in which the brokers would differ from a simulation of these settings.
    pub(crate) fn unmodelled(&self) -> Vec<String> {
        let file = self.path.display();
        let is_off = |name: &&'static str| {
            self.get(name)
                .is_some_and(|value| value.eq_ignore_ascii_case("false"))
        };
        let off = ["loadBalancerEnabled", "loadBalancerSheddingEnabled"].into_iter();
        let off = off.filter(is_off);
        let off = off.map(|name| format!("{file} has {name}=false: load shedding is disabled"));
        let mut differences = Vec::from_iter(off);
        let placement = self.class("loadBalancerLoadPlacementStrategy");
        if let Some(class) = placement.filter(|class| *class != "AvgShedder")
            && self.placement().is_none()
        {
            differences.push(format!("{file}: the placement {class} is not supported"));
        }
        let unread = self.unread.iter();
        differences.extend(unread.map(|what| format!("{file}: {what}; assuming the default")));
        differences
    }

    fn warnings(&self) -> Vec<String> {
        let file = self.path.display();
        let mut warnings = Vec::from_iter(self.assumed_shedder());
        warnings.extend(self.mismatch());
        warnings.extend(self.unmodelled());
        let used = self.used.borrow();
        let mut unused = Vec::new();
        let about_load = self
            .keys
            .iter()
            .filter(|(name, _)| is_load_balancer_key(name));
        for (name, value) in about_load {
            let name = name.as_str();
            let is_covered = used.contains(name) || REPORTING_KEYS.contains(&name);
            if !all().any(|known| known == name) {
                let close = closest(name)
                    .map_or_else(String::new, |close| format!("; did you mean {close}?"));
                warnings.push(format!("{file}: Apache Pulsar has no key {name}{close}"));
            } else if !is_covered && !value.is_empty() && !is_default(name, value) {
                unused.push(name);
            }
            if warnings.len() > WARNINGS_MAX {
                break;
            }
        }
        if !unused.is_empty() {
            let names = unused.join(", ");
            warnings.push(format!(
                "{file}: these settings have no effect on this command: {names}"
            ));
        }
        if warnings.len() > WARNINGS_MAX {
            warnings.truncate(WARNINGS_MAX);
            warnings.push(format!("{file}: further warnings are not shown"));
        }
        warnings
    }
}

/// Returns the class of a strategy in Apache Pulsar, or `None` if it has no such strategy.
pub(crate) const fn pulsar_class(strategy: Strategy) -> Option<&'static str> {
    Some(match strategy {
        Strategy::Avg => "AvgShedder",
        Strategy::Threshold => "ThresholdShedder",
        Strategy::Overload => "OverloadShedder",
        Strategy::Uniform => "UniformLoadShedder",
        Strategy::Transfer => "TransferShedder",
        _ => return None,
    })
}

/// The placement that Apache Pulsar uses with a strategy unless another is configured.
pub(crate) const fn default_placement(strategy: Strategy) -> PlacementKind {
    match strategy {
        Strategy::Avg => PlacementKind::Avg,
        Strategy::Transfer => PlacementKind::LeastResourceUsageReported,
        _ => PlacementKind::LeastLongTermMessageRate,
    }
}

/// Returns the settings of a strategy as keys of `broker.conf`, or `None` if Apache Pulsar has no
/// such strategy.
pub(crate) fn as_keys(
    strategy: Strategy,
    settings: &BTreeMap<&'static str, f64>,
) -> Option<BTreeMap<&'static str, String>> {
    pulsar_class(strategy)?;
    let mut keys = BTreeMap::new();
    for key in strategy_keys(strategy) {
        let Some(value) = settings.get(key.setting).map(|value| key.to_conf(*value)) else {
            continue;
        };
        // The new key at its default would lose against a deprecated key in the file.
        let deprecated = key.old_name.filter(|_| is_default(key.name, &value));
        keys.extend(deprecated.map(|name| (name, value.clone())));
        keys.insert(key.name, value);
    }
    Some(keys)
}

/// Returns the known key that is most similar to a misspelled one, if any is similar enough.
fn closest(name: &str) -> Option<&'static str> {
    const LIKE_MIN: f64 = 0.9;
    // The comparison is slow for long names, and no key is that long.
    (name.len() <= 100).then_some(())?;
    let like = all().map(|known| (strsim::jaro_winkler(name, known), known));
    let best = like.max_by(|(a, _), (b, _)| a.total_cmp(b))?;
    (best.0 >= LIKE_MIN).then_some(best.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn conf(text: &str) -> BrokerConf {
        BrokerConf {
            path: "broker.conf".into(),
            keys: parse(text).unwrap().keys,
            unread: BTreeSet::new(),
            used: RefCell::default(),
        }
    }

    /// Every key of every strategy changes its setting, and converts back to the same value.
    #[test]
    fn each_key_changes_its_setting() {
        for strategy in Strategy::ALL {
            let default = serde_json::to_value(strategy.settings(Mode::Safe)).unwrap();
            for key in strategy_keys(strategy) {
                let value = match key.setting {
                    "transfer" => "false",
                    "lower_boundary" | "count_swaps" => "TRUE",
                    _ => "7",
                };
                let conf = conf(&format!("{}={value}\n", key.name));
                let changed = serde_json::to_value(conf.settings(strategy, Mode::Safe).unwrap());
                assert_ne!(changed.unwrap(), default, "{strategy}: {}", key.name);
                assert!(
                    is_load_balancer_key(key.name) && !is_default(key.name, value),
                    "{}",
                    key.name
                );
            }
        }
        let changed = BTreeMap::from([("throughput_min", 5.0 * 1_048_576.0)]);
        let keys = as_keys(Strategy::Threshold, &changed).unwrap();
        assert_eq!(keys["loadBalancerBundleUnloadMinThroughputThreshold"], "5");
        assert_eq!(as_keys(Strategy::Global, &changed), None);
    }

    #[test]
    fn deprecated_keys_and_unlimited_values_are_read() {
        let text = "loadBalancerBandwithInResourceWeight=0.5\nmaxUnloadBundleNumPerShedding=-1\n\
                    loadBalancerNamespaceBundleMaxSessions=-1\nmaxUnloadPercentage=\n\
                    loadBalancerMsgRateDifferenceShedderThreshold=-1\n";
        let conf = conf(text);
        let settings =
            |strategy| serde_json::to_value(conf.settings(strategy, Mode::Safe).unwrap()).unwrap();
        assert_eq!(
            settings(Strategy::Avg)["weights"]["bandwidth_in"],
            json!(0.5)
        );
        let uniform = settings(Strategy::Uniform);
        assert_eq!(uniform["bundles_max"], json!(null));
        assert_eq!(uniform["messages_percent"], json!(0.0));
        assert_eq!(uniform["unload_ratio_max"], json!(0.5));
        assert_eq!(conf.splits().unwrap().sessions_max, u64::MAX);
    }

    #[test]
    fn deprecated_weight_counts_unless_the_new_one_is_changed() {
        for (new, old, expected) in [("1.0", "0", 0.0), ("0.5", "0", 0.5), ("0.5", "1.0", 0.5)] {
            let conf = conf(&format!(
                "loadBalancerBandwidthOutResourceWeight={new}\n\
                 loadBalancerBandwithOutResourceWeight={old}"
            ));
            let settings = serde_json::to_value(conf.settings(Strategy::Avg, Mode::Safe).unwrap());
            assert_eq!(settings.unwrap()["weights"]["bandwidth_out"], expected);
        }
        let back_to_default = BTreeMap::from([("weights.bandwidth_out", 1.0)]);
        let keys = as_keys(Strategy::Avg, &back_to_default).unwrap();
        assert_eq!(keys["loadBalancerBandwithOutResourceWeight"], "1");
    }

    #[test]
    fn extensible_load_manager_overrides_the_shedder() {
        let class = "org.apache.pulsar.broker.loadbalance.impl";
        let shedding = format!("loadBalancerLoadSheddingStrategy={class}.UniformLoadShedder\n");
        assert_eq!(conf(&shedding).strategy().unwrap(), Strategy::Uniform);
        let manager = "loadManagerClassName=a.b.ExtensibleLoadManagerImpl\n";
        let both = conf(&(shedding + manager));
        assert_eq!(both.strategy().unwrap(), Strategy::Transfer);
        assert_eq!(
            conf("loadBalancerEnabled=true").strategy().unwrap(),
            Strategy::Avg
        );
    }
}
