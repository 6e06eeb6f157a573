//! A plan by the load that the brokers of a running cluster report.

use super::commands::AdminCommand;
use super::drained::Drained;
use super::flags::{ConstraintFlags, StrategyFlags};
use super::profiles::dry_runs;
use super::splits::Splits;
use crate::Error;
use crate::commands::cluster::{Choice, Seen};
use clap::Args;
use deedbook::planner::{DryRunResult, Plan, Settings, Strategy};
use std::io::Write;
use std::path::Path;

/// Which strategy decides, and by which rules.
#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct Deciding {
    /// Strategy: avg, threshold, overload, uniform, transfer, global, payback, greedy or count
    /// [default: avg, or count if no broker reports its load]
    #[arg(long, value_name = "NAME")]
    strategy: Option<Strategy>,

    #[command(flatten)]
    strategy_flags: StrategyFlags,

    #[command(flatten)]
    constraint_flags: ConstraintFlags,
}

impl Deciding {
    /// The strategy with its settings, and whether the user has named it.
    pub(crate) fn strategies(&self, err: &mut dyn Write) -> Result<(Vec<Settings>, Choice), Error> {
        let strategy = self.strategy.unwrap_or_default();
        let settings = self.strategy_flags.settings(&[strategy], None)?;
        self.strategy_flags.warn(&settings, err);
        Ok((
            settings,
            self.strategy.map_or(Choice::Default, |_| Choice::Named),
        ))
    }

    /// What the strategy would do if the load stayed as it is, and where the bundles of drained
    /// brokers would go.
    pub(crate) fn plan(
        &self,
        seen: Seen,
        err: &mut dyn Write,
    ) -> Result<Option<DryRunResult>, Error> {
        let Seen {
            load,
            context,
            strategies,
        } = seen;
        let constraints = self.constraint_flags.constraints()?;
        let constraints = self.constraint_flags.resolve(constraints, &load, err)?;
        let result = dry_runs(&load, &context, &constraints, strategies)?.0.pop();
        Ok(result.map(|result| {
            let drained = Drained::new(&load, &context.profiles, &constraints, &result);
            drained.added_to(result, &load)
        }))
    }
}

/// The commands of `deedbook cluster` that carry out a plan, in its order. Splits come last.
pub(super) fn commands(
    address: &Path,
    plan: &Plan,
    drained: &Drained,
    splits: &Splits,
) -> Vec<AdminCommand> {
    let address = address.to_string_lossy();
    let command = |name: &str, bundle: String, options: &[String]| {
        let words = ["deedbook", "cluster", &*address, name, &*bundle];
        AdminCommand::quoted(words.into_iter().chain(options.iter().map(String::as_str)))
    };
    let moves = plan.moves.iter().chain(&drained.moves);
    let moves = moves.map(|one| {
        let to = ["--to".to_owned(), one.to.to_string()];
        command("transfer", one.bundle.to_string(), &to)
    });
    let unloads = plan.unloads.iter();
    let unloads = unloads.map(|one| command("unload", one.bundle.to_string(), &[]));
    let splits = splits.planned.iter().map(|split| {
        let cuts = split.cuts.iter();
        let cuts: Vec<_> = cuts
            .flat_map(|cut| ["--at".to_owned(), cut.to_string()])
            .collect();
        command("split", split.bundle.to_string(), &cuts)
    });
    moves.chain(unloads).chain(splits).collect()
}
