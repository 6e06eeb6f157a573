//! Checks the settings of a broker, and starts it.

use super::cluster::Cluster;
use super::handle::Parts;
use super::hooks::dispatch::Dispatch;
use super::hooks::handler::OwnershipHandler;
use super::hooks::releases::Releases;
use super::jobs::job::{Claim, Job};
use super::jobs::runner::Runner;
use super::load::balancing::{self, BalancerHandle};
use super::load::load_reports::{self, LoadReports};
use super::load::splitting::OwnSplits;
use super::observe::health::HealthReporter;
use super::observe::problems::Problems;
use super::observe::trace;
use super::routing::open_bundles::Ownerships;
use super::routing::outages::Outages;
use super::runtime::compaction::Compaction;
use super::runtime::core::Core;
use super::runtime::deferred::Deferred;
use super::runtime::driver::Driver;
use super::runtime::effects::Effects;
use super::runtime::health_check::{Check, HealthCheck};
use super::runtime::threads::{self, Threads};
use crate::balance::{LeaderBalancer, Schedule, Splitter};
use crate::clock::Clock;
use crate::compactor::Policy;
use crate::ids::BrokerId;
use crate::log::Metadata;
use crate::protocol::{Config, Placement, Protocol, Startup};
use crate::registry::GuestRegistry;
use crate::state::RULES_VERSION;
use crate::sync::mpsc;
use crate::sync::thread::JoinHandle;
use std::mem;
use std::sync::Arc;

