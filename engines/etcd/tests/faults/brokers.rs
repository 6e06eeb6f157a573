//! Brokers without load, each with a connection of its own.

use deedbook::ids::SessionToken;
use deedbook::{Channel, Cuts};
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::{TIMEOUT, until};

const BUNDLES: u32 = 60;

pub(crate) struct Brokers {
    pub(crate) channels: Vec<Channel>,
    first_sessions: Vec<Option<SessionToken>>,
}

impl Brokers {
    /// Starts a broker for each list of endpoints, and spreads bundles over them.
    pub(crate) fn start(endpoints: Vec<Vec<String>>, options: &Options) -> Self {
        let join = |(number, endpoints)| {
            let options = options.clone().wait_for_servers(TIMEOUT);
            let cluster = EtcdCluster::connect(endpoints, options).unwrap();
            let name = format!("broker-{number}").parse().unwrap();
            let channel = Channel::join(cluster, name).start().unwrap();
            assert!(channel.wait_ready(TIMEOUT));
            channel
        };
        let channels: Vec<_> = endpoints.into_iter().enumerate().map(join).collect();
        let newest = channels.last().unwrap();
        let namespace = "acme/orders".parse().unwrap();
        let created = newest.ensure_namespace(&namespace, Cuts::bundles(BUNDLES));
        created.wait_result().unwrap();
        let _ = newest.place_namespace(&namespace).wait().unwrap();
        let brokers = Self {
            first_sessions: channels.iter().map(|it| it.status().session).collect(),
            channels,
        };
        brokers.wait_until_all_is_served();
        brokers
    }

    pub(crate) fn wait_until_all_is_served(&self) {
        until("all brokers are ready, and all bundles are served", || {
            let served: usize = self.channels.iter().map(|it| it.served().len()).sum();
            served == BUNDLES as usize && self.channels.iter().all(Channel::is_ready)
        });
    }

    /// Lets each broker write an entry and read it back, which takes a live session. Returns how
    /// many are not in their first one.
    pub(crate) fn lost_sessions(&self) -> usize {
        for (number, channel) in self.channels.iter().enumerate() {
            until("the broker writes and reads", || {
                let name = format!("check/{number}-{}", channel.status().next.get());
                let created = channel.create_namespace(&name.parse().unwrap(), None);
                created.wait_result().is_ok()
            });
        }
        self.wait_until_all_is_served();
        let pairs = self.channels.iter().zip(&self.first_sessions);
        pairs
            .filter(|(channel, first)| channel.status().session != **first)
            .count()
    }
}
