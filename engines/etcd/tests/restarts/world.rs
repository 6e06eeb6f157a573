//! One etcd, one storage, three brokers, and twelve topics in a bundle each.

use crate::broker::topic;
use crate::clients::{Answer, Client, Connections};
use crate::kv::{Fences, Storage};
use crate::process::{Process, Program, Settings, TIMEOUT};
use crate::remote;
use crate::servers::{Etcd, free_port, patient, until};
use deedbook::clock::{BootClock, Clock};
use deedbook::registry::GuestRegistry;
use deedbook::table::{Reader, ReaderEvent};
use deedbook::{BrokerId, BundleId, Channel, Cluster, Cuts, KeyRange};
use deedbook_etcd::EtcdCluster;
use std::sync::Arc;

pub(crate) const BROKERS: usize = 3;
pub(crate) const TOPICS: usize = 12;

pub(crate) struct World {
    pub(crate) clients: Vec<Client>,
    pub(crate) processes: Vec<Process>,
    pub(crate) names: Vec<BrokerId>,
    /// The settings for processes that are started from now on.
    pub(crate) settings: Settings,
    pub(crate) cluster: EtcdCluster,
    bundles: Vec<BundleId>,
    storage: Arc<Storage>,
    storage_address: String,
    etcd: Etcd,
}

impl World {
    /// Starts everything. Each broker serves four topics.
    pub(crate) fn start(settings: Settings) -> Self {
        let etcd = Etcd::one();
        let storage = Arc::new(Storage::new(Fences::Checked));
        let cuts = Cuts::even(KeyRange::FULL, TOPICS as u32).unwrap();
        let whole = BundleId::new(topic("/any").namespace().clone(), KeyRange::FULL);
        let name = |_| format!("127.0.0.1:{}", free_port()).parse().unwrap();
        let mut world = Self {
            clients: Vec::new(),
            processes: Vec::new(),
            names: (0..BROKERS).map(name).collect(),
            settings,
            cluster: etcd.connect(patient()),
            bundles: whole.children(&cuts).collect(),
            storage_address: remote::serve(storage.clone()).unwrap().to_string(),
            storage,
            etcd,
        };
        world.operate(|operator| {
            let created = operator.create_namespace(whole.namespace(), Some(cuts));
            created.wait_result().unwrap();
        });
        world.processes = (0..BROKERS).map(|index| world.spawn(index)).collect();
        for bundle in &world.bundles {
            let mut paths = (0..10_000).map(|number| format!("/topic-{number}"));
            let path = paths.find(|path| bundle.range().contains(topic(path).key()));
            world
                .clients
                .push(Client::start(path.unwrap(), world.names.clone()));
        }
        world.spread();
        world
    }

    fn spawn(&self, index: usize) -> Process {
        let etcd = &self.etcd.endpoints()[0];
        Process::start(
            &self.names[index],
            self.settings,
            etcd,
            &self.storage_address,
        )
    }

    /// Starts a broker whose process has ended.
    pub(crate) fn start_again(&mut self, index: usize) {
        self.processes[index] = self.spawn(index);
    }

    /// Sends commands as a guest, over a temporary connection: a connection that had a session
    /// reports expired leases, which would help brokers of release 0.1.0.
    pub(crate) fn operate(&self, commands: impl FnOnce(&Channel)) {
        let cluster = self.etcd.connect(patient());
        let registry = Arc::new(GuestRegistry::new(cluster.registry()));
        let cluster = Cluster::on(cluster.log(), registry, Arc::new(BootClock));
        let operator = Channel::join(cluster, "operator:test".parse().unwrap())
            .start()
            .unwrap();
        assert!(operator.wait_ready(TIMEOUT));
        commands(&operator);
        operator.close(TIMEOUT).wait().unwrap();
    }

    pub(crate) fn transfer(&self, operator: &Channel, topic: usize, to: usize) {
        let to = &self.names[to];
        until("the topic is transferred", TIMEOUT, || {
            // It may be there already, or a balancer may move it.
            let moved = operator.transfer(&self.bundles[topic], to).wait_result();
            moved.is_ok() || self.clients[topic].seen().broker.as_ref() == Some(to)
        });
    }

    /// Gives the topics to the brokers in turn.
    pub(crate) fn spread(&self) {
        self.wait_served();
        self.operate(|operator| {
            (0..TOPICS).for_each(|topic| self.transfer(operator, topic, topic % BROKERS));
        });
        self.wait_served();
    }

    /// Returns when the broker has no bundle left.
    pub(crate) fn drain(&self, index: usize) {
        let left = Connections::default().get(&self.names[index], "/drain");
        assert_eq!(left.unwrap(), Answer::Count(0));
    }

    /// Waits until each client has an answer to a new request.
    pub(crate) fn wait_served(&self) {
        let now = BootClock.now();
        until("all topics are served", TIMEOUT, || {
            self.clients
                .iter()
                .all(|client| client.seen().requested_at > now)
        });
    }

    /// The topics whose last answer came from this broker.
    pub(crate) fn topics_of(&self, index: usize) -> Vec<usize> {
        let broker = Some(self.names[index].clone());
        (0..TOPICS)
            .filter(|topic| self.clients[*topic].seen().broker == broker)
            .collect()
    }

    pub(crate) fn leader(&self) -> usize {
        let mut leader = None;
        until("a broker leads", TIMEOUT, || {
            leader = self.cluster.registry().members().unwrap().leader_holder();
            leader.is_some()
        });
        let (_, leader) = leader.unwrap();
        self.names
            .iter()
            .position(|name| *name == leader.broker)
            .unwrap()
    }

    /// The protocol version at the end of the log.
    pub(crate) fn rules(&self) -> u32 {
        let mut reader = Reader::new(self.cluster.log());
        while !matches!(
            reader.wait(TIMEOUT).unwrap().unwrap(),
            ReaderEvent::CaughtUp { .. }
        ) {}
        reader.table().facts().rules_version
    }

    /// All topics are served, and no count was overwritten or acknowledged twice.
    pub(crate) fn check(self) {
        self.wait_served();
        // That service forgets its counts with each move.
        if self.settings.program != Program::Axum {
            assert_eq!(self.storage.violations(), 0);
            for client in &self.clients {
                assert_eq!(client.seen().lost_counts, 0);
            }
        }
    }
}
