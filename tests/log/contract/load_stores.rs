//! A load store keeps the profiles of reports, or brokers list a problem.

use crate::support::files::{LOG, broker};
use deedbook::balance::{LoadStore, MemoryLoadStore, Reported};
use deedbook::clock::{BootClock, ManualClock};
use deedbook::log::MemoryLog;
use deedbook::planner::{LoadReport, Profiles};
use deedbook::{BrokerId, BrokerLoad, Channel, Cluster, Strategy};
use deedbook_test_support::until;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

fn blames_the_store(broker: &Channel) -> bool {
    broker
        .status()
        .problems
        .concat()
        .contains("the load store drops")
}

/// A load store that implements only the required methods.
#[derive(Debug)]
struct Minimal(MemoryLoadStore);

impl LoadStore for Minimal {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.0.publish(broker, load);
    }

    fn collect(&self) -> Vec<Reported> {
        self.0.collect()
    }
}

#[test]
fn balance_by_on_a_minimal_store_is_a_problem() {
    let store = Minimal(MemoryLoadStore::new(Arc::new(BootClock)));
    let builder = Channel::join(Cluster::memory().loads_in(Arc::new(store)), broker(1));
    let broker = builder
        .balance_by(|_| 1.0)
        .speed_up_balancing(600)
        .start()
        .unwrap();
    until("the problem is listed", || blames_the_store(&broker));
}

#[derive(Clone, Copy, Debug)]
enum Keeps {
    Nothing,
    Load,
    All,
}

/// A store that is read within each call of `Channel::report`.
#[derive(Debug)]
struct Partial(MemoryLoadStore, Mutex<Keeps>);

impl LoadStore for Partial {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.publish_report(broker, load.into());
    }

    fn publish_report(&self, broker: &BrokerId, report: LoadReport) {
        match *self.1.lock() {
            Keeps::Nothing => {}
            Keeps::Load => self.0.publish(broker, report.load),
            Keeps::All => self.0.publish_report(broker, report),
        }
    }

    fn profiles(&self) -> Profiles {
        self.0.profiles()
    }

    fn collect(&self) -> Vec<Reported> {
        self.0.collect()
    }

    fn collect_now(&self) -> Option<Vec<Reported>> {
        self.0.collect_now()
    }
}

#[test]
fn store_is_blamed_only_while_it_drops_a_profile() {
    let clock = Arc::new(ManualClock::default());
    let store = Arc::new(Partial(
        MemoryLoadStore::new(clock.clone()),
        Mutex::new(Keeps::Load),
    ));
    let log = Arc::new(MemoryLog::new(LOG, clock.clone()));
    let cluster = Cluster::embedded(log, clock.clone(), Duration::from_secs(3_600));
    let builder = Channel::join(cluster.loads_in(store.clone()), broker(1));
    let broker = builder.balance(Strategy::Avg).start().unwrap();
    let plain = LoadReport::new();
    let labelled = LoadReport::new().label("zone", "west");
    for (keeps, report, is_blamed) in [
        (Keeps::Load, &plain, false),
        // While writes fail, the store keeps returning the plain report.
        (Keeps::Nothing, &labelled, false),
        (Keeps::Load, &labelled, true),
        (Keeps::Load, &plain, false),
        (Keeps::Load, &labelled, true),
        (Keeps::All, &labelled, false),
    ] {
        *store.1.lock() = keeps;
        for _ in 0..10 {
            clock.advance(Duration::from_millis(1));
            broker.report(report.clone());
        }
        assert_eq!(blames_the_store(&broker), is_blamed, "{keeps:?} {report:?}");
    }
}
