//! A load store on a server, as the engines for PostgreSQL and etcd use it.
//!
//! Implement [`Transport`], wrap it in [`RemoteLoads`], and pass that to
//! [`Cluster::loads_in`](crate::Cluster::loads_in). `examples/own_engine/loads.rs` has a complete
//! transport.

use super::load_store::{LoadStore, Reported};
use crate::clock::{Clock, Tick};
use crate::ids::BrokerId;
use crate::pending::Pending;
use crate::planner::{BrokerLoad, LoadReport, Profile, Profiles};
use crate::sync::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

/// A broker's name, with the stamp and content of its report on the server. The stamp is a number
/// that changes with every write. `None` tells the reader to keep its cached copy of the report.
pub type Fetched = (BrokerId, Option<(u64, LoadReport)>);

/// How an engine writes and reads load reports.
///
/// The server keeps the newest report under each name. Names need not be members, because brokers
/// also publish their health here. Reports need not be durable. Remove those that have not been
/// replaced for ten minutes, so that those of former brokers do not pile up.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Writes reports in the background. A failed write is not retried, because the next report
    /// replaces it.
    ///
    /// Store both [`LoadReport::load`] and [`LoadReport::profile`], which implement serde's traits.
    /// If the format cannot hold NaN or infinity, as with JSON, a report with such a number is lost.
    /// Give each write a new stamp, even if the report is unchanged, or it will count as outdated.
    ///
    /// This must not block. Complete or abandon the result within a timeout, because nothing more is
    /// sent until then.
    fn send(&self, reports: BTreeMap<BrokerId, LoadReport>) -> Pending<()>;

    /// Reads the reports of all brokers, or returns `None` if the server is unavailable. A report
    /// whose stamp is in `known` need not be decoded. This call may block, up to a timeout.
    ///
    /// List the known brokers too: one that is left out is forgotten.
    fn fetch(&self, known: &BTreeMap<BrokerId, u64>) -> Option<Vec<Fetched>>;
}

/// A load store on a server. One send is in flight at a time, and only the newest report of each
/// broker waits for the next. During an outage, readers keep the last reports.
#[derive(Debug)]
pub struct RemoteLoads<T> {
    sender: Arc<Sender<T>>,
    clock: Arc<dyn Clock>,
    /// Guards the reports that were read last. Never held during a call to the server.
    known: Mutex<BTreeMap<BrokerId, Known>>,
}

#[derive(Debug)]
struct Sender<T> {
    transport: T,
    /// Guards the reports that wait for the send in flight. `None` while there is no such send.
    waiting: Mutex<Option<BTreeMap<BrokerId, LoadReport>>>,
}

#[derive(Debug)]
struct Known {
    stamp: u64,
    arrived_at: Tick,
    /// The cached load, or `None` if only [`LoadStore::collect_uncached`] has read the reports of
    /// this broker.
    load: Option<BrokerLoad>,
    profile: Arc<Profile>,
}

impl<T: Transport> RemoteLoads<T> {
    /// Creates a store. The clocks of other hosts cannot be trusted, so the age of a report counts
    /// from when this store first reads it, by `clock`.
    pub fn new(transport: T, clock: Arc<dyn Clock>) -> Self {
        let waiting = Mutex::default();
        let known = Mutex::default();
        let sender = Arc::new(Sender { transport, waiting });
        Self {
            sender,
            clock,
            known,
        }
    }

    /// Reads the reports that are not in the cache. `None` if the server is unavailable.
    fn fetch(&self) -> Option<Vec<Fetched>> {
        let known = self.known.lock();
        let cached = known.iter().filter(|(_, it)| it.load.is_some());
        let stamps = cached
            .map(|(broker, it)| (broker.clone(), it.stamp))
            .collect();
        drop(known);
        self.sender.transport.fetch(&stamps)
    }

    fn update(&self, known: &mut BTreeMap<BrokerId, Known>, fetched: Vec<Fetched>) {
        let mut before = std::mem::take(known);
        for (broker, report) in fetched {
            let old = before.remove(&broker);
            let newest = match report {
                Some((stamp, report)) => Some(Known {
                    stamp,
                    // An unchanged report keeps its arrival time, so that it can become stale.
                    arrived_at: old
                        .filter(|old| old.stamp == stamp)
                        .map_or_else(|| self.clock.now(), |old| old.arrived_at),
                    load: Some(report.load),
                    profile: Arc::new(report.profile),
                }),
                None => old,
            };
            known.extend(newest.map(|newest| (broker, newest)));
        }
    }
}

/// Returns the cached load report of each broker in `known`. `load` either clones a report's load
/// or takes it out of the cache; a broker for which it returns `None` is omitted.
fn reports(
    known: &mut BTreeMap<BrokerId, Known>,
    load: impl Fn(&mut Option<BrokerLoad>) -> Option<BrokerLoad>,
) -> Vec<Reported> {
    let reports = known.iter_mut().filter_map(|(broker, known)| {
        Some(Reported {
            broker: broker.clone(),
            load: load(&mut known.load)?,
            at: known.arrived_at,
        })
    });
    reports.collect()
}

