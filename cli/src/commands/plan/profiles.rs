//! Plans with the metrics, labels and move costs of brokers.

use crate::Error;
use crate::json::{Budget, explain};
use crate::load::read_text;
use crate::reference::Reference;
use deedbook::ids::Namespace;
use deedbook::planner::payback::Forecast;
use deedbook::planner::{
    ClusterLoad, Constraints, Context, DryRun, DryRunResult, Findings, Profiles, Settings,
};
use std::path::Path;

/// Reads the profiles of brokers that have a report.
pub(super) fn read(path: &Path, load: &ClusterLoad) -> Result<Profiles, Error> {
    let refuse = |reason| Error::NoProfiles {
        path: path.to_owned(),
        reason,
    };
    let text = read_text(path)?;
    Budget::default().check(&text).map_err(refuse)?;
    let profiles: Profiles =
        serde_json::from_str(&text).map_err(|error| refuse(explain(&error, &text)))?;
    match profiles
        .keys()
        .find(|broker| !load.brokers.contains_key(*broker))
    {
        Some(broker) => Err(refuse(format!("{broker} has no load report"))),
        None => Ok(profiles),
    }
}

/// The load, context and constraints from which a plan is made.
#[derive(Clone, Copy, Debug)]
pub(super) struct Input<'a> {
    pub(super) load: &'a ClusterLoad,
    pub(super) context: &'a Context,
    pub(super) constraints: &'a Constraints,
}

impl<'a> Input<'a> {
    pub(super) fn new(
        load: &'a ClusterLoad,
        context: &'a Context,
        constraints: &'a Constraints,
    ) -> Self {
        Self {
            load,
            context,
            constraints,
        }
    }

    /// Makes a dry run of each strategy with the same load. Returns their results, and the findings
    /// of the first that has any. `reference` is given if the load is that of Pulsar's brokers.
    pub(super) fn dry_runs(
        self,
        strategies: Vec<Settings>,
        reference: Option<Reference>,
    ) -> Result<(Vec<DryRunResult>, Option<Findings>), Error> {
        let mut results = Vec::new();
        let mut findings = None;
        for settings in strategies {
            if let Some(reference) = reference
                && let Some(result) = reference.dry_run(&settings, self.load, self.constraints)?
            {
                results.push(result);
                continue;
            }
            let mut run = dry_run_as_leader(settings, self.context.clone())?;
            while run.round(self.load, self.constraints) {}
            findings = findings.or_else(|| run.findings().cloned());
            results.push(run.finish(self.load));
        }
        Ok((results, findings))
    }
}

/// Evaluates all plans in the same way, using the application's metrics and the weights and
/// placement rules of `payback`. Returns each result with the namespaces that still violate a
/// placement rule.
pub(super) fn measure(
    input: Input<'_>,
    results: Vec<DryRunResult>,
) -> Vec<(DryRunResult, Vec<Namespace>)> {
    let load = input.load;
    let profiles = &input.context.profiles;
    let config = results.iter().find_map(|result| match &result.settings {
        Settings::Payback(config) => Some(config.clone()),
        _ => None,
    });
    let config = config.unwrap_or_default();
    let has_metrics = profiles.values().any(|profile| !profile.metrics.is_empty());
    let mut staying: Vec<_> = load.brokers.keys().cloned().collect();
    staying.retain(|broker| !input.constraints.drained.contains(broker));
    let figures = |forecast: &Forecast| {
        let scores = load
            .brokers
            .keys()
            .filter_map(|broker| forecast.score(broker));
        scores.fold((0.0, 0.0), |(most, squares), score| {
            (score.max(most), squares + score * score)
        })
    };
    let measured = results.into_iter().map(|mut result| {
        if !has_metrics && config.places.is_empty() {
            return (result, Vec::new());
        }
        let mut forecast = Forecast::new(config.clone(), load, profiles);
        let before = figures(&forecast);
        for one in &result.plan.moves {
            forecast.shift(&one.bundle, (&one.from, &one.to));
        }
        if has_metrics {
            let after = result.plan.unloads.is_empty().then(|| figures(&forecast));
            let effect = &mut result.effect;
            (effect.hottest_before, effect.imbalance_before) = before;
            (effect.hottest_after, effect.imbalance_after) = after.unzip();
        }
        (result, forecast.misplaced(&staying))
    });
    measured.collect()
}

/// Prepares a dry run that decides like a leader that has seen this load for a long time.
pub(super) fn dry_run_as_leader(
    settings: Settings,
    mut context: Context,
) -> Result<DryRun, deedbook::planner::Error> {
    context.equalizes_scores = true;
    Ok(DryRun::new(settings)?.with_context(context))
}
