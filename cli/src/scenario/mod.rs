//! Scenario files in TOML: a cluster on which to try a strategy.

mod recording;
mod trace;

use crate::Error;
use crate::broker_conf::BrokerConf;
use crate::constraints::{Names, Unknown};
use crate::input::Input;
use crate::judge::MOVE_PRICE;
use crate::load::{REPORT_BYTES_MAX, as_text, read_text};
use crate::load_table::{self, TableFlags};
use crate::reference::Reference;
use crate::text::warn;
use crate::toml_input::{one_line, parse as parse_toml};
use crate::trials::{NO_STRATEGY, Variant};
use deedbook::ids::{BrokerId, Namespace};
use deedbook::planner::{Constraints, Mode, PlacementKind, Settings, Strategy, split};
use deedbook::sim::Reporting;
use deedbook::sim::load::{
    Described, DescribedBroker, DescribedNamespace, SyntheticHooks, SyntheticMetric,
};
use deedbook::sim::scenario::{CrashLoop, Deploy, Event, Rounds, Scenario};
use recording::{Recording, Sampling, recorded};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::mem;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A scenario with its strategies.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// What the scenario shows, in one line.
    pub(crate) about: String,
    pub(crate) scenario: Scenario,
    pub(crate) shedder: Settings,
    /// The alternatives with which the scenario's own strategy is compared.
    pub(crate) variants: Vec<Variant>,
    /// The text of the file.
    pub(crate) text: String,
    /// What was ignored or repaired in load reports.
    pub(crate) notes: Vec<String>,
    /// For a history of reports, the start time and directory name of each recorded load. Otherwise
    /// empty.
    pub(crate) moments: Vec<(Duration, String)>,
    /// Whether the load comes from a table of time, shard and load.
    pub(crate) is_trace: bool,
    sampling: Option<Sampling>,
    pub(crate) reference: Reference,
    /// The settings from `--broker-conf`, if that flag was given.
    conf: Option<BrokerConf>,
}

/// What all runs of a scenario have in common.
pub(crate) struct Setup {
    pub(crate) scenario: Scenario,
    pub(crate) reference: Reference,
    is_trace: bool,
}

impl Setup {
    /// The scenario for one run.
    pub(crate) fn seeded(&self, seed: u64) -> Scenario {
        let mut scenario = self.scenario.clone();
        scenario.seed = seed;
        if self.is_trace {
            trace::shuffle_owners(&mut scenario);
        }
        scenario
    }
}

/// The length of a recorded load, and the interval between its samples, both in rounds.
pub(crate) struct RecordedRounds {
    pub(crate) total: u32,
    pub(crate) per_sample: u32,
}

impl Loaded {
    /// Returns the length of the recorded load in rounds, or `None` unless the load is a table or a
    /// history of reports.
    pub(crate) fn recorded_rounds(&self) -> Option<RecordedRounds> {
        let Sampling { length, step } = self.sampling?;
        let interval = self.scenario.rounds.interval;
        Some(RecordedRounds {
            total: rounds_in(length, interval),
            per_sample: rounds_in(step, interval),
        })
    }

    /// Returns the cost, in points, of moving all traffic once in a run of `rounds` rounds. For a
    /// load table of more than a day, it is divided by the number of days. Moves add up over time
    /// while imbalance is averaged, so doing nothing would otherwise win every long run.
    pub(crate) fn move_price(&self, rounds: u32) -> f64 {
        let days = self.scenario.rounds.interval.as_secs_f64() * f64::from(rounds) / 86_400.0;
        if !self.is_trace || days <= 1.0 {
            return MOVE_PRICE;
        }
        // The price is rounded because `tune` prints it.
        (MOVE_PRICE / days * 1e4).round() / 1e4
    }

    pub(crate) fn setup(&self) -> Setup {
        Setup {
            scenario: self.scenario.clone(),
            reference: self.reference,
            is_trace: self.is_trace,
        }
    }

    /// Returns the placement that chooses a bundle's destination if the strategy does not.
    pub(crate) fn placement(&self) -> Option<PlacementKind> {
        self.scenario.placement.map(|(kind, _)| kind)
    }

