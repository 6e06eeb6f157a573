//! The load store that the engines for PostgreSQL and etcd share.

use super::load_store::{LoadStore, Reported};
use crate::clock::Clock;
use crate::ids::BrokerId;
use crate::pending::Pending;
use crate::planner::{BrokerLoad, LoadReport, Profile, Profiles};
use crate::sync::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

/// The report that a server holds for a broker, with a stamp that differs for each report. `None`
/// keeps the report that was read before.
pub type Fetched = (BrokerId, Option<(u64, LoadReport)>);

/// How an engine writes and reads load reports.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Writes reports in the background. One that fails is not retried: the next one replaces it.
    fn send(&self, reports: BTreeMap<BrokerId, LoadReport>) -> Pending<()>;

    /// Reads the reports of all brokers. Those with a `known` stamp need not be decoded. `None` if
    /// the server is unavailable.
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
    reported: Reported,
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

    fn arrive(&self, broker: BrokerId, stamp: u64, report: LoadReport) -> Known {
        let load = report.load;
        let at = self.clock.now();
        Known {
            stamp,
            reported: Reported { broker, load, at },
            profile: Arc::new(report.profile),
        }
    }
}

impl<T: Transport> Sender<T> {
    /// Sends these reports, and then those that were published in the meantime.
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
        let profile = |known: &Known| (known.reported.broker.clone(), Arc::clone(&known.profile));
        self.known.lock().values().map(profile).collect()
    }

    fn collect(&self) -> Vec<Reported> {
        let stamp = |known: &Known| (known.reported.broker.clone(), known.stamp);
        let stamps = self.known.lock().values().map(stamp).collect();
        let fetched = self.sender.transport.fetch(&stamps);
        let mut known = self.known.lock();
        if let Some(fetched) = fetched {
            let mut before = std::mem::take(&mut *known);
            for (broker, report) in fetched {
                let old = before.remove(&broker);
                let old_stamp = old.as_ref().map(|old| old.stamp);
                let newest = match report {
                    Some((stamp, report)) if Some(stamp) != old_stamp => {
                        Some(self.arrive(broker.clone(), stamp, report))
                    }
                    // An unchanged report keeps its arrival time, so that it can become stale.
                    _ => old,
                };
                if let Some(newest) = newest {
                    known.insert(broker, newest);
                }
            }
        }
        known.values().map(|entry| entry.reported.clone()).collect()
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
