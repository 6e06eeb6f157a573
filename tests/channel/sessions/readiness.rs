//! Brokers that are starting, unhealthy or blocked.

use crate::setup::*;
use deedbook::channel::{Health, Loss, NotServed};
use deedbook::ids::{Epoch, SessionToken};
use deedbook::log::Members;
use deedbook::registry::{Error, Registry};
use deedbook::{BrokerId, Channel, Cluster, Cuts, KeyRange, Route};
use deedbook_test_support::fixtures::cases::local_or_ci;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Waker};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Starts a broker whose health check fails while the flag is set.
fn checked(cluster: &Cluster, is_broken: &Arc<AtomicBool>) -> Channel {
    let is_broken = Arc::clone(is_broken);
    let check = move || match is_broken.load(Ordering::SeqCst) {
        true => Err("disk is read-only".into()),
        false => Ok(()),
    };
    let builder = Channel::join(cluster.clone(), name("a"));
    builder.health_check(check).start().unwrap()
}

#[test]
fn unhealthy_broker_loses_its_bundles_and_rejoins() {
    let ((cluster, clock), is_broken) = (manual_cluster_with(MINUTE), Arc::default());
    let a = checked(&cluster, &is_broken);
    assert!(a.wait_ready(LIMIT));
    a.ensure_namespace(whole().namespace(), None)
        .wait_result()
        .unwrap();
    let lost = here(&a, 7).lost();
    let b = start(Channel::join(cluster.clone(), name("b")));

    is_broken.store(true, Ordering::SeqCst);
    let reports = || Health::of_members(&cluster.loads().profiles(), &b.members());
    advance_until(&clock, &[&a, &b], || !reports().is_empty());
    let expected = ["the health check failed: disk is read-only"];
    let status = a.status();
    assert!(!status.ready);
    assert_eq!(status.problems, expected);
    assert_eq!(reports()[&name("a")].problems, expected);
    advance_until(&clock, &[&a, &b], || b.served().len() == 1);
    assert!(lost.wait_for(LIMIT).is_some() && a.served().is_empty());

    is_broken.store(false, Ordering::SeqCst);
    advance_until(&clock, &[&a, &b], || a.is_ready());
    assert_eq!(a.status().problems, [""; 0]);
}

#[test]
fn blocked_runtime_fails_the_health_check() {
    let (runtime, (unblock, blocked)) = (runtime(), mpsc::channel::<()>());
    runtime.spawn(async move { blocked.recv() });
    let (cluster, clock) = manual_cluster_with(Duration::from_millis(400));
    let handle = runtime.handle().clone();
    let check = move || Ok(handle.block_on(handle.spawn(async {}))?);
    let a = Channel::join(cluster, name("a"))
        .health_check(check)
        .start()
        .unwrap();
    until(|| !a.status().problems.is_empty());
    assert!(a.status().problems[0].ends_with("it did not return within 100ms"));
    assert_eq!(a.status().session, None);
    drop(unblock);
    advance_until(&clock, &[&a], || a.is_ready());
}

#[test]
fn route_within_waits_until_the_broker_is_ready_or_the_timeout_elapses() {
    let ((cluster, clock), is_broken) = (manual_cluster(), Arc::new(AtomicBool::new(true)));
    let b = start(Channel::join(cluster.clone(), name("b")));
    let a = checked(&cluster, &is_broken);
    let route = |timeout| a.route_key_within(whole().namespace(), 7, timeout);
    let short = route(Duration::from_secs(2));
    let mut long = pin!(route(1000 * MINUTE));
    catch_up(&a);
    clock.advance(Duration::from_secs(2));
    catch_up(&a);
    assert!(matches!(
        short.wait(),
        Route::NotYet {
            why: NotServed::InDoubt,
            ..
        }
    ));
    let mut context = Context::from_waker(Waker::noop());
    assert!(long.as_mut().poll(&mut context).is_pending());

    is_broken.store(false, Ordering::SeqCst);
    advance_until(&clock, &[&a, &b], || a.is_ready());
    assert!(!matches!(long.wait(), Route::NotYet { .. }));
}

#[test]
fn lost_completes_while_a_read_blocks_the_driver() {
    // The thread that watches the lease sleeps in real time, for at most one TTL.
    let ttl = Duration::from_secs(1);
    let (cluster, clock) = manual_cluster_with(ttl);
    let a = start(Channel::join(cluster, name("a")));
    let served = here(&a, 7);
    let loss = a.read(|_| {
        let lost = served.lost();
        clock.advance(ttl);
        lost.wait_for(LIMIT)
    });
    assert_eq!(loss, Some(Ok(Loss::InDoubt)));
}

/// A registry with only the required methods.
#[derive(Debug)]
struct Minimal(Arc<dyn Registry>);

impl Registry for Minimal {
    fn ttl(&self) -> Duration {
        self.0.ttl()
    }
    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.0.register(broker)
    }
    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.0.renew(session)
    }
    fn members(&self) -> Result<Members, Error> {
        self.0.members()
    }
    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.0.campaign(session)
    }
    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.0.drain(session)
    }
    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.0.resign(epoch)
    }
    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.0.leave(session)
    }
}

#[test]
fn registry_that_drops_metadata_is_reported() {
    let (full, clock) = manual_cluster();
    let registry = Arc::new(Minimal(Arc::clone(full.registry())));
    let minimal = Cluster::on(Arc::clone(full.log()), registry, clock);
    let a = start(Channel::join(minimal.clone(), name("a")));
    assert!(a.status().problems[0].contains("stays on version 1"));
    let b = start(Channel::join(minimal.clone(), name("b")).rules(1));
    let d = start(
        Channel::join(minimal, name("d"))
            .rules(1)
            .address("10.0.0.7:80"),
    );
    assert!(d.status().problems[0].contains("does not list this broker's address"));
    let c = start(Channel::join(full, name("c")));
    assert_eq!(
        [b.status().problems.len(), c.status().problems.len()],
        [0, 0]
    );
}

#[test]
fn place_namespace_at_startup_ends_with_the_bundles_of_a_replaced_pod_served() {
    let cluster = Cluster::memory();
    let namespace = "acme/jobs".parse().unwrap();
    let mut old = start(Channel::join(cluster.clone(), name("pod-0")));
    let cuts = Cuts::even(KeyRange::FULL, 8);
    old.ensure_namespace(&namespace, cuts)
        .wait_result()
        .unwrap();
    old.place_namespace(&namespace).wait().unwrap();
    for pod in 1..=local_or_ci(2, 8) {
        // The successor starts during the close, or after it.
        let closing = old.close(LIMIT);
        if pod % 2 == 0 {
            closing.wait().unwrap();
        }
        let new = start(Channel::join(cluster.clone(), name(&format!("pod-{pod}"))));
        let placed = new.place_namespace(&namespace).wait().unwrap();
        assert!(placed.iter().all(|(_, end)| end.is_ok()), "{placed:?}");
        until(|| new.served().len() == 8);
        old = new;
    }
}
