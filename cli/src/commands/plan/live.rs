//! A plan by the load that the brokers of a running cluster report.

use super::flags::{ConstraintFlags, StrategyFlags};
use super::profiles::Input;
use crate::Error;
use crate::commands::live::load::LiveCluster;
use clap::Args;
use deedbook::planner::{DryRunResult, Strategy};
use std::io::Write;

/// The flags that choose the strategy, settings and constraints for a round in a running cluster.
#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(crate) struct StrategyChoice {
    /// Strategy: avg, threshold, overload, uniform, transfer, global, payback, greedy or count
    /// [default: the leader's; without one avg, or count if no broker reports its load]
    #[arg(long, value_name = "NAME")]
    strategy: Option<Strategy>,

    #[command(flatten)]
    strategy_flags: StrategyFlags,

    #[command(flatten)]
    constraint_flags: ConstraintFlags,
}

impl StrategyChoice {
    /// Computes what the strategy would do if the load stayed as it is, and where the bundles of
    /// drained brokers would go.
    pub(crate) fn plan(
        &self,
        cluster: &LiveCluster,
        err: &mut dyn Write,
    ) -> Result<Option<DryRunResult>, Error> {
        let strategy = self.strategy.unwrap_or_else(|| cluster.strategy());
        let strategies = self
            .strategy_flags
            .settings_from_leader(&[strategy], cluster.settings.as_ref())?;
        self.strategy_flags.warn(&strategies, err);
        let seen = cluster.view(strategies)?;
        let load = &seen.load;
        let context = &seen.context;
        let constraints = self.constraint_flags.constraints()?;
        let mut constraints = self.constraint_flags.resolve(constraints, load, err)?;
        cluster.constrain(&mut constraints);
        let input = Input::new(load, context, &constraints);
        let result = input.dry_runs(seen.strategies, None)?.0.pop();
        Ok(result.map(|result| super::drained::Drained::added_to(input, result)))
    }
}
