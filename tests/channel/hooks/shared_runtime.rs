//! No call of a broker blocks a thread that runs tasks. The engine of these brokers needs that very
//! thread for each answer, like one on etcd that shares the runtime of its embedder.

use crate::runtimes::RUNTIME_KINDS;
use deedbook::balance::{LoadStore, MemoryLoadStore, Reported};
use deedbook::channel::{Channel, Cluster, Follower, Route};
use deedbook::clock::BootClock;
use deedbook::ids::{BrokerId, BundleId, Epoch, KeyRange, LogId, Position, SessionToken, Topic};
use deedbook::log::{EventLog, Members, MemoryLog, ReadError};
use deedbook::planner::{BrokerLoad, ClusterLoad, Placement, Strategy};
use deedbook::registry::{Error, LogRegistry, Registry};
use deedbook_test_support::fixtures::faulty_log::{Faults, FaultyLog, TailResult};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::UnboundedSender;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

/// An engine whose answers come from tasks of the embedder's runtime.
#[derive(Clone, Debug)]
struct RuntimeEngine {
    log: MemoryLog,
    registry: Arc<LogRegistry>,
    loads: Arc<MemoryLoadStore>,
    runtime: Handle,
}

impl RuntimeEngine {
    fn cluster(runtime: Handle) -> Cluster {
        let clock = Arc::new(BootClock);
        let log = MemoryLog::new(LogId::new(1), clock.clone());
        let members = Arc::new(log.clone());
        let engine = Arc::new(Self {
            log,
            registry: Arc::new(LogRegistry::new(members, clock.clone(), LIMIT)),
            loads: Arc::new(MemoryLoadStore::new(clock.clone())),
            runtime,
        });
        let log = FaultyLog::new(Arc::new(engine.log.clone()), Self::clone(&engine));
        Cluster::on(log, engine.clone(), clock).loads_in(engine)
    }

    /// Runs a request as a task. `None` once the runtime has ended.
    fn call<T: Send + 'static>(
        &self,
        request: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, answer) = mpsc::channel();
        let engine = self.clone();
        self.runtime.spawn(async move {
            let _ = sender.send(request(&engine));
        });
        answer.recv().ok()
    }

    fn call_registry<T: Send + 'static>(
        &self,
        request: impl FnOnce(&LogRegistry) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let session = SessionToken::default();
        let answer = self.call(|engine| request(&engine.registry));
        answer.unwrap_or(Err(Error::SessionLost { session }))
    }
}

impl Faults for RuntimeEngine {
    fn tail(&self, _: &dyn EventLog, from: Position) -> TailResult {
        let opened = self.call(move |engine| engine.log.tail(from));
        opened.unwrap_or(Err(ReadError::Closed))
    }
}

impl Registry for RuntimeEngine {
    fn ttl(&self) -> Duration {
        self.registry.ttl()
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        let broker = broker.clone();
        self.call_registry(move |registry| registry.register(&broker))
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.call_registry(move |registry| registry.renew(session))
    }

    fn members(&self) -> Result<Members, Error> {
        self.call_registry(|registry| registry.members())
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.call_registry(move |registry| registry.campaign(session))
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.call_registry(move |registry| registry.drain(session))
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.call_registry(move |registry| registry.resign(epoch))
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.call_registry(move |registry| registry.leave(session))
    }
}

impl LoadStore for RuntimeEngine {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.loads.publish(broker, load);
    }

    fn collect(&self) -> Vec<Reported> {
        self.call(|engine| engine.loads.collect())
            .unwrap_or_default()
    }
}

/// Sends the test how many brokers have reported.
#[derive(Debug)]
struct ReportCounter(UnboundedSender<usize>);

impl Placement for ReportCounter {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        candidates.first().cloned()
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let _ = self.0.send(load.brokers.len());
    }
}

fn topic() -> Topic {
    "persistent://acme/orders/eu".parse().unwrap()
}

#[test]
fn channel_api_does_not_block_the_runtime() {
    for kind in RUNTIME_KINDS {
        kind.run(|| async {
            let cluster = RuntimeEngine::cluster(Handle::current());
            let (sender, mut reported) = tokio::sync::mpsc::unbounded_channel();
            let broker = Channel::join(cluster.clone(), BrokerId::new("a")?)
                .placement(ReportCounter(sender))
                .balance(Strategy::Avg)
                .start()?;
            broker.ready().await?;
            broker.report_load(BrokerLoad::default());
            assert_eq!(reported.recv().await, Some(1), "placement gets the report");
            assert!(broker.plan_balancing().await?.moves.is_empty());

            let created = broker.ensure_namespace(topic().namespace(), None).await??;
            let route = broker.route_within(&topic(), LIMIT).await;
            assert!(matches!(route, Route::Here(_)), "{route:?}");
            let whole = BundleId::new(topic().namespace().clone(), KeyRange::FULL);
            broker.unload(&whole).await??;
            let follower = Follower::open(&cluster)?;
            follower.refresh(created.position).await?;
            assert!(follower.row(&whole).is_some());
            drop(follower);
            assert!(broker.close(LIMIT).await?.left.is_empty());
            Ok(())
        });
    }
}

/// The broker's threads wait for tasks that cannot run before the handle is dropped.
#[test]
fn broker_that_is_not_ready_can_be_dropped() {
    for kind in RUNTIME_KINDS {
        kind.run(|| async {
            let cluster = RuntimeEngine::cluster(Handle::current());
            drop(Channel::join(cluster.clone(), BrokerId::new("a")?).start()?);
            drop(Follower::open(&cluster)?);
            Ok(())
        });
    }
}