    /// Takes the strategy, its settings and its schedule from the file of the brokers.
    pub(crate) fn apply_conf(&mut self, conf: BrokerConf) -> Result<(), Error> {
        let mode = self.shedder.mode();
        self.shedder = conf.settings(conf.strategy()?, mode)?;
        let placement = self.placement().or_else(|| conf.placement());
        let trace = self.sampling.filter(|_| self.is_trace);
        let scenario = &mut self.scenario;
        let Rounds { interval, max, .. } = scenario.rounds;
        scenario.placement = placement.map(|kind| (kind, mode));
        scenario.constraints = conf.constrain(mem::take(&mut scenario.constraints))?;
        scenario.rounds.interval = conf.interval()?.unwrap_or(scenario.rounds.interval);
        if let Some(trace) = trace.filter(|trace| max == rounds_in(trace.length, interval)) {
            // The run still lasts as long as the trace.
            scenario.rounds.max = rounds_in(trace.length, scenario.rounds.interval);
        }
        scenario.balance.cool_down = conf.cool_down()?.unwrap_or(scenario.balance.cool_down);
        scenario.check()?;
        self.reference = self.reference.configured_by(&conf)?;
        self.conf = Some(conf);
        Ok(())
    }

    /// Warns of settings that have no effect, and of recorded load that no round sees.
    pub(crate) fn warn(&self, err: &mut dyn Write) {
        if let Some(conf) = &self.conf {
            conf.warn(err);
        }
        self.warn_of_unused_reporting(err);
        self.warn_of_unseen_load(err);
    }

    /// Warns if the scenario delays or loses reports, but sets no interval for them. Without an
    /// interval no reports are sent, so none can be late or lost.
    pub(crate) fn warn_of_unused_reporting(&self, err: &mut dyn Write) {
        let reporting = &self.scenario.reporting;
        let needs_interval = reporting.offset.is_some()
            || !reporting.delay.is_zero()
            || reporting.loss_percent > 0.0;
        if needs_interval && reporting.interval.is_zero() {
            let warning = "`offset`, `delay` and `loss_percent` in [reporting] have no effect \
                           without `interval`";
            warn(err, warning);
        }
    }

    pub(crate) fn warn_of_unseen_load(&self, err: &mut dyn Write) {
        let Rounds { interval, max, .. } = self.scenario.rounds;
        // The round that is the first to see a moment, counted from 0.
        let round = |from: &Duration| from.as_nanos().div_ceil(interval.as_nanos().max(1));
        let rounds = self.moments.iter().map(|(from, _)| round(from));
        let mut seen = Vec::from_iter(rounds.filter(|round| *round < max.into()));
        seen.dedup();
        if seen.len() < self.moments.len() {
            let seen = seen.len();
            let all = self.moments.len();
            let advice = "run more rounds, or raise reports_every";
            let warning = format!("the rounds see only {seen} of {all} points in time; {advice}");
            warn(err, &warning);
        }
    }

    /// The settings of the brokers themselves, if their file was given.
    pub(crate) const fn conf(&self) -> Option<&BrokerConf> {
        self.conf.as_ref()
    }

    /// Returns the scenario's settings if it has this strategy and mode. Otherwise returns those of
    /// `--broker-conf`, or else the defaults.
    pub(crate) fn settings(&self, strategy: Strategy, mode: Mode) -> Result<Settings, Error> {
        if self.shedder.strategy() == strategy && self.shedder.mode() == mode {
            return Ok(self.shedder.clone());
        }
        match &self.conf {
            Some(conf) => conf.settings(strategy, mode),
            None => Ok(strategy.settings(mode)),
        }
    }

    /// The scenario's own strategy, as one of the variants.
    pub(crate) fn own_variant(&self) -> Variant {
        Variant::new(self.shedder.clone(), self.placement())
    }
}

