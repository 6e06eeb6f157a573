//! `deedbook plan`: which bundles should move, and why the others stay.

mod commands;
mod compared;
mod coverage;
mod details;
mod drained;
mod explained;
mod flags;
mod kept;
pub(crate) mod live;
mod measured;
mod memory;
mod merge_reasons;
mod names;
mod notes;
mod output;
mod profiles;
mod scoring;
mod splits;
mod text;
mod verdict;

pub(super) use flags::number;

use super::live::load::{LiveCluster, PlanInput};
use crate::broker_conf::{BrokerConf, BrokerConfFlag};
use crate::engine::is_address;
use crate::load::read_reports;
use crate::printer::Printer;
use crate::text::{Details, warn};
use crate::{Error, Status};
use clap::Args;
use commands::Tool;
use compared::Compared;
use coverage::{Coverage, Source, accuracy};
use deedbook::planner::{Context, DryRunResult, Settings, Strategy, split};
use deedbook::pulsar::reports::Note;
use drained::Drained;
use explained::Explained;
use flags::{ConstraintFlags, SplitFlags, StrategyFlags};
use measured::{Measured, Size};
use names::SubjectName;
use output::Output;
use profiles::Input;
use splits::Splits;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Show which bundles should move, and why the others stay
///
/// Reads the brokers' load reports and feeds them to a strategy round after round, as if the
/// load stayed the same, until bundles move or it is clear that none will. The avg strategy scores
/// each broker by its most utilised resource, pairs the highest score with the lowest, the second
/// highest with the second lowest and so on, and balances a pair that differs by enough for long
/// enough. --compare shows what the other strategies would do. Bundles that are too big for any
/// broker are listed with the keys at which to split them.
///
/// This command changes nothing. The keys and defaults of each strategy are listed at the end.
#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
#[command(after_long_help = crate::help::PLAN)]
pub(crate) struct Plan {
    /// Load reports or Prometheus scrapes: files, or directories with a file for each broker; - is
    /// standard input. Or the address of a running cluster, such as etcd://10.0.0.1:2379/brokers/
    ///
    /// A file with load exported from Apache Pulsar may hold one report, an array, an object keyed
    /// by broker, or one report on each line, and may be compressed with gzip. A .json or .prom
    /// file without load is an error, because a plan for half a cluster would be wrong.
    #[arg(value_name = "PATH", required_unless_present = "generate")]
    paths: Vec<PathBuf>,

    /// Strategy: avg, threshold, overload, uniform, transfer, global, payback, greedy or count.
    /// Several, separated by commas, are compared [default: the strategy of --broker-conf or of the
    /// cluster's leader, or avg]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    strategy: Vec<Strategy>,

    /// Metrics, labels and move costs of the brokers, as JSON, such as
    /// {"broker-1:8080": {"labels": {"zone": "a"}}}
    #[arg(long, value_name = "FILE", conflicts_with = "generate")]
    profiles: Option<PathBuf>,

    /// Compare all strategies except count, with one line for each
    #[arg(long)]
    compare: bool,

    /// Explain the decision for one bundle or broker; also accepts a broker's URL or a topic
    ///
    /// Each partition or segment of a Pulsar topic has its own key. To explain such a topic, name
    /// one of them, as in acme/orders/eu-partition-0.
    #[arg(long, value_name = "BUNDLE|BROKER|TOPIC")]
    explain: Option<SubjectName>,

    /// Print only the commands that carry out the plan, one per line: pulsar-admin, or deedbook
    /// cluster for an address
    #[arg(long, conflicts_with = "generate")]
    commands: bool,

    #[command(flatten)]
    details: Details,

    /// Generate a cluster, such as 1000x1000000, instead of reading reports, and measure the time
    /// and memory of each strategy
    #[arg(
        long,
        value_name = "BROKERSxBUNDLES",
        hide = true,
        conflicts_with_all = ["paths", "compare", "explain", "max_age"]
    )]
    generate: Option<Size>,

    /// Random seed for --generate
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1,
        hide = true,
        requires = "generate"
    )]
    seed: u64,

    #[command(flatten)]
    broker_conf: BrokerConfFlag,

    #[command(flatten)]
    strategy_flags: StrategyFlags,

    #[command(flatten)]
    constraint_flags: ConstraintFlags,

    #[command(flatten)]
    split_flags: SplitFlags,

    /// Ignore reports that are older than the newest by more than this, such as 10m [default: use
    /// all reports]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    max_age: Option<Duration>,
}