/// An error from starting a broker.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A field of the [`Config`], or an argument of the builder, is invalid.
    #[error("invalid configuration: `{field}` must be {expected}")]
    Config {
        /// The name of the field, or of the builder's method.
        field: &'static str,
        /// The values that are allowed.
        expected: &'static str,
    },
    /// A thread could not be spawned.
    #[error("cannot start a thread for {broker}: {source}")]
    Thread {
        /// The broker.
        broker: BrokerId,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

/// The settings of a builder that do not depend on the type of the handler's values.
pub(super) struct Settings {
    pub(super) broker: BrokerId,
    pub(super) cluster: Option<Cluster>,
    pub(super) placement: Option<Box<dyn Placement>>,
    pub(super) config: Config,
    pub(super) policy: Policy,
    pub(super) balancer: Option<LeaderBalancer>,
    pub(super) splitter: Option<Splitter>,
    pub(super) startup: Startup,
    pub(super) health_check: Option<Check>,
    pub(super) metadata: Metadata,
    pub(super) has_handler: bool,
    pub(super) jobs: Vec<Job>,
    pub(super) claim: Option<Claim>,
}

impl Settings {
    pub(super) fn new(broker: BrokerId) -> Self {
        Self {
            broker,
            cluster: None,
            placement: None,
            config: Config::default(),
            policy: Policy::default(),
            balancer: None,
            splitter: None,
            startup: Startup::default(),
            health_check: None,
            metadata: Metadata::default(),
            has_handler: false,
            jobs: Vec::new(),
            claim: None,
        }
    }

    /// Starts the broker's threads, and returns the standby thread.
    pub(super) fn start(
        mut self,
        handler: Arc<dyn OwnershipHandler>,
        open: Arc<dyn Ownerships>,
    ) -> Result<(Parts, JoinHandle<()>), StartError> {
        let cluster = self.check()?;
        let (placement, kind) =
            load_reports::placement(self.placement.take(), self.balancer.as_ref());
        let core = Arc::new(self.core(placement, cluster.clock));
        let hooks = Arc::new(Dispatch {
            handler,
            open,
            jobs: Arc::clone(&core.jobs),
            metadata: self.metadata,
        });
        let (log, loads, config) = (cluster.log, cluster.loads, &self.config);
        let schedule = self.balancer.as_ref().map(LeaderBalancer::schedule);
        let report_ttl = schedule.unwrap_or(&Schedule::default()).report_ttl;
        let (sender, messages) = mpsc::channel();
        let handle = |balancer| Arc::new(BalancerHandle::new(balancer, Arc::clone(&loads), sender));
        let balancer = self.balancer.map(handle);
        let (effects, registry_calls) = Effects::new(Arc::clone(&log));
        let driver = Arc::new(Driver::new(
            Arc::clone(&core),
            effects,
            Compaction::new(Arc::clone(&log), self.policy),
            Releases::new(&core, config, Arc::clone(&hooks) as _),
            HealthReporter::new(Arc::clone(&loads), &core.broker),
            balancer.clone(),
            Deferred::new(config.waiting_max),
        ));
        let health_check = self.health_check;
        let start_threads = || {
            let balancing = balancer.clone().map(|balancer| {
                let core = Arc::clone(&core);
                threads::spawn("deedbook-balance", move || {
                    balancing::run(&core, &balancer, &messages)
                })
            });
            let threads = Threads {
                log,
                registry: cluster.registry,
                registry_calls,
                health_check: health_check.map(|check| HealthCheck::new(check, config.session_ttl)),
                handler: hooks,
                balancer: balancing.transpose()?,
            };
            threads.start(&driver)
        };
        let broker = self.broker;
        let thread = start_threads().map_err(|source| {
            driver.end(|| {});
            StartError::Thread { broker, source }
        })?;
        let parts = Parts {
            core,
            load_reports: LoadReports::new(loads, kind, report_ttl),
            balancer,
            own_splits: self.splitter.map(OwnSplits::new),
            log_use: cluster.log_use,
        };
        Ok((parts, thread))
    }

    /// Completes and checks the settings. Returns the cluster to join.
    fn check(&mut self) -> Result<Cluster, StartError> {
        let mut cluster = self.cluster.take().unwrap_or_else(|| alone(&self.broker));
        if self.metadata.is_guest {
            cluster.registry = Arc::new(GuestRegistry::new(cluster.registry));
        }
        let jobs = self.jobs.iter().map(|job| (job.name.clone(), job.count));
        self.metadata.jobs = jobs.collect();
        if !self.jobs.is_empty() && !self.has_handler {
            self.metadata.namespaces.get_or_insert_default();
        }
        self.config.session_ttl = cluster.registry.ttl();
        match self
            .config
            .invalid_field()
            .or_else(|| self.invalid_argument())
        {
            Some((field, expected)) => Err(StartError::Config { field, expected }),
            None => Ok(cluster),
        }
    }

    /// The first method of the builder whose argument cannot work, and what that must be.
    fn invalid_argument(&self) -> Option<(&'static str, &'static str)> {
        let address = self.metadata.address.as_ref();
        let (metadata, jobs) = (&self.metadata, &self.jobs);
        if address.is_some_and(|address| BrokerId::new(address).is_err()) {
            Some(("address", "1 to 255 bytes without whitespace"))
        } else if jobs.iter().any(|job| job.bundles().is_none()) {
            Some((
                "run",
                "given a name such as `tenant/job`, and 1 to 1024 partitions",
            ))
        } else if metadata.jobs.len() < jobs.len() {
            Some(("run", "called once for each job"))
        } else if metadata.is_guest && !jobs.is_empty() {
            Some(("run", "called on a broker, not on a guest"))
        } else if !jobs.is_empty() && metadata.namespaces.is_none() {
            Some((
                "serves",
                "called on a broker with jobs and a handler; `serves([])` runs only the jobs",
            ))
        } else if metadata.to_string().len() > Metadata::BYTES_MAX {
            Some(("serves", "given at most 64 KiB of names"))
        } else {
            None
        }
    }

    fn core(&mut self, placement: Box<dyn Placement>, clock: Arc<dyn Clock>) -> Core {
        let (broker, config) = (self.broker.clone(), self.config.clone());
        let protocol = Protocol::new(broker, config, self.startup, placement, clock.now());
        let problems = Problems::new(self.startup.rules.min(RULES_VERSION), self.metadata.clone());
        let (jobs, claim) = (mem::take(&mut self.jobs), self.claim.take());
        let jobs = Runner::new(jobs, claim, self.config.retry_interval);
        Core::new(protocol, Outages::new(&self.config), problems, jobs, clock)
    }
}

/// A cluster of its own for a broker that was started without one.
fn alone(broker: &BrokerId) -> Cluster {
    trace::alone(broker);
    Cluster::memory()
}
