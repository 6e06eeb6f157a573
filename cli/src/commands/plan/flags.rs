//! The flags of `plan` for strategies, splits and constraints.

use super::names::check_host;
use crate::Error;
use crate::broker_conf::BrokerConf;
use crate::change::{NO_SUCH_SETTING, change, set};
use crate::constraints::{Names, Unknown, read_constraints};
use crate::load::read_text;
use crate::partition::BundleName;
use crate::reference::Reference;
use crate::text::warn;
use clap::{Args, ValueEnum};
use deedbook::ids::{BrokerId, BundleId, Namespace};
use deedbook::planner::avg::Config;
use deedbook::planner::{ClusterLoad, Constraints, Mode, ModularLeader, Settings, Strategy, split};
use std::io::Write;
use std::path::{Path, PathBuf};

/// The largest value of `--low-hits` and `--high-hits`.
const HITS_MAX: i64 = 1_000;

/// The flags that change the settings of a strategy.
#[derive(Debug, Args)]
pub(super) struct StrategyFlags {
    /// Make only moves that reduce the imbalance (safe), or decide by Apache Pulsar's rules
    /// (reference)
    /// [default: safe]
    #[arg(long, value_enum)]
    mode: Option<ModeName>,

    /// Difference between the scores of a pair that counts as a low hit [default: 15]
    #[arg(long, value_name = "POINTS", value_parser = number)]
    low_threshold: Option<f64>,

    /// Difference between the scores of a pair that counts as a high hit as well [default: 40]
    #[arg(long, value_name = "POINTS", value_parser = number)]
    high_threshold: Option<f64>,

    /// Number of consecutive low hits after which bundles move [default: 8]
    #[arg(long, value_name = "ROUNDS", value_parser = hits())]
    low_hits: Option<u32>,

    /// Number of consecutive high hits after which bundles move [default: 2]
    #[arg(long, value_name = "ROUNDS", value_parser = hits())]
    high_hits: Option<u32>,

    /// Maximum share of a pair's difference in traffic to move; 0.5 makes both equal
    /// [default: 0.5]
    #[arg(long, value_name = "SHARE", value_parser = number)]
    max_unload_ratio: Option<f64>,

    /// Choose bundles by messages if more than this should move [default: 1000]
    #[arg(long, value_name = "MESSAGES/S", value_parser = number)]
    min_message_rate: Option<f64>,

    /// Choose bundles by bytes if too few messages, but more than this many bytes, should move
    /// [default: 1048576]
    #[arg(long, value_name = "BYTES/S", value_parser = number)]
    min_throughput: Option<f64>,

    /// Weight of CPU usage in the score [default: 1]
    #[arg(long, value_name = "WEIGHT", value_parser = number)]
    cpu_weight: Option<f64>,

    /// Weight of direct memory usage in the score; it does not follow load [default: 0]
    #[arg(long, value_name = "WEIGHT", value_parser = number)]
    direct_memory_weight: Option<f64>,

    /// Weight of incoming bandwidth in the score [default: 1]
    #[arg(long, value_name = "WEIGHT", value_parser = number)]
    bandwidth_in_weight: Option<f64>,

    /// Weight of outgoing bandwidth in the score [default: 1]
    #[arg(long, value_name = "WEIGHT", value_parser = number)]
    bandwidth_out_weight: Option<f64>,

    /// Change a setting of the strategy, such as threshold_points=5; `deedbook plan --help` lists
    /// the keys; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    set: Vec<(String, String)>,
}

/// The flags that change the settings of splits.
#[derive(Debug, Args)]
pub(super) struct SplitFlags {
    /// Change a split setting, such as topics_max=500; --help lists the keys; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = assignment)]
    set_split: Vec<(String, String)>,
}

/// The value of `--mode`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum ModeName {
    Safe,
    Reference,
}

/// The flags for constraints.
#[derive(Debug, Args)]
pub(super) struct ConstraintFlags {
    /// Never move the bundles of this namespace, as with pulsar/system; may be repeated
    #[arg(long, value_name = "TENANT/NAMESPACE")]
    exclude_namespace: Vec<Namespace>,

    /// Drain this broker: show where its bundles go, and move nothing to it; may be
    /// repeated
    ///
    /// The destinations come from the placement that a broker with this strategy would use.
    /// Reference mode places at random, so there the command proposes the coldest brokers.
    #[arg(long, value_name = "BROKER")]
    drain: Vec<BrokerId>,

    /// Never move this bundle; may be repeated
    #[arg(long, value_name = "BUNDLE")]
    pin: Vec<BundleName>,

    /// Read constraints from a TOML file, whose names may be patterns; `deedbook plan --help` lists
    /// the keys
    #[arg(long, value_name = "FILE")]
    constraints: Option<PathBuf>,
}

