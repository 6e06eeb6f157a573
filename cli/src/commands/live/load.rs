//! The load of a running cluster, as its leader sees it.

use super::connection::Connection;
use super::history::ClusterHistory;
use super::members::guest;
use crate::Error;
use crate::engine::is_address;
use crate::text::{count, warn};
use deedbook::balance::{Balancer, Config, LeaderBalancer, Reported, Schedule};
use deedbook::channel::{BalancerMemory, Health};
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::{BrokerId, Namespace};
use deedbook::internal::restrict_namespace;
use deedbook::log::Members;
use deedbook::planner::{
    BrokerLoad, ClusterLoad, Constraints, Context, Mode, Profiles, Settings, Strategy,
};
use deedbook::protocol::signals::{apply_undrains, is_balancing_off};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The input of a plan.
pub(crate) struct PlanInput {
    pub(crate) load: ClusterLoad,
    pub(crate) context: Context,
    /// The strategies to plan with.
    pub(crate) strategies: Vec<Settings>,
}

/// The history, members, load reports and balancer settings of a running cluster.
pub(crate) struct LiveCluster {
    address: PathBuf,
    pub(crate) history: ClusterHistory,
    members: Members,
    /// The live brokers that may get bundles.
    brokers: Vec<BrokerId>,
    reports: Vec<Reported>,
    profiles: Profiles,
    /// The strategy of the leader, if it has published one that this release knows.
    pub(crate) settings: Option<Settings>,
    /// The constraints of the leader.
    constraints: Constraints,
    memory: BalancerMemory,
}

impl LiveCluster {
    /// Reads a live cluster if `paths` consists of one cluster address. Returns `None` otherwise.
    pub(crate) fn at(paths: &[PathBuf], err: &mut dyn Write) -> Result<Option<Self>, Error> {
        match paths {
            [address] if is_address(address) => Self::read(address, err).map(Some),
            _ => Ok(None),
        }
    }

    pub(crate) fn read(address: &Path, err: &mut dyn Write) -> Result<Self, Error> {
        let connection = Connection::open(address)?;
        let members = connection.members()?.unwrap_or_default();
        let mut history = ClusterHistory::new(Arc::clone(&connection.history));
        history.set_members(&members);
        history.catch_up()?;
        let members = apply_undrains(members, history.table());
        let reports = connection.loads();
        let profiles = connection.profiles();
        let leader = members.leader_holder().map(|(_, leader)| leader.broker);
        let health =
            leader.and_then(|leader| Health::of_members(&profiles, &members).remove(&leader));
        let health = health.unwrap_or_default();
        let settings = published(health.strategy.as_deref(), "strategy", err);
        let constraints = published(health.constraints.as_deref(), "constraints", err);
        let constraints: Constraints = constraints.unwrap_or_default();
        let staying = members.sessions().values().filter(|member| {
            let broker = &member.broker;
            !member.draining && guest(broker).is_none() && !constraints.drained.contains(broker)
        });
        Ok(Self {
            address: address.to_owned(),
            brokers: staying.map(|member| member.broker.clone()).collect(),
            history,
            members,
            reports,
            profiles,
            settings,
            constraints,
            memory: health.memory,
        })
    }

    /// The leader's strategy. Without one it is `avg`, or `count` if no broker reports its load.
    pub(crate) fn strategy(&self) -> Strategy {
        let is_reported = |report: &Reported| self.brokers.contains(&report.broker);
        match &self.settings {
            Some(settings) => settings.strategy(),
            None if self.reports.iter().any(is_reported) => Strategy::default(),
            None => Strategy::Count,
        }
    }

    /// Builds the input of a plan from the reports of the brokers that may get bundles. A bundle in
    /// flight counts for its destination.
    pub(crate) fn view(&self, strategies: Vec<Settings>) -> Result<PlanInput, Error> {
        // Strategies that are compared share one view, which must have the reports if one needs
        // them.
        let by_load = strategies
            .iter()
            .find(|settings| settings.strategy() != Strategy::Count);
        let viewer = by_load.cloned();
        let viewer = viewer.unwrap_or(Strategy::Count.settings(Mode::Safe));
        let mut balancer = Balancer::new(viewer.build()?, Config::default());
        self.history.show_to(&mut balancer);
        let mut leader = LeaderBalancer::new(balancer, Schedule::default());
        let reports = (self.reports.clone(), self.profiles.clone());
        let view = leader.view_of(
            BootClock.now(),
            self.history.table(),
            &self.brokers,
            reports,
        );
        let mut load = view.load;
        if load.brokers.is_empty() {
            let address = self.address.clone();
            return Err(Error::NoLoad { address });
        }
        if by_load.is_none() {
            // The leader expresses counts as usage and traffic, which no broker has reported.
            for counted in load.brokers.values_mut() {
                let bundles = counted.bundles.keys().map(|bundle| (bundle.clone(), None));
                *counted = BrokerLoad {
                    bundles: bundles.collect(),
                    ..BrokerLoad::default()
                };
            }
        }
        let mut context = Context::default();
        context.profiles.clone_from(&leader.context().profiles);
        context.avoided.clone_from(&leader.context().avoided);
        Ok(PlanInput {
            load,
            context,
            strategies,
        })
    }

