//! Starting a broker.

use super::cluster::Cluster;
use super::handle::{Channel, Parts};
use super::hooks::async_handler::{AsyncHandler, HookError, Spawn};
use super::hooks::handler::{Ignore, OwnershipHandler};
use super::hooks::releases::Releases;
use super::hooks::tasks::Tasks;
use super::load::balancing::{self, BalancerHandle};
use super::load::load_reports::{self, LoadReports};
use super::load::splitting::OwnSplits;
use super::observe::health::HealthReporter;
use super::observe::problems::Problems;
use super::observe::trace;
use super::routing::open_bundles::{Noting, OpenBundles, Ownerships};
use super::routing::outages::Outages;
use super::routing::router::Router;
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
use crate::protocol::{Config, Placement, Protocol, Startup};
use crate::state::RULES_VERSION;
use crate::sync::mpsc;
use crate::sync::thread::JoinHandle;
use std::fmt;
use std::sync::Arc;

/// An error from starting a broker.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A field of the [`Config`] is invalid.
    #[error("invalid configuration: `{field}` must be {expected}")]
    Config {
        /// The name of the field.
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

/// Configures and starts a broker. Created by [`Channel::join`].
#[must_use = "nothing runs before it is started"]
pub struct Builder<T = ()> {
    handler: Arc<dyn OwnershipHandler>,
    /// What the handler opens.
    open: Arc<OpenBundles<T>>,
    /// The same, without the type of the values.
    ownerships: Arc<dyn Ownerships>,
    pub(super) settings: Settings,
}

/// All that does not depend on the type of the handler's values.
pub(super) struct Settings {
    broker: BrokerId,
    cluster: Option<Cluster>,
    placement: Option<Box<dyn Placement>>,
    config: Config,
    policy: Policy,
    balancer: Option<LeaderBalancer>,
    splitter: Option<Splitter>,
    startup: Startup,
    health_check: Option<Check>,
}

impl<T> fmt::Debug for Builder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("broker", &self.settings.broker)
            .finish_non_exhaustive()
    }
}

/// # Starting
impl Channel {
    /// Returns a builder for a broker that joins a cluster.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{Channel, Cluster};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn join(cluster: impl Into<Cluster>, broker: BrokerId) -> Builder {
        Builder::new(broker).cluster(cluster).rules(RULES_VERSION)
    }
}

impl Builder {
    pub(crate) fn new(broker: BrokerId) -> Self {
        let open = Arc::<OpenBundles<()>>::default();
        Self {
            ownerships: Arc::clone(&open) as _,
            handler: Arc::new(Noting {
                handler: Ignore,
                open: Arc::clone(&open),
            }),
            open,
            settings: Settings {
                broker,
                cluster: None,
                placement: None,
                config: Config::default(),
                policy: Policy::default(),
                balancer: None,
                splitter: None,
                startup: Startup::default(),
                health_check: None,
            },
        }
    }
}

impl<T> Builder<T> {
    /// Replaces the cluster to join.
    pub fn cluster(mut self, cluster: impl Into<Cluster>) -> Self {
        self.settings.cluster = Some(cluster.into());
        self
    }

    /// Sets the hooks that run when ownership changes. Default: [`Ignore`].
    pub fn handler(self, handler: impl OwnershipHandler) -> Builder {
        let open = Arc::default();
        let handler = Noting {
            handler,
            open: Arc::clone(&open),
        };
        self.with_hooks(Arc::new(handler), open)
    }

    /// Sets async hooks that run when ownership changes. `runtime` is a `tokio::runtime::Handle`
    /// (feature `tokio`), or a function that [spawns](Spawn) a task.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::{AsyncHandler, HookError};
    /// use deedbook::{BundleId, Channel, Cluster, Fence};
    /// use tokio::runtime::Handle;
    ///
    /// struct Shards;
    ///
    /// impl AsyncHandler for Shards {
    ///     type Value = String; // what serves a bundle
    ///
    ///     async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<String, HookError> {
    ///         Ok(format!("the shard of {bundle}"))
    ///     }
    /// }
    ///
    /// async fn start(cluster: Cluster) -> Result<Channel<String>, Box<dyn std::error::Error>> {
    ///     let broker = Channel::join(cluster, "broker-1:8080".parse()?)
    ///         .async_handler(Shards, Handle::current())
    ///         .start()?;
    ///     broker.ready().await?;
    ///     Ok(broker)
    /// }
    /// ```
    pub fn async_handler<H: AsyncHandler>(
        self,
        handler: H,
        runtime: impl Spawn,
    ) -> Builder<H::Value> {
        let open = Arc::default();
        let tasks = Tasks::new(handler, runtime, Arc::clone(&open));
        self.with_hooks(Arc::new(tasks), open)
    }

