//! The brokers of a run. They share a process, but no connection.

use crate::Result;
use crate::hooks::Hooks;
use crate::own_pool::OwnPool;
use crate::shard::{self, Shard};
use crate::storage::Storage;
use deedbook::{Channel, Route, Served, Topic};
use deedbook_postgres::{FencedStore, Options};
use deedbook_services::Scenario;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::{runtime::Handle, task::JoinSet, time::sleep};

pub(crate) const NAMESPACE: &str = "shop/users";
/// The broker that closes or crashes.
pub(crate) const FIRST: &str = "a";
pub(crate) const SECOND: &str = "b";

const FLUSH_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) struct Cluster {
    pub(crate) url: String,
    pub(crate) scenario: Scenario,
    /// Whether the setup is over. During the setup, hooks take no time.
    pub(crate) is_running: AtomicBool,
    pub(crate) failed_timer_flushes: AtomicU32,
    brokers: Mutex<BTreeMap<&'static str, Broker>>,
}

struct Broker {
    channel: Channel<Shard>,
    instance: Arc<Instance>,
}

/// What the bundles of one broker share.
pub(crate) struct Instance {
    pub(crate) name: &'static str,
    pub(crate) storage: Storage,
    /// Whether the broker has exited. A real process would be gone, so no flush may start any more.
    pub(crate) has_exited: AtomicBool,
}

impl Cluster {
    pub(crate) fn new(url: &str, scenario: Scenario) -> Arc<Self> {
        Arc::new(Self {
            url: url.to_owned(),
            scenario,
            is_running: AtomicBool::new(false),
            failed_timer_flushes: AtomicU32::new(0),
            brokers: Mutex::default(),
        })
    }

    pub(crate) fn broker(&self, name: &str) -> Result<Channel<Shard>> {
        let brokers = self.brokers.lock();
        Ok(brokers
            .get(name)
            .ok_or("the broker has exited")?
            .channel
            .clone())
    }

    pub(crate) fn route(&self, topic: &Topic) -> Option<Served<Shard>> {
        self.channels()
            .iter()
            .find_map(|channel| match channel.route(topic) {
                Route::Here(shard) => Some(shard),
                _ => None,
            })
    }

    pub(crate) fn served(&self) -> Vec<Served<Shard>> {
        self.channels().iter().flat_map(Channel::served).collect()
    }

    pub(crate) async fn start(self: &Arc<Self>, name: &'static str) -> Result {
        let connections = self.scenario.connections;
        let options = Options::default().connections(connections);
        let store = FencedStore::connect(&self.url, options).await?;
        let builder = store.broker(name.parse()?).await?;
        let storage = match self.scenario.own_pool_timeout.map(Duration::from_secs_f64) {
            Some(timeout) => Storage::OwnPool(OwnPool::new(&self.url, connections, timeout)),
            None => Storage::Store(Box::new(store)),
        };
        let instance = Arc::new(Instance {
            name,
            storage,
            has_exited: AtomicBool::new(false),
        });
        let hooks = Hooks {
            cluster: Arc::clone(self),
            instance: Arc::clone(&instance),
        };
        let channel = builder.async_handler(hooks, Handle::current()).start()?;
        channel.ready().await?;
        self.brokers
            .lock()
            .insert(name, Broker { channel, instance });
        if self
            .scenario
            .cache
            .is_some_and(|cache| cache.flushes_on_timer)
        {
            tokio::spawn(Arc::clone(self).flush_on_timer(name));
        }
        Ok(())
    }

    /// Drops a broker. It still answers its requests in flight, but saves no more cached writes.
    pub(crate) fn exit(&self, name: &str) {
        let removed = self.brokers.lock().remove(name);
        if let Some(broker) = removed {
            broker.instance.has_exited.store(true, Relaxed);
        }
    }

    fn channels(&self) -> Vec<Channel<Shard>> {
        let brokers = self.brokers.lock();
        brokers
            .values()
            .map(|broker| broker.channel.clone())
            .collect()
    }

    /// Periodically flushes the caches of the named broker. These flushes are short. Only that of
    /// `release` also writes a snapshot.
    async fn flush_on_timer(self: Arc<Self>, name: &str) {
        loop {
            sleep(FLUSH_INTERVAL).await;
            let mut flushes = JoinSet::new();
            for shard in self.served() {
                if shard.instance.name == name && !shard.cached().is_empty() {
                    flushes.spawn(async move { shard::flush(&shard, 0.0).await });
                }
            }
            while let Some(flushed) = flushes.join_next().await {
                if !matches!(flushed, Ok(Ok(()))) && self.broker(name).is_ok() {
                    self.failed_timer_flushes.fetch_add(1, Relaxed);
                }
            }
        }
    }
}
