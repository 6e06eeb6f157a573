//! Clients increment counters in write-back caches, while an operator closes, drops, drains and
//! restarts real brokers by seed. Only a crash may lose an acknowledged increment, and no key is
//! open in two processes at once.
//!
//! `STRESS_SEED=n cargo test --test channel write_back_stress` repeats a seed's steps, but not the
//! thread schedule.

use crate::setup::*;
use deedbook::protocol::Config;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, Cuts, Fence, HookError, KeyRange, Route,
    Served,
};
use parking_lot::Mutex;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::yield_now;

const BROKERS: [&str; 3] = ["a", "b", "c"];
const BUNDLES: u32 = 8;
const STEPS: usize = 60;
const REQUESTS_PER_STEP: usize = 16;
/// How long a step waits for its command. A slower command continues during the next steps.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(50);

/// The durable counters, and what the checks need. Processes are numbered.
#[derive(Default)]
struct Storage {
    counters: BTreeMap<u32, u64>,
    open: BTreeSet<(usize, BundleId)>,
    crashed: BTreeSet<usize>,
    acknowledged: BTreeMap<usize, u64>,
    flushed: BTreeMap<usize, u64>,
    violations: Vec<String>,
}

struct Cache {
    process: usize,
    /// The counters, and how often they were incremented since they were loaded.
    state: Mutex<(BTreeMap<u32, u64>, u64)>,
}

struct Process(usize, Arc<Mutex<Storage>>);

impl AsyncHandler for Process {
    type Value = Cache;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Cache, HookError> {
        yield_now().await;
        let (process, mut storage) = (self.0, self.1.lock());
        if !storage.crashed.contains(&process) {
            if let Some(open) = storage.open.iter().find(|(_, open)| open.overlaps(bundle)) {
                let violation = format!("{process} acquires {bundle} while {open:?} is open");
                storage.violations.push(violation);
            }
            storage.open.insert((process, bundle.clone()));
        }
        let mut counters = storage.counters.clone();
        counters.retain(|key, _| bundle.range().contains(*key));
        let state = Mutex::new((counters, 0));
        Ok(Cache { process, state })
    }

    async fn release(&self, cache: Served<Cache>, _: Option<BrokerId>) -> Result<(), HookError> {
        let (counters, increments) = cache.state.lock().clone();
        for _ in 0..8 {
            yield_now().await;
        }
        let mut storage = self.1.lock();
        if storage.open.remove(&(self.0, cache.bundle().clone())) {
            storage.counters.extend(counters);
            *storage.flushed.entry(self.0).or_default() += increments;
        }
        Ok(())
    }
}

struct World {
    cluster: Cluster,
    runtime: Handle,
    storage: Arc<Mutex<Storage>>,
    /// The process and the only handle of each broker.
    brokers: BTreeMap<&'static str, (usize, Channel<Cache>)>,
    processes: usize,
    rng: ChaCha8Rng,
}