/// The content of a scenario file, as deserialized.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    about: String,
    #[serde(default = "one")]
    seed: u64,
    /// Load reports, relative to this file: a file, a directory, or a directory of such
    /// directories, one for each moment.
    reports: Option<PathBuf>,
    /// The time from one of the directories in `reports` to the next.
    #[serde(default = "minute", with = "humantime_serde")]
    reports_every: Duration,
    /// A table of time, shard and load, relative to this file.
    trace: Option<PathBuf>,
    /// The average CPU usage to which the load of `trace` is scaled, in percent.
    trace_cpu_percent: Option<f64>,
    #[serde(default)]
    brokers: Vec<DescribedBroker>,
    #[serde(default)]
    namespaces: Vec<DescribedNamespace>,
    #[serde(default)]
    reporting: Reporting,
    /// The brokers that have each value of each label.
    #[serde(default)]
    labels: BTreeMap<String, BTreeMap<String, Vec<BrokerId>>>,
    #[serde(default)]
    move_costs: BTreeMap<Namespace, humantime_serde::Serde<Duration>>,
    #[serde(default)]
    metrics: BTreeMap<String, SyntheticMetric>,
    #[serde(default)]
    prepare: bool,
    #[serde(default)]
    hooks: Vec<SyntheticHooks>,
    /// The rounds before which another leader takes over.
    #[serde(default)]
    leader_changes: Vec<u32>,
    deploy: Option<Deploy>,
    #[serde(default)]
    crash_loops: Vec<CrashLoop>,
    #[serde(default, with = "humantime_serde")]
    hand_over: Option<Duration>,
    #[serde(default, with = "humantime_serde")]
    reconnect: Duration,
    #[serde(default, with = "humantime_serde")]
    undone_within: Option<Duration>,
    #[serde(default)]
    shedder: toml::Table,
    #[serde(default)]
    constraints: Constraints,
    #[serde(default)]
    rounds: RoundsForm,
    #[serde(default)]
    balance: BalanceForm,
    /// The placement that chooses a bundle's destination if the strategy does not. It runs in the
    /// strategy's mode.
    placement: Option<PlacementKind>,
    /// When bundles are split, and where.
    splits: Option<split::Config>,
    #[serde(default)]
    events: Vec<Event>,
    #[serde(default)]
    variants: Vec<VariantForm>,
}