impl Plan {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        self.check()?;
        let mut constraints = self.constraint_flags.constraints()?;
        let conf = self.broker_conf.read()?;
        let live = LiveCluster::at(&self.paths, printer.err)?;
        let strategies = match live.as_ref().filter(|_| conf.is_none()) {
            Some(live) => self.live_strategies(live)?,
            None => self.strategies(conf.as_ref())?,
        };
        let splits = self.split_flags.config(conf.as_ref(), &strategies)?;
        self.strategy_flags.warn(&strategies, printer.err);
        let mut reference = self.constraint_flags.reference()?;
        if let Some(conf) = conf {
            reference = reference.configured_by(&conf)?;
            constraints = conf.constrain(constraints)?;
            conf.warn(printer.err);
        }
        if let Some(size) = self.generate {
            let measured = Measured::new(size, self.seed, strategies, &constraints, printer.err)?;
            printer.print(&measured)?;
            return Ok(Status::Good);
        }
        let (seen, notes, source) = match &live {
            Some(live) => (live.leader_view(strategies)?, Vec::new(), Source::Cluster),
            None => self.load(strategies, printer.err)?,
        };
        let load = seen.load;
        let mut context = seen.context;
        let strategies = seen.strategies;
        if let Some(path) = &self.profiles {
            context.profiles.extend(profiles::read(path, &load)?);
        }
        let mut constraints = self
            .constraint_flags
            .resolve(constraints, &load, printer.err)?;
        if let Some(live) = &live {
            live.constrain(&mut constraints);
        }
        let reference = (source != Source::Cluster).then_some(reference);
        let input = Input::new(&load, &context, &constraints);
        let (results, findings) = input.dry_runs(strategies, reference)?;
        let Some(first) = results.first() else {
            return Ok(Status::Good);
        };
        let drained = Drained::new(input, first);
        let mut gaps = Coverage::new(&load, &constraints, &notes, source).gaps(&drained);
        gaps.extend(live.iter().flat_map(LiveCluster::caveats));
        let accuracy = results.iter().find_map(|result| accuracy(result, source));
        if self.commands || self.explain.is_some() || self.is_comparison() {
            // These outputs have no verdict that could mention the gaps.
            gaps.iter().for_each(|gap| warn(printer.err, gap));
            self.print_with_drains(printer, input, results, splits)?;
            if let Some(accuracy) = accuracy.filter(|_| !self.commands) {
                let _ = writeln!(printer.err, "{accuracy}");
            }
        } else {
            let splits = Splits::new(&load, splits)?;
            let unit = verdict::unit(&first.settings, &load);
            let mut output =
                Output::new(&load, first.clone(), drained, splits, notes, self.details);
            output.accuracy = accuracy;
            printer.print(&output.with_findings(findings).with_verdict(unit, gaps))?;
        }
        Ok(Status::Good)
    }

    /// Reads the load from the given files. Returns the input of the plan, notes on what was
    /// ignored or repaired, and the kind of source.
    fn load(
        &self,
        strategies: Vec<Settings>,
        err: &mut dyn Write,
    ) -> Result<(PlanInput, Vec<Note>, Source), Error> {
        let others = [
            self.broker_conf.path(),
            self.constraint_flags.path(),
            self.profiles.as_deref(),
        ];
        let others: Vec<&Path> = others.into_iter().flatten().collect();
        let mut reports = read_reports(&self.paths, &others)?;
        let cluster = reports.take_cluster(self.max_age, &strategies);
        for warning in &reports.warnings {
            warn(err, warning);
        }
        let source = if reports.is_from_topics() {
            Source::LoadTopics
        } else {
            Source::Reports
        };
        let (load, notes) = cluster?;
        let seen = PlanInput {
            load,
            context: Context::default(),
            strategies,
        };
        Ok((seen, notes, source))
    }

    /// Fails if the arguments cannot be used together, or if one of the paths is a scenario, which
    /// belongs to `deedbook simulate`.
    fn check(&self) -> Result<(), Error> {
        let refuse = |flag, reason| Err(Error::Apart { flag, reason });
        let is_scenario = |path: &PathBuf| {
            path.extension()
                .is_some_and(|extension| extension == "toml")
                && crate::scenario::read(path, None).is_ok()
        };
        if self.paths.iter().any(is_scenario) {
            return refuse(
                "plan",
                "takes load reports; to run a scenario, use `deedbook simulate`",
            );
        }
        if self.commands && self.is_comparison() {
            return refuse(
                "--commands",
                "prints a single plan; choose its strategy with --strategy",
            );
        }
        if self.commands && self.explain.is_some() {
            return refuse(
                "--commands",
                "prints nothing else; run --explain without it",
            );
        }
        Ok(())
    }

    /// Whether several strategies are asked for.
    const fn is_comparison(&self) -> bool {
        self.compare || self.strategy.len() > 1
    }

    /// Adds the moves from drained brokers to each result, and prints the output of `--compare`,
    /// `--explain` or `--commands`.
    fn print_with_drains(
        &self,
        printer: &mut Printer<'_>,
        input: Input<'_>,
        results: Vec<DryRunResult>,
        splits: split::Config,
    ) -> Result<(), Error> {
        let load = input.load;
        let results = Vec::from_iter(
            results
                .into_iter()
                .map(|result| Drained::added_to(input, result)),
        );
        if self.is_comparison() && self.explain.is_none() {
            let results = profiles::measure(input, results);
            return printer.print(&Compared::new(load, results, self.details));
        }
        let splits = Splits::new(load, splits)?;
        if let Some(name) = &self.explain {
            return printer.print(&Explained::new(&name.find(load)?, &results, splits, load));
        }
        let address = self.paths.iter().find(|path| is_address(path));
        let address = address.and_then(|address| address.to_str());
        let tool = address.map_or(Tool::PulsarAdmin, Tool::Deedbook);
        let commands = results
            .iter()
            .flat_map(|result| tool.commands(&result.plan, &splits));
        let commands = Vec::from_iter(commands);
        let without_port = load
            .brokers
            .keys()
            .find(|broker| !broker.as_str().contains(':'));
        if commands.is_empty() {
            let _ = writeln!(
                printer.err,
                "nothing to do: no bundle moves, and none is split"
            );
        } else if let (Some(broker), None) = (without_port, address) {
            let advice = "--destinationBroker needs host:port; name each scrape HOST:PORT.prom";
            let warning = format!("the input has no port for {broker}, and {advice}");
            warn(printer.err, &warning);
        }
        printer.print_list("commands", commands.into_iter().map(Ok))
    }

    /// Returns the strategies to plan with for a running cluster. The default is the leader's
    /// strategy, with the leader's settings.
    fn live_strategies(&self, live: &LiveCluster) -> Result<Vec<Settings>, Error> {
        let asked = match self.strategy.as_slice() {
            [] if self.compare => Strategy::all().collect(),
            [] => vec![live.strategy()],
            chosen => chosen.to_vec(),
        };
        self.strategy_flags
            .settings_from_leader(&asked, live.settings.as_ref())
    }

    /// The strategies to use, with their settings.
    fn strategies(&self, conf: Option<&BrokerConf>) -> Result<Vec<Settings>, Error> {
        let asked = match (self.strategy.as_slice(), conf) {
            ([], _) if self.compare || self.generate.is_some() => Strategy::all().collect(),
            ([], Some(conf)) => vec![conf.strategy()?],
            ([], None) => vec![Strategy::Avg],
            (chosen, _) => chosen.to_vec(),
        };
        self.strategy_flags.settings(&asked, conf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use deedbook::planner::avg::{Config, Weights};
    use deedbook::planner::{Constraints, Mode};

    #[derive(Parser)]
    struct Only {
        #[command(flatten)]
        plan: Plan,
    }

    fn parse(flags: &str) -> Plan {
        let flags = ["plan"].into_iter().chain(flags.split_whitespace());
        Only::try_parse_from(flags).unwrap().plan
    }

    #[test]
    fn flag_defaults_match_the_library() {
        let plan = parse("directory");
        assert_eq!(plan.strategy_flags.avg_config(), Config::default());
        assert_eq!(
            plan.constraint_flags.constraints().unwrap(),
            Constraints::default()
        );
        let plan = parse("directory --compare");
        let all = Vec::from_iter(Strategy::all().map(|strategy| strategy.settings(Mode::Safe)));
        assert_eq!(plan.strategies(None).unwrap(), all);
    }

    #[test]
    fn each_flag_sets_its_setting() {
        let plan = parse(
            "directory --mode reference --low-threshold 1 --high-threshold 2 \
            --low-hits 3 --high-hits 4 --max-unload-ratio 0.5 --min-message-rate 6 \
            --min-throughput 7 --cpu-weight 8 --direct-memory-weight 9 \
            --bandwidth-in-weight 10 --bandwidth-out-weight 11",
        );
        let expected = Config {
            mode: Mode::Reference,
            low_threshold_points: 1.0,
            high_threshold_points: 2.0,
            low_hits: 3,
            high_hits: 4,
            unload_ratio_max: 0.5,
            message_rate_min: 6.0,
            throughput_min: 7.0,
            weights: Weights {
                cpu: 8.0,
                direct_memory: 9.0,
                bandwidth_in: 10.0,
                bandwidth_out: 11.0,
            },
            ..Config::default()
        };
        assert_eq!(plan.strategy_flags.avg_config(), expected);
    }

    #[test]
    fn set_flag_changes_any_setting_of_any_strategy() {
        for strategy in Strategy::all().chain([Strategy::Count]) {
            let settings = strategy.settings(Mode::Safe);
            let value = serde_json::to_value(&settings).unwrap();
            let keys = value.as_object().unwrap().iter();
            for (key, value) in keys.filter(|(key, value)| *key != "strategy" && !value.is_object())
            {
                let value = match value {
                    serde_json::Value::Null => "3".to_owned(),
                    serde_json::Value::String(text) => text.clone(),
                    other => other.to_string(),
                };
                let plan = parse(&format!(
                    "directory --strategy {strategy} --set {key}={value}"
                ));
                plan.strategies(None).unwrap();
            }
        }
        let plan =
            parse("directory --strategy threshold --set weights.cpu=2 --set threshold_points=3");
        let Settings::Threshold(config) = &plan.strategies(None).unwrap()[0] else {
            panic!("another strategy");
        };
        assert_eq!((config.weights.cpu, config.threshold_points), (2.0, 3.0));
        for wrong in [
            "strategy=avg",
            "weights=1",
            "threshold=1",
            "threshold_points=high",
        ] {
            let plan = parse(&format!("directory --strategy threshold --set {wrong}"));
            assert!(plan.strategies(None).is_err(), "{wrong}");
        }
    }
}