/// Reads a finite number that is not negative.
pub(crate) fn number(text: &str) -> Result<f64, &'static str> {
    let number = text.parse().ok();
    let usable = number.filter(|number: &f64| number.is_finite() && *number >= 0.0);
    usable.ok_or("expected a finite number that is not negative")
}

fn hits() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(0..=HITS_MAX)
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=');
    let parts = parts.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
    parts.ok_or("expected KEY=VALUE")
}

impl StrategyFlags {
    pub(super) const fn mode(&self) -> Mode {
        match self.mode {
            None | Some(ModeName::Safe) => Mode::Safe,
            Some(ModeName::Reference) => Mode::Reference,
        }
    }

    /// Returns the settings of each strategy: those of `conf` or else the defaults, with these
    /// flags applied. `--set` changes every strategy that has the key.
    pub(super) fn settings(
        &self,
        strategies: &[Strategy],
        conf: Option<&BrokerConf>,
    ) -> Result<Vec<Settings>, Error> {
        let base = |strategy: &Strategy| match conf {
            Some(conf) => conf.settings(*strategy, self.mode()),
            None => Ok(strategy.settings(self.mode())),
        };
        self.apply(strategies.iter().map(base))
    }

    /// Returns the settings of each strategy for a running cluster, with these flags applied. The
    /// leader's strategy starts from the leader's settings, and the others from their defaults.
    pub(super) fn settings_from_leader(
        &self,
        strategies: &[Strategy],
        leader: Option<&Settings>,
    ) -> Result<Vec<Settings>, Error> {
        let base = |strategy: &Strategy| {
            let default = strategy.settings(self.mode());
            match leader.filter(|leader| leader.strategy() == *strategy) {
                Some(leader) if self.mode.is_some() && leader.mode() != default.mode() => {
                    set(leader, "mode", &default.mode().to_string())
                }
                Some(leader) => Ok(leader.clone()),
                None => Ok(default),
            }
        };
        self.apply(strategies.iter().map(base))
    }

    fn apply(
        &self,
        bases: impl Iterator<Item = Result<Settings, Error>>,
    ) -> Result<Vec<Settings>, Error> {
        let settings = bases.map(|base| base.map(|base| self.apply_avg_flags(base)));
        let mut settings: Vec<Settings> = settings.collect::<Result<_, _>>()?;
        for (key, value) in &self.set {
            let mut unknown = None;
            let mut is_used = false;
            for one in &mut settings {
                match set(one, key, value) {
                    Ok(changed) => (*one, is_used) = (changed, true),
                    Err(error) if is_unknown(&error) => unknown = unknown.or(Some(error)),
                    Err(error) => return Err(error),
                }
            }
            if let Some(error) = unknown.filter(|_| !is_used) {
                return Err(error);
            }
        }
        Ok(settings)
    }

    fn apply_avg_flags(&self, settings: Settings) -> Settings {
        match settings {
            Settings::Avg(config) => Settings::Avg(self.change(config)),
            Settings::Global(mut config) => {
                config.avg = self.change(config.avg);
                Settings::Global(config)
            }
            other => other,
        }
    }

    /// Applies the flags for thresholds, hits, rates and weights to the settings of `avg`. The
    /// global planner uses those settings too.
    fn change(&self, mut config: Config) -> Config {
        let weights = &mut config.weights;
        for (flag, setting) in [
            (self.low_threshold, &mut config.low_threshold_points),
            (self.high_threshold, &mut config.high_threshold_points),
            (self.max_unload_ratio, &mut config.unload_ratio_max),
            (self.min_message_rate, &mut config.message_rate_min),
            (self.min_throughput, &mut config.throughput_min),
            (self.cpu_weight, &mut weights.cpu),
            (self.direct_memory_weight, &mut weights.direct_memory),
            (self.bandwidth_in_weight, &mut weights.bandwidth_in),
            (self.bandwidth_out_weight, &mut weights.bandwidth_out),
        ] {
            *setting = flag.unwrap_or(*setting);
        }
        config.low_hits = self.low_hits.unwrap_or(config.low_hits);
        config.high_hits = self.high_hits.unwrap_or(config.high_hits);
        config
    }

    /// The default settings of the avg strategy with these flags.
    pub(super) fn avg_config(&self) -> Config {
        self.change(Config {
            mode: self.mode(),
            ..Config::default()
        })
    }