/// A strategy to compare with that of the scenario.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct VariantForm {
    name: String,
    /// The strategy and its settings. Default: those of the scenario.
    shedder: Option<toml::Table>,
    /// The placement of this variant. Default: that of the scenario.
    placement: Option<PlacementKind>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct RoundsForm {
    #[serde(with = "humantime_serde")]
    interval: Option<Duration>,
    max: Option<u32>,
    quiet: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct BalanceForm {
    moves_per_round_max: Option<usize>,
    moves_at_once_max: Option<usize>,
    moves_per_hour_max: Option<usize>,
    moves_per_broker_hour_max: Option<usize>,
    #[serde(with = "humantime_serde")]
    cool_down: Option<Duration>,
    #[serde(with = "humantime_serde")]
    roll_out_pause: Option<Duration>,
}

/// How many rounds begin within a time.
fn rounds_in(time: Duration, interval: Duration) -> u32 {
    let rounds = time.as_nanos().div_ceil(interval.as_nanos().max(1));
    rounds.try_into().unwrap_or(u32::MAX)
}

const fn one() -> u64 {
    1
}

const fn minute() -> Duration {
    Duration::from_secs(60)
}

/// Reads a scenario with its strategy from TOML. It must describe its cluster itself.
///
/// # Errors
///
/// The reason in one line.
pub fn parse_scenario(toml: &str) -> Result<(Scenario, Settings), String> {
    let (file, shedder) = parse(toml)?;
    let scenario = file.described()?;
    Ok((file.complete(scenario, &shedder)?, shedder))
}

fn parse(toml: &str) -> Result<(File, Settings), String> {
    let file: File = parse_toml(toml).map_err(|error| error.to_string())?;
    let shedder = settings(file.shedder.clone())?;
    if needs_placement(&shedder) && file.placement.is_none() {
        let strategy = shedder.strategy();
        return Err(format!("the {strategy} strategy {NEEDS_PLACEMENT}"));
    }
    if let Some(percent) = file.trace_cpu_percent
        && (file.trace.is_none() || !(1.0..=100.0).contains(&percent))
    {
        return Err("`trace_cpu_percent` needs `trace`, and must be from 1 to 100".to_owned());
    }
    Ok((file, shedder))
}

/// Reads a scenario file and the load reports that it names. `conf` is the path of `broker.conf`,
/// which is skipped if it lies among the reports.
pub(crate) fn read(path: &Path, conf: Option<&Path>) -> Result<Loaded, Error> {
    read_with(path, conf, &TableFlags::default())
}

/// Reads a scenario like [`read`], with the flags that say how to read a table of load.
pub(crate) fn read_with(
    path: &Path,
    conf: Option<&Path>,
    flags: &TableFlags,
) -> Result<Loaded, Error> {
    let (text, piped_table) = if path == Path::new("-") {
        read_standard_input(path)?
    } else {
        (read_file(path)?, None)
    };
    let no_scenario = |reason| Error::NoScenario {
        path: path.to_owned(),
        reason,
    };
    let (file, shedder) = parse(&text).map_err(no_scenario)?;
    if file.trace.is_none() && (flags.columns.is_some() || flags.values.is_some()) {
        return Err(Error::Apart {
            flag: if flags.columns.is_some() {
                "--columns"
            } else {
                "--values"
            },
            reason: "needs a table of load, such as a .csv file",
        });
    }
    let about = file.about.clone();
    let variants = file
        .variants
        .iter()
        .map(|form| form.variant(&shedder, file.placement));
    let variants = variants.collect::<Result<_, _>>().map_err(no_scenario)?;
    let Recording {
        scenario,
        mut notes,
        moments,
        sampling,
    } = file.cluster(path, conf, flags, piped_table)?;
    let is_trace = file.trace.is_some();
    let has_rounds_max = file.rounds.max.is_some();
    let mut scenario = file.complete(scenario, &shedder).map_err(no_scenario)?;
    if let Some(Sampling { length, step }) = sampling.filter(|_| !has_rounds_max) {
        let rounds = &mut scenario.rounds;
        rounds.max = if is_trace {
            rounds_in(length, rounds.interval)
        } else {
            let before_last = rounds_in(length - step, rounds.interval);
            rounds.max.max(before_last.saturating_add(1))
        };
    }
    let names = Names::from(&scenario);
    scenario.constraints = names.expand(scenario.constraints);
    let unknown = names.unknown(&scenario.constraints);
    notes.extend(unknown.iter().map(|entry| {
        let Unknown { key, name } = entry;
        format!("the cluster has no {name} ({key} in [constraints])")
    }));
    let table = text.parse::<toml::Table>().unwrap_or_default();
    let constraints = table.get("constraints").and_then(toml::Value::as_table);
    Ok(Loaded {
        reference: Reference::default().constrained_by(constraints),
        about,
        scenario,
        shedder,
        variants,
        text,
        notes,
        moments,
        is_trace,
        sampling,
        conf: None,
    })
}

/// Returns the TOML of a scenario. For a table or load reports, returns a scenario that names them
/// and has defaults for everything else.
fn read_file(path: &Path) -> Result<String, Error> {
    match path.components().next_back().zip(key_for_load(path)) {
        Some((name, key)) => {
            let name = name.as_os_str().to_string_lossy();
            Ok(format!("{key} = {}\n", toml::Value::from(name.as_ref())))
        }
        None => read_text(path),
    }
}

/// Reads the TOML of a scenario from standard input. If the input is a table, returns a scenario
/// that names it, and the open stream, because standard input cannot be opened twice.
fn read_standard_input(path: &Path) -> Result<(String, Option<Input<'static>>), Error> {
    let input = load_table::open(io::stdin()).map_err(Error::reading(path))?;
    let has_no_keys = !input.head().contains(&b'=');
    if load_table::has_table(&input, has_no_keys) {
        return Ok(("trace = \"-\"\n".to_owned(), Some(input)));
    }
    let mut bytes = Vec::new();
    let mut reader = input.into_reader().take(REPORT_BYTES_MAX + 1);
    reader
        .read_to_end(&mut bytes)
        .map_err(Error::reading(path))?;
    Ok((as_text(path, &bytes)?, None))
}

impl VariantForm {
    fn variant(&self, own: &Settings, placement: Option<PlacementKind>) -> Result<Variant, String> {
        let placement = self.placement.or(placement);
        let is_none = |table: &toml::Table| {
            table.len() == 1 && table.get("strategy") == Some(&NO_STRATEGY.into())
        };
        let variant = match &self.shedder {
            None => Variant::new(own.clone(), placement),
            Some(table) if is_none(table) => Variant::without_strategy(placement),
            Some(table) => Variant::new(settings(table.clone())?, placement),
        };
        Ok(Variant {
            name: self.name.clone(),
            ..variant
        })
    }
}

/// Returns the key by which a scenario would name the load at a path, or `None` if the path is a
/// scenario itself.
fn key_for_load(path: &Path) -> Option<&'static str> {
    if load_table::is_table(path) {
        return Some("trace");
    }
    has_reports(path).then_some("reports")
}

