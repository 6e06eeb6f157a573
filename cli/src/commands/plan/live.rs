//! A plan by the load that the brokers of a running cluster report.

use super::flags::{ConstraintFlags, StrategyFlags};
use super::profiles::Input;
use crate::Error;
use crate::commands::cluster::{Choice, Seen};
use clap::Args;
use deedbook::planner::{DryRunResult, Settings, Strategy};
use std::io::Write;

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
        let choice = self.strategy.map_or(Choice::Default, |_| Choice::Named);
        Ok((settings, choice))
    }

    /// What the strategy would do if the load stayed as it is, and where the bundles of drained
    /// brokers would go.
    pub(crate) fn plan(
        &self,
        seen: Seen,
        err: &mut dyn Write,
    ) -> Result<Option<DryRunResult>, Error> {
        let (load, context) = (&seen.load, &seen.context);
        let constraints = self.constraint_flags.constraints()?;
        let constraints = self.constraint_flags.resolve(constraints, load, err)?;
        let input = Input::new(load, context, &constraints);
        let result = input.dry_runs(seen.strategies, None)?.0.pop();
        Ok(result.map(|result| super::drained::Drained::added_to(input, result)))
    }
}
