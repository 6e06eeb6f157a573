//! Brokers in this process, each with its own connections, and a witness of who serves.

use deedbook::testing::conformance::broker;
use deedbook::{
    BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, OwnershipHandler, Route,
};
use deedbook_test_support::postgres::{connect, options};
use deedbook_test_support::{TIMEOUT, eventually, sleep, until};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A session TTL that outlasts every test.
pub(crate) const LONG: Duration = Duration::from_secs(600);

/// The fences with which each bundle was acquired, in order.
#[derive(Clone, Default)]
struct Acquired(Arc<Mutex<BTreeMap<BundleId, Vec<Fence>>>>);

impl OwnershipHandler for Acquired {
    fn acquire(&self, bundle: &BundleId, fence: Fence, done: Completion) {
        self.0.lock().entry(bundle.clone()).or_default().push(fence);
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

/// Three brokers that serve four bundles.
pub(crate) struct Brokers {
    pub(crate) channels: Vec<Channel>,
    pub(crate) bundles: Vec<BundleId>,
    acquired: Acquired,
    witness: (mpsc::Sender<()>, JoinHandle<()>),
}

fn serves(channel: &Channel, bundle: &BundleId) -> Option<Fence> {
    match channel.route_key(bundle.namespace(), bundle.range().lower()) {
        Route::Here(served) => Some(served.fence()),
        _ => None,
    }
}

/// Fails if a broker serves a key both before and after another one does.
fn assert_one_owner(channels: &[Channel], bundle: &BundleId) {
    for (index, first) in channels.iter().enumerate() {
        let before = serves(first, bundle);
        let other = channels.iter().skip(index + 1);
        let other = other.filter_map(|other| serves(other, bundle)).next();
        let overlap = before.is_some() && other.is_some() && serves(first, bundle) == before;
        assert!(!overlap, "{bundle} has two owners: {before:?}, {other:?}");
    }
}

impl Brokers {
    pub(crate) fn start(url: &str, ttl: Duration) -> Self {
        let acquired = Acquired::default();
        let start = |number| {
            let cluster = connect(url, options().session_ttl(ttl));
            let builder = Channel::join(cluster, broker(number));
            builder.handler(acquired.clone()).start().unwrap()
        };
        let channels: Vec<_> = (0..3).map(start).collect();
        let whole = BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL);
        let cuts = Cuts::even(KeyRange::FULL, 4).unwrap();
        until("the namespace exists", || {
            let ensured = channels[0].ensure_namespace(whole.namespace(), Some(cuts.clone()));
            ensured.wait_result().is_ok()
        });
        let bundles: Vec<_> = whole.children(&cuts).collect();
        let (stop, stopped) = mpsc::channel();
        let watched = channels.clone();
        let keys = bundles.clone();
        let witness = thread::spawn(move || {
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                keys.iter().for_each(|key| assert_one_owner(&watched, key));
                sleep(Duration::from_millis(5));
            }
        });
        let brokers = Self {
            channels,
            bundles,
            acquired,
            witness: (stop, witness),
        };
        brokers.settle();
        brokers
    }

    /// Waits until every bundle is served and all brokers agree. Returns the fences.
    pub(crate) fn settle(&self) -> Vec<Fence> {
        eventually("all brokers are ready, and agree", || {
            let first = &self.channels[0];
            let owner = |bundle: &BundleId| {
                let namespace = bundle.namespace();
                let key = bundle.range().lower();
                let _ = first.route_key_within(namespace, key, TIMEOUT / 60).wait();
                self.channels
                    .iter()
                    .find_map(|channel| serves(channel, bundle))
            };
            let fences = self.bundles.iter().map(owner).collect::<Option<_>>()?;
            let digest = |channel: &Channel| channel.read(|table| table.digest());
            let agrees = |other: &Channel| other.is_ready() && digest(other) == digest(first);
            self.channels.iter().all(agrees).then_some(fences)
        })
    }

    /// Moves every bundle to the next broker, which needs a working log. Returns the fences.
    pub(crate) fn rotate(&self) -> Vec<Fence> {
        for bundle in &self.bundles {
            until("a transfer succeeds", || {
                self.settle();
                let owner = self
                    .channels
                    .iter()
                    .position(|channel| serves(channel, bundle).is_some());
                let next = broker((owner.unwrap_or(0) as u64 + 1) % 3);
                let transfer = self.channels[0].transfer(bundle, &next);
                transfer.wait_result().is_ok()
            });
        }
        self.settle()
    }

    /// Checks that no key ever had two owners, and that fences only grew.
    pub(crate) fn finish(self) {
        drop(self.witness.0);
        self.witness.1.join().unwrap();
        for (bundle, fences) in self.acquired.0.lock().iter() {
            assert!(fences.is_sorted_by(|a, b| a < b), "{bundle}: {fences:?}");
        }
    }
}