    fn with_hooks<U: Send + Sync + 'static>(
        self,
        handler: Arc<dyn OwnershipHandler>,
        open: Arc<OpenBundles<U>>,
    ) -> Builder<U> {
        Builder {
            handler,
            ownerships: Arc::clone(&open) as _,
            open,
            settings: self.settings,
        }
    }

    /// Sets the placement, which chooses a broker within the [constraints](Config::constraints)
    /// when a command names none. It receives the load of all brokers whenever this one
    /// [reports](Channel::report) its own. Default: [`AtRandom`](crate::planner::AtRandom), which
    /// ignores load.
    ///
    /// The placement runs while the broker's state is locked, so it must not call the channel,
    /// except for [`is_mine`](Channel::is_mine). If it does, or panics, the default is used.
    pub fn placement(mut self, placement: impl Placement + 'static) -> Self {
        self.settings.placement = Some(Box::new(placement));
        self
    }

    /// Sets timeouts and limits. Default: [`Config::default`]. The session TTL always comes from
    /// the registry.
    pub fn config(mut self, config: Config) -> Self {
        self.settings.config = config;
        self
    }

    /// Sets when this broker compacts the log while it is the leader. Default: [`Policy::default`].
    pub fn compaction(mut self, policy: Policy) -> Self {
        self.settings.policy = policy;
        self
    }

    /// Balances the cluster within the [constraints](Config::constraints) while this broker is the
    /// leader. Accepts a [strategy](crate::planner::Strategy) with default settings, or a
    /// configured balancer. Default: off.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{Channel, Cluster};
    /// use deedbook::planner::Strategy;
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?)
    ///     .balance(Strategy::Avg)
    ///     .start()?;
    /// assert!(broker.balancing().is_some_and(|balancing| balancing.under_way.is_empty()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn balance(mut self, balancer: impl Into<LeaderBalancer>) -> Self {
        self.settings.balancer = Some(balancer.into());
        self
    }

    /// Splits this broker's own bundles when they stay oversized. Each [report](Channel::report)
    /// starts a round. If reports include the load of individual topics, it can cut between them,
    /// which a [splitting leader](LeaderBalancer::splitting) cannot. Default: off.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::balance::Splitter;
    /// use deedbook::{Channel, Cluster};
    /// use deedbook::planner::split::Config;
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?)
    ///     .split(Splitter::new(Config::default())?)
    ///     .start()?;
    /// assert!(broker.splitting().is_some_and(|splitting| splitting.reports.is_empty()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn split(mut self, splitter: Splitter) -> Self {
        self.settings.splitter = Some(splitter);
        self
    }

    /// Sets the newest protocol version that this broker announces. The leader raises the cluster's
    /// version once all members support a newer one, after which older releases cannot read the
    /// log. Set 1 for as long as you may need to downgrade; that version has no prepared handovers
    /// and no merges. Default: [`RULES_VERSION`].
    pub const fn rules(mut self, version: u32) -> Self {
        self.settings.startup.rules = version;
        self
    }

    /// Declares that every earlier process with this name has exited, for example because a
    /// supervisor saw it exit. The broker then reclaims its bundles without waiting for the old
    /// lease to expire.
    ///
    /// This is not verified. If it is wrong, two processes may serve a bundle until the earlier one
    /// notices, and only the fencing token protects the data. Default: the broker waits.
    pub const fn predecessor_is_gone(mut self) -> Self {
        self.settings.startup.replaces_predecessor = true;
        self
    }

    /// Ties the broker's lease to a check of the application, which runs before each heartbeat.
    ///
    /// While the check fails, panics, or takes longer than a quarter of the session TTL, the broker
    /// sends no heartbeats, is not ready, and lists the reason in its
    /// [status](crate::Status::problems). If that lasts until the session expires, other brokers
    /// take its bundles. It joins again once the check passes. Default: no check.
    ///
    /// The check runs on a thread of its own and may block. Check only this process: a check of a
    /// database that all brokers share stops all of them at once.
    ///
    /// # Examples
    ///
    /// A process whose runtime is blocked loses its bundles:
    ///
    /// ```
    /// use deedbook::channel::Builder;
    /// use tokio::runtime::Handle;
    ///
    /// fn tie_to(runtime: Handle, builder: Builder) -> Builder {
    ///     builder.health_check(move || Ok(runtime.block_on(runtime.spawn(async {}))?))
    /// }
    /// ```
    pub fn health_check(
        mut self,
        check: impl Fn() -> Result<(), HookError> + Send + Sync + 'static,
    ) -> Self {
        self.settings.health_check = Some(Arc::new(check));
        self
    }

    /// Starts the broker, which registers and reads the log in the background.
    /// [`wait_ready`](Channel::wait_ready) waits until it accepts commands.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the configuration is invalid, or a thread cannot be started.
    pub fn start(self) -> Result<Channel<T>, StartError> {
        let (parts, thread) = self.settings.start(self.handler, self.ownerships)?;
        let router = Router::new(Arc::clone(&parts.core), self.open);
        Ok(Channel::new(parts, router, thread))
    }
}

impl Settings {
    /// Starts the broker's threads, and returns the standby thread.
    fn start(
        mut self,
        handler: Arc<dyn OwnershipHandler>,
        ownerships: Arc<dyn Ownerships>,
    ) -> Result<(Parts, JoinHandle<()>), StartError> {
        let cluster = self.cluster.take().unwrap_or_else(|| alone(&self.broker));
        self.config.session_ttl = cluster.registry.ttl();
        if let Some((field, expected)) = self.config.invalid_field() {
            return Err(StartError::Config { field, expected });
        }
        let (placement, kind) =
            load_reports::placement(self.placement.take(), self.balancer.as_ref());
        let core = Arc::new(self.core(placement, cluster.clock));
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
            Releases::new(&core, config, ownerships),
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
                handler,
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

    fn core(&self, placement: Box<dyn Placement>, clock: Arc<dyn Clock>) -> Core {
        let (broker, config) = (self.broker.clone(), self.config.clone());
        let protocol = Protocol::new(broker, config, self.startup, placement, clock.now());
        let problems = Problems::new(self.startup.rules.min(RULES_VERSION));
        Core::new(protocol, Outages::new(&self.config), problems, clock)
    }
}

/// A cluster of its own for a broker that was started without one.
fn alone(broker: &BrokerId) -> Cluster {
    trace::alone(broker);
    Cluster::memory()
}