    /// Warns of flags that the strategies ignore.
    pub(super) fn warn(&self, settings: &[Settings], err: &mut dyn Write) {
        let by_default = Config {
            mode: self.mode(),
            ..Config::default()
        };
        let uses_them =
            |settings: &Settings| matches!(settings, Settings::Avg(_) | Settings::Global(_));
        if self.avg_config() != by_default && !settings.iter().any(uses_them) {
            warn(
                err,
                "only the avg and global strategies use the flags for thresholds, hits, shares and \
                 weights; change other strategies with --set",
            );
        }
        let lacks_mode =
            |settings: &&Settings| self.mode.is_some() && settings.mode() != self.mode();
        for other in settings.iter().filter(lacks_mode) {
            let strategy = other.strategy();
            let mode = other.mode();
            let warning = format!("the {strategy} strategy supports only mode {mode}");
            warn(err, &warning);
        }
    }
}

fn is_unknown(error: &Error) -> bool {
    matches!(error, Error::NoSetting { reason, .. } if reason == NO_SUCH_SETTING)
}

impl SplitFlags {
    /// Returns the settings of splits: those of `conf` or else the defaults, with `--set-split`
    /// applied.
    pub(super) fn config(
        &self,
        conf: Option<&BrokerConf>,
        strategies: &[Settings],
    ) -> Result<split::Config, Error> {
        let mut config = split::Config::default();
        if let Some(conf) = conf {
            config = conf.splits()?;
        } else if strategies.iter().all(ModularLeader::leads) {
            // The modular load manager splits at once.
            config.hits = 0;
        }
        let mut changes = self.set_split.iter();
        changes.try_fold(config, |config, (key, text)| {
            change(&config, key, text).map_err(|reason| Error::NoSplitSetting {
                key: key.clone(),
                value: text.clone(),
                reason,
            })
        })
    }
}

impl ConstraintFlags {
    /// The file with constraints.
    pub(super) fn path(&self) -> Option<&Path> {
        self.constraints.as_deref()
    }

    pub(super) fn constraints(&self) -> Result<Constraints, Error> {
        let mut constraints = match &self.constraints {
            None => Constraints::default(),
            Some(path) => read_constraints(path)?,
        };
        constraints.drained.extend(self.drain.iter().cloned());
        // `resolve` adds the partitions, for which it needs the reports.
        for name in &self.pin {
            if let BundleName::Range(bundle) = name {
                constraints.pinned.insert(bundle.clone());
            }
        }
        let namespaces = self.exclude_namespace.iter().cloned();
        constraints.excluded_namespaces.extend(namespaces);
        Ok(constraints)
    }

    /// Returns the bundles of `--pin`. Only the reports tell which bundle a partition number means.
    fn pinned(&self, load: &ClusterLoad) -> Result<Vec<BundleId>, Error> {
        let reported = load
            .brokers
            .values()
            .flat_map(|report| report.bundles.keys());
        let find = |name: &BundleName| match name {
            BundleName::Range(bundle) => Ok(bundle.clone()),
            BundleName::Partition(partition) => partition.bundle(reported.clone()),
        };
        self.pin.iter().map(find).collect()
    }

    /// Returns the settings of reference mode, given the namespaces that these flags exclude.
    pub(super) fn reference(&self) -> Result<Reference, Error> {
        let text = self.constraints.as_deref().map(read_text).transpose()?;
        let table = text.and_then(|text| text.parse().ok());
        let reference = Reference::default().constrained_by(table.as_ref());
        Ok(reference.excluding(self.exclude_namespace.iter().map(Namespace::as_str)))
    }

    /// Expands the patterns in the constraints, and warns of names that no report has.
    ///
    /// # Errors
    ///
    /// [`Error::NoSuchBroker`] for an incomplete or mistyped name after `--drain`, with the names
    /// that may be meant.
    pub(super) fn resolve(
        &self,
        constraints: Constraints,
        load: &ClusterLoad,
        err: &mut dyn Write,
    ) -> Result<Constraints, Error> {
        let names = Names::from(load);
        let mut constraints = names.expand(constraints);
        let pinned = self.pinned(load)?;
        constraints.pinned.extend(pinned.iter().cloned());
        for Unknown { key, name } in names.unknown(&constraints) {
            let flag = match key {
                "drained" if self.drain.iter().any(|broker| broker.as_str() == name) => "drain",
                "pinned" if pinned.iter().any(|bundle| bundle.to_string() == name) => "pin",
                "excluded_namespaces"
                    if self
                        .exclude_namespace
                        .iter()
                        .any(|namespace| namespace.as_str() == name) =>
                {
                    "exclude-namespace"
                }
                _ => "",
            };
            if flag == "drain" {
                check_host(&BrokerId::new(&name)?, flag, load)?;
            }
            let source = match &self.constraints {
                Some(file) if flag.is_empty() => format!("{key} in {}", file.display()),
                _ if flag.is_empty() => format!("{key} in the broker.conf"),
                _ => format!("--{flag}"),
            };
            warn(err, &format!("no report has {name} ({source})"));
        }
        Ok(constraints)
    }
}