    /// Builds the input of a plan like [`view`](Self::view), and adds the leader's cool-downs and
    /// the noise that it has measured. A plan by the reports alone would show moves that the leader
    /// does not make.
    pub(crate) fn leader_view(&self, strategies: Vec<Settings>) -> Result<PlanInput, Error> {
        let mut input = self.view(strategies)?;
        input
            .load
            .recently_moved
            .extend(self.memory.cooling_down.iter().cloned());
        input.context.noise = self.memory.noise.into();
        Ok(input)
    }

    /// Returns one sentence for each reason why the leader may not follow a plan that was made from
    /// [`leader_view`](Self::leader_view).
    pub(crate) fn caveats(&self) -> Vec<String> {
        let BalancerMemory {
            noise, unlisted, ..
        } = self.memory;
        let mut caveats = Vec::new();
        if is_balancing_off(self.history.table()) {
            caveats.push("Balancing is off, so the leader moves nothing.".to_owned());
        }
        if noise > 0 {
            caveats.push(format!(
                "Reports vary by about {}, so this plan has only moves that gain clearly more. \
                 The leader plans by their average, and may choose others.",
                count(noise, "point")
            ));
        }
        if unlisted > 0 {
            caveats.push(format!(
                "This plan does not know the cool-down of {}.",
                count(unlisted, "bundle")
            ));
        }
        caveats
    }

    /// Merges the leader's constraints into `given`, whose own entries take precedence. A namespace
    /// without a list of allowed brokers is restricted to the brokers that serve it.
    pub(crate) fn constrain(&self, given: &mut Constraints) {
        let leader = self.constraints.clone();
        given.pinned.extend(leader.pinned);
        given.excluded_namespaces.extend(leader.excluded_namespaces);
        given.topics_max = given.topics_max.or(leader.topics_max);
        given.allowed = leader
            .allowed
            .into_iter()
            .chain(given.allowed.clone())
            .collect();
        given.versions = leader
            .versions
            .into_iter()
            .chain(given.versions.clone())
            .collect();
        let groups = leader.anti_affinity.into_iter();
        given.anti_affinity = groups.chain(given.anti_affinity.clone()).collect();

        let primaries = given.allowed.values().flat_map(|allowed| &allowed.primary);
        let reserved: BTreeSet<String> = primaries.map(ToString::to_string).collect();
        let is_reserved = |broker: &BrokerId| {
            let host = broker.as_str().rsplit_once(':').map(|(host, _)| host);
            reserved.contains(broker.as_str()) || host.is_some_and(|host| reserved.contains(host))
        };
        for namespace in self.history.table().namespaces() {
            let job = namespace.job_key();
            // Workers spread their partitions themselves, and would undo moves by load.
            if job.is_some() && self.strategy() != Strategy::Count {
                given.excluded_namespaces.insert(namespace.clone());
            }
            if let Some(allowed) = job.and_then(|job| given.allowed.get(&job).cloned()) {
                given.allowed.entry(namespace.clone()).or_insert(allowed);
            }
            let mut serving = self.serving(namespace);
            if serving.len() < self.brokers.len() && !given.allowed.contains_key(namespace) {
                serving.retain(|broker| !is_reserved(broker));
                restrict_namespace(given, namespace, serving);
            }
        }
    }

    fn serving(&self, namespace: &Namespace) -> BTreeSet<BrokerId> {
        let serves = |broker: &&BrokerId| self.members.serves(broker, namespace);
        self.brokers.iter().filter(serves).cloned().collect()
    }
}

/// Parses the strategy or the constraints that the leader has published. Warns and returns `None`
/// if they are the application's own, or too new for this command.
fn published<T: serde::de::DeserializeOwned>(
    json: Option<&str>,
    what: &str,
    err: &mut dyn Write,
) -> Option<T> {
    let parsed = serde_json::from_str(json?).ok();
    if parsed.is_none() {
        let warning = format!(
            "this command does not know the leader's {what}, so the leader may decide differently"
        );
        warn(err, &warning);
    }
    parsed
}