impl World {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.next_u32() as usize % all.len()].clone()
    }

    fn start(&mut self, broker: &'static str) {
        let mut config = Config::default();
        (config.retry_interval, config.request_grace) = (Duration::from_millis(5), LIMIT);
        self.processes += 1;
        let hooks = Process(self.processes, Arc::clone(&self.storage));
        let builder = Channel::join(self.cluster.clone(), name(broker)).config(config);
        let builder = builder.async_handler(hooks, self.runtime.clone());
        let channel = builder.predecessor_is_gone().start().unwrap();
        assert!(channel.wait_ready(LIMIT));
        self.brokers.insert(broker, (self.processes, channel));
    }

    /// Sends a request to every broker. The owner of its key takes a while to handle it.
    fn request(&mut self) -> Vec<tokio::task::JoinHandle<()>> {
        let key = self.rng.next_u32() & 0xf000_0000;
        let delay = self.rng.next_u32() % 64;
        let send = |(_, channel): &(usize, Channel<Cache>)| {
            let route = channel.route_key_within(whole().namespace(), key, COMMAND_TIMEOUT);
            let storage = Arc::clone(&self.storage);
            self.runtime.spawn(async move {
                let Route::Here(cache) = route.await else {
                    return;
                };
                for _ in 0..delay {
                    yield_now().await;
                }
                let (counters, increments) = &mut *cache.state.lock();
                *counters.entry(key).or_default() += 1;
                *increments += 1;
                *storage
                    .lock()
                    .acknowledged
                    .entry(cache.process)
                    .or_default() += 1;
            })
        };
        self.brokers.values().map(send).collect()
    }

    /// Closes a broker, and keeps only the result.
    fn close(&mut self, broker: &str) {
        let closed = self.brokers.remove(broker).unwrap().1.close(LIMIT);
        assert_eq!(closed.wait().unwrap().left, []);
    }

    fn crash(&mut self, broker: &str) {
        let (process, channel) = self.brokers.remove(broker).unwrap();
        drop(channel);
        let mut storage = self.storage.lock();
        storage.crashed.insert(process);
        storage.open.retain(|(holder, _)| *holder != process);
    }

    fn step(&mut self) {
        let broker = self.pick(&BROKERS);
        let other = name(self.pick(&BROKERS));
        let action = self.rng.next_u32() % 10;
        let key = self.rng.next_u32();
        let channel = &self.brokers[broker].1;
        let at_key = |table: &deedbook::table::Table| {
            Some(table.at_key(whole().namespace(), key)?.0.clone())
        };
        let bundle = channel.read(at_key).unwrap();
        let command = match action {
            0 | 1 => {
                self.close(broker);
                return self.start(broker);
            }
            2 => {
                self.crash(broker);
                return self.start(broker);
            }
            3 => channel.drain(&name(broker)),
            4..=6 => {
                let _ = channel.end_drain().wait_for(COMMAND_TIMEOUT);
                return;
            }
            7 => channel.unload(&bundle),
            8 => channel.split(&bundle, Cuts::even(bundle.range(), 2).unwrap()),
            _ => channel.transfer(&bundle, &other),
        };
        let _ = command.wait_for(COMMAND_TIMEOUT);
    }
}

#[test]
fn write_back_caches_lose_increments_only_in_a_crash() {
    let seed = std::env::var("STRESS_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("STRESS_SEED={seed} cargo test --test channel write_back_stress");
    let runtime = runtime();
    let mut world = World {
        cluster: Cluster::memory(),
        runtime: runtime.handle().clone(),
        storage: Arc::default(),
        brokers: BTreeMap::new(),
        processes: 0,
        rng: ChaCha8Rng::seed_from_u64(seed),
    };
    BROKERS.into_iter().for_each(|broker| world.start(broker));
    let cuts = Cuts::even(KeyRange::FULL, BUNDLES);
    for (_, channel) in world.brokers.values() {
        channel
            .ensure_namespace(whole().namespace(), cuts.clone())
            .wait_result()
            .unwrap();
    }
    for _ in 0..STEPS {
        let requests: Vec<_> = (0..REQUESTS_PER_STEP)
            .flat_map(|_| world.request())
            .collect();
        world.step();
        requests
            .into_iter()
            .for_each(|request| runtime.block_on(request).unwrap());
    }
    BROKERS.into_iter().for_each(|broker| world.close(broker));

    let mut storage = world.storage.lock();
    assert_eq!(storage.violations, [""; 0]);
    let flushed: u64 = storage.flushed.values().sum();
    assert!(flushed > 0);
    assert_eq!(storage.counters.values().sum::<u64>(), flushed);
    let Storage {
        acknowledged,
        flushed,
        crashed,
        ..
    } = &mut *storage;
    acknowledged.retain(|process, _| !crashed.contains(process));
    flushed.retain(|process, count| !crashed.contains(process) && *count > 0);
    assert_eq!(flushed, acknowledged);
}