/// Whether a path leads to load reports: a directory, or a file that is not TOML.
fn has_reports(path: &Path) -> bool {
    let is_named_toml = path
        .extension()
        .is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
    let is_toml = || read_text(path).is_ok_and(|text| parse_toml::<toml::Table>(&text).is_ok());
    path.is_dir() || path.is_file() && !is_named_toml && !is_toml()
}

impl File {
    /// Builds the scenario's cluster with its load: from the table in `trace`, from the load
    /// reports in `reports`, or else from the brokers and namespaces that the file lists.
    fn cluster(
        &self,
        path: &Path,
        conf: Option<&Path>,
        flags: &TableFlags,
        piped_table: Option<Input<'_>>,
    ) -> Result<Recording, Error> {
        let no_scenario = |reason| Error::NoScenario {
            path: path.to_owned(),
            reason,
        };
        let directory = path.parent().unwrap_or(Path::new(""));
        match (&self.trace, &self.reports) {
            (Some(trace), None) if self.namespaces.is_empty() => {
                let interval = self.rounds.interval.unwrap_or(Rounds::default().interval);
                let table = load_table::read(&directory.join(trace), piped_table, flags, interval)?;
                let cpu_percent = self.trace_cpu_percent.unwrap_or(trace::CPU_PERCENT);
                trace::traced(table, interval, &self.brokers, cpu_percent).map_err(no_scenario)
            }
            (None, Some(reports)) if self.brokers.is_empty() && self.namespaces.is_empty() => {
                let others = Vec::from_iter(conf.into_iter().chain([path]));
                recorded(&directory.join(reports), self.reports_every, &others)
            }
            _ => Ok(Recording {
                scenario: self.described().map_err(no_scenario)?,
                notes: Vec::new(),
                moments: Vec::new(),
                sampling: None,
            }),
        }
    }

    /// Builds a synthetic cluster from the brokers and namespaces that the file lists. Fails if the
    /// file lists no brokers, or also names a trace or reports.
    fn described(&self) -> Result<Scenario, String> {
        if self.trace.is_some() {
            let reason = "it has both `trace` and reports or namespaces; keep one of them";
            return Err(reason.to_owned());
        }
        if self.reports.is_some() {
            let reason = "it has both `reports` and brokers or namespaces; keep one of them";
            return Err(reason.to_owned());
        }
        if self.brokers.is_empty() {
            return Err("it has neither `reports` nor `brokers`".to_owned());
        }
        let described = Described {
            brokers: self.brokers.clone(),
            namespaces: self.namespaces.clone(),
        };
        Scenario::synthetic(&described).map_err(|error| error.to_string())
    }

