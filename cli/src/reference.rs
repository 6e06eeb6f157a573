//! Runs strategies in reference mode, the way that Apache Pulsar's brokers run them.

use crate::Error;
use crate::broker_conf::BrokerConf;
use deedbook::planner::{
    ClusterLoad, Constraints, DryRunResult, ModularLeader, PlacementKind, Settings, Shedder,
    Strategy,
};
use deedbook::sim::scenario::Scenario;

/// The namespace that deedbook excludes by default, and Pulsar's modular load manager does not.
const SYSTEM_NAMESPACE: &str = "pulsar/system";

/// The settings of the Pulsar brokers that reference mode imitates.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reference {
    leader: ModularLeader,
    /// The brokers' strategy, if their settings were given.
    strategy: Option<Strategy>,
    /// Whether the user has excluded the system namespace explicitly.
    keeps_system: bool,
}

impl Reference {
    /// Records the namespaces that the user has excluded by name.
    pub(crate) fn excluding<'a>(mut self, mut names: impl Iterator<Item = &'a str>) -> Self {
        self.keeps_system |= names.any(|name| name == SYSTEM_NAMESPACE);
        self
    }

    /// Applies a TOML table of constraints. Its list of namespaces replaces the default.
    pub(crate) fn constrained_by(mut self, table: Option<&toml::Table>) -> Self {
        self.keeps_system |= table.is_some_and(|table| table.contains_key("excluded_namespaces"));
        self
    }

    /// Applies the brokers' settings.
    pub(crate) fn configured_by(mut self, conf: &BrokerConf) -> Result<Self, Error> {
        self.leader = conf.leader()?;
        // Asking a copy does not mark the key as needed.
        self.strategy = conf.clone().strategy().ok();
        Ok(self.excluding(conf.excluded_namespaces()))
    }

    /// Returns what the brokers would do; `None` unless the strategy is one of the modular load
    /// manager in reference mode.
    pub(crate) fn dry_run(
        self,
        settings: &Settings,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Result<Option<DryRunResult>, Error> {
        if !ModularLeader::leads(settings) {
            return Ok(None);
        }
        let mut constraints = constraints.clone();
        self.adjust(&mut constraints);
        let result = self.leader.dry_run(settings.clone(), load, &constraints)?;
        Ok(Some(result))
    }

    /// Builds any strategy for a scenario, and adjusts the scenario's constraints to it.
    pub(crate) fn shedder(
        self,
        settings: Settings,
        scenario: &mut Scenario,
    ) -> Result<Box<dyn Shedder>, Error> {
        if !ModularLeader::leads(&settings) {
            return Ok(settings.build()?);
        }
        self.adjust(&mut scenario.constraints);
        let given = scenario.placement.map(|(kind, _)| kind);
        let placement = match (self.strategy, settings.strategy(), given) {
            (Some(Strategy::Avg), Strategy::Avg, _) => given,
            // Brokers that switch to AvgShedder switch their placement too.
            (None, ..) | (_, Strategy::Avg, _) => None,
            // Without a plan of its own, AvgShedder places at random.
            (.., Some(PlacementKind::Avg)) => Some(PlacementKind::Random),
            _ => given,
        };
        Ok(self.leader.shedder(settings, placement, scenario.seed)?)
    }

    fn adjust(self, constraints: &mut Constraints) {
        let excluded = &mut constraints.excluded_namespaces;
        excluded.retain(|namespace| self.keeps_system || namespace.as_str() != SYSTEM_NAMESPACE);
    }
}