impl<T: Transport> Sender<T> {
    /// Sends `reports`, and then the load reports that were published in the meantime.
    fn send(self: &Arc<Self>, reports: BTreeMap<BrokerId, LoadReport>) {
        let sender = Arc::downgrade(self);
        self.transport.send(reports).on_answer(move |_| {
            let Some(sender) = sender.upgrade() else {
                return;
            };
            let mut waiting = sender.waiting.lock();
            if let Some(reports) = waiting.take().filter(|reports| !reports.is_empty()) {
                *waiting = Some(BTreeMap::new());
                drop(waiting);
                sender.send(reports);
            }
        });
    }
}

impl<T: Transport> LoadStore for RemoteLoads<T> {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.publish_report(broker, load.into());
    }

    fn publish_report(&self, broker: &BrokerId, report: LoadReport) {
        let mut waiting = self.sender.waiting.lock();
        if let Some(reports) = &mut *waiting {
            reports.insert(broker.clone(), report);
            return;
        }
        *waiting = Some(BTreeMap::new());
        drop(waiting);
        self.sender.send([(broker.clone(), report)].into());
    }

    fn profiles(&self) -> Profiles {
        let known = self.known.lock();
        known
            .iter()
            .map(|(broker, it)| (broker.clone(), Arc::clone(&it.profile)))
            .collect()
    }

    fn collect(&self) -> Vec<Reported> {
        let fetched = self.fetch();
        let mut known = self.known.lock();
        if let Some(fetched) = fetched {
            self.update(&mut known, fetched);
        }
        reports(&mut known, |load| load.clone())
    }

    fn collect_uncached(&self) -> Option<Vec<Reported>> {
        let fetched = self.fetch()?;
        let mut known = self.known.lock();
        // A balancer in this process relies on the cache that it has filled.
        let is_cached = known.values().any(|it| it.load.is_some());
        self.update(&mut known, fetched);
        Some(reports(&mut known, |load| {
            if is_cached { load.clone() } else { load.take() }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;
    use crate::pending::{self, Completer};
    use std::time::Duration;

    /// A server whose writes the test completes.
    #[derive(Debug, Default)]
    struct Server {
        sends: Mutex<Vec<(Vec<LoadReport>, Completer<()>)>>,
        answer: Mutex<Option<Vec<Fetched>>>,
    }

    impl Transport for Arc<Server> {
        fn send(&self, reports: BTreeMap<BrokerId, LoadReport>) -> Pending<()> {
            let (completer, pending) = pending::channel();
            self.sends
                .lock()
                .push((reports.into_values().collect(), completer));
            pending
        }

        fn fetch(&self, _: &BTreeMap<BrokerId, u64>) -> Option<Vec<Fetched>> {
            self.answer.lock().take()
        }
    }

    fn report(name: &str) -> LoadReport {
        LoadReport::new().label("name", name)
    }

    #[test]
    fn publish_queues_only_the_newest_report_during_a_send() {
        let server = Arc::new(Server::default());
        let store = RemoteLoads::new(Arc::clone(&server), Arc::new(ManualClock::default()));
        let publish = |name| store.publish_report(&"a:1".parse().unwrap(), report(name));
        let fail_send = || {
            let sends = std::mem::take(&mut *server.sends.lock());
            Vec::from_iter(sends.into_iter().flat_map(|(reports, _)| reports))
        };
        ["first", "second", "third"].into_iter().for_each(publish);
        assert_eq!(fail_send(), [report("first")]);
        assert_eq!(fail_send(), [report("third")]);
        assert_eq!(fail_send(), []);
        publish("fourth");
        assert_eq!(fail_send(), [report("fourth")]);
    }

    #[test]
    fn uncached_read_keeps_no_load_unless_a_balancer_uses_the_cache() {
        let server = Arc::new(Server::default());
        let clock = ManualClock::default();
        let store = RemoteLoads::new(Arc::clone(&server), Arc::new(clock.clone()));
        let answer_once = || {
            clock.advance(Duration::from_secs(1));
            *server.answer.lock() = Some(vec![("a:1".parse().unwrap(), Some((1, report("a"))))]);
        };
        answer_once();
        let first = store.collect_uncached().unwrap();
        assert_eq!((first.len(), store.profiles().len()), (1, 1));
        assert_eq!(store.collect_uncached(), None);
        assert_eq!(store.collect(), []);

        answer_once();
        assert_eq!(store.collect(), first);
        answer_once();
        assert_eq!(store.collect_uncached().unwrap(), first);
        assert_eq!(store.collect(), first);
    }

    #[test]
    fn report_is_decoded_once_and_survives_an_outage() {
        let server = Arc::new(Server::default());
        let clock = ManualClock::default();
        let store = RemoteLoads::new(Arc::clone(&server), Arc::new(clock.clone()));
        let collect = |answer| {
            clock.advance(Duration::from_secs(1));
            *server.answer.lock() = answer;
            store.collect()
        };
        let stored = |stamp: Option<u64>| {
            let report = stamp.map(|stamp| (stamp, report("any")));
            Some(vec![("a:1".parse().unwrap(), report)])
        };
        let first = collect(stored(Some(1)));
        for unchanged in [stored(Some(1)), stored(None), None] {
            assert_eq!(collect(unchanged), first);
        }
        assert!(collect(stored(Some(2)))[0].at > first[0].at);
        assert_eq!(collect(Some(Vec::new())), []);
    }
}