    /// Adds the labels of brokers, the metrics and the costs of moves.
    fn add_profiles(&self, scenario: &mut Scenario) -> Result<(), String> {
        for (key, values) in &self.labels {
            for (value, brokers) in values {
                for broker in brokers {
                    if !scenario.load.has(broker) {
                        return Err(format!("the cluster has no {broker} (in [labels.{key}])"));
                    }
                    scenario.load.set_label(broker.clone(), key, value);
                }
            }
        }
        let namespaces = scenario.namespaces().map_err(|error| error.to_string())?;
        for (name, metric) in &self.metrics {
            let mut named = metric.fixed.keys().chain(metric.per_message.keys());
            if let Some(other) = named.find(|namespace| !namespaces.contains_key(*namespace)) {
                return Err(format!("the cluster has no {other} (in [metrics.{name}])"));
            }
            scenario.load.set_metric(name, metric.clone());
        }
        for (namespace, cost) in &self.move_costs {
            if !namespaces.contains_key(namespace) {
                return Err(format!("the cluster has no {namespace} (in [move_costs])"));
            }
            scenario.load.set_move_cost(namespace.clone(), **cost);
        }
        Ok(())
    }

    /// Applies all settings of the file other than its cluster to `scenario`, and validates the
    /// result.
    fn complete(self, mut scenario: Scenario, shedder: &Settings) -> Result<Scenario, String> {
        self.add_profiles(&mut scenario)?;
        scenario.placement = self.placement.map(|kind| (kind, shedder.mode()));
        scenario.seed = self.seed;
        scenario.constraints = self.constraints;
        scenario.events = self.events;
        scenario.splits = self.splits;
        let usual = Rounds::default();
        scenario.rounds = Rounds {
            interval: self.rounds.interval.unwrap_or(usual.interval),
            max: self.rounds.max.unwrap_or(usual.max),
            quiet: self.rounds.quiet.unwrap_or(usual.quiet),
        };
        scenario.reporting = self.reporting;
        scenario.hand_over = self.hand_over.unwrap_or(scenario.hand_over);
        scenario.reconnect = self.reconnect;
        if self.prepare {
            scenario.prepare_hand_overs();
        }
        for hooks in &self.hooks {
            scenario.add_hooks(hooks.clone());
        }
        for round in &self.leader_changes {
            scenario.change_leader(*round);
        }
        if let Some(deploy) = &self.deploy {
            scenario
                .add_deploy(deploy)
                .map_err(|error| error.to_string())?;
        }
        for crash_loop in &self.crash_loops {
            scenario.add_crash_loop(crash_loop);
        }
        scenario.undone_within = self.undone_within.unwrap_or(scenario.undone_within);
        let form = self.balance;
        let balance = &mut scenario.balance;
        let limits = [
            (form.moves_per_round_max, &mut balance.moves_per_round_max),
            (form.moves_at_once_max, &mut balance.moves_at_once_max),
            (form.moves_per_hour_max, &mut balance.moves_per_hour_max),
            (
                form.moves_per_broker_hour_max,
                &mut balance.moves_per_broker_hour_max,
            ),
        ];
        for (given, limit) in limits {
            *limit = given.unwrap_or(*limit);
        }
        balance.cool_down = form.cool_down.unwrap_or(balance.cool_down);
        if let Some(pause) = form.roll_out_pause {
            scenario.set_roll_out_pause(pause);
        }
        scenario.check().map_err(|error| error.to_string())?;
        Ok(scenario)
    }
}

/// The end of the error message for a strategy that needs a placement and has none.
const NEEDS_PLACEMENT: &str =
    "in mode reference chooses no destinations; set `placement` to choose them";

/// Parses the settings of a strategy. The default is the avg strategy.
fn settings(mut table: toml::Table) -> Result<Settings, String> {
    let name = || Strategy::default().name().into();
    table.entry("strategy").or_insert_with(name);
    table.try_into().map_err(|error| one_line(&error))
}

/// Whether a strategy leaves destinations to a placement.
pub(crate) fn needs_placement(settings: &Settings) -> bool {
    let open = matches!(
        settings.strategy(),
        Strategy::Threshold | Strategy::Overload | Strategy::Uniform
    );
    open && settings.mode() == Mode::Reference
}
