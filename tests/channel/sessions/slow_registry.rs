//! Registry calls that take longer than the timers that repeat them.

use crate::gated_registry::{Call, GatedRegistry};
use crate::setup::*;
use deedbook::clock::ManualClock;
use deedbook::ids::SessionToken;
use deedbook::registry::Registry;
use deedbook::{Channel, Cluster};
use std::sync::Arc;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);

struct Fixture {
    clock: Arc<ManualClock>,
    registry: Arc<GatedRegistry>,
    broker: Channel,
    first_session: SessionToken,
}

impl Fixture {
    /// Starts a broker, and then blocks these calls.
    fn blocking(calls: &[Call]) -> Self {
        let (cluster, clock) = manual_cluster_with(TTL);
        let registry = GatedRegistry::new(cluster.registry().clone());
        let cluster = Cluster::on(cluster.log().clone(), registry.clone(), clock.clone());
        let broker = start(Channel::join(cluster, name("a")));
        wait_until_leader(&broker);
        let first_session = broker.status().session.unwrap();
        registry.block(calls);
        registry.calls.lock().clear();
        Self {
            clock,
            registry,
            broker,
            first_session,
        }
    }

    /// Unblocks the calls after many leases. Returns those that were made until the broker leads in
    /// a new session.
    fn recover(&self) -> Vec<Call> {
        for _ in 0..60 {
            self.clock.advance(TTL / 2);
            catch_up(&self.broker);
        }
        self.registry.block(&[]);
        advance_until(&self.clock, &[&self.broker], || {
            let status = self.broker.status();
            status.session > Some(self.first_session) && status.ready && status.epoch.is_some()
        });
        self.registry.calls.lock().clone()
    }
}

fn count(calls: &[Call], kind: Call) -> usize {
    calls.iter().filter(|call| **call == kind).count()
}

#[test]
fn lost_session_causes_one_registration() {
    for slow in [Call::List, Call::Register] {
        let fixture = Fixture::blocking(&[slow]);
        fixture.registry.leave(fixture.first_session).unwrap();
        let broker = &fixture.broker;
        advance_until(&fixture.clock, &[broker], || {
            broker.status().session.is_none()
        });

        let calls = fixture.recover();
        assert_eq!(count(&calls, Call::Register), 1, "slow {slow:?}: {calls:?}");
    }
}

#[test]
fn silent_outage_leaves_no_backlog() {
    let calls = Fixture::blocking(&[Call::Renew, Call::List]).recover();

    // Sixty calls of each kind were due. One was blocked and one was queued, and the new session
    // needs a few more.
    assert!(count(&calls, Call::Renew) < 20, "{calls:?}");
    assert!(count(&calls, Call::List) < 20, "{calls:?}");
    assert_eq!(count(&calls, Call::Register), 1, "{calls:?}");
}
