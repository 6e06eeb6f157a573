//! Brokers of two releases on a log that either of them compacts.

use super::{fill, horizon, retained_changes};
use crate::cluster::{BROKERS, Connection, CounterService, Engine, Response};
use crate::{TIMEOUT, until, until_within};
use deedbook::Namespace;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Earlier,
    Current,
}

/// Lets a leader of each release compact, and checks that all brokers then name the same owners.
///
/// All brokers must run the earlier release at first. `start` starts a broker that has exited.
/// `key_of` gives the key in `namespace` for the path of a request.
pub fn assert_releases_agree<E: Engine>(
    service: &mut CounterService<E>,
    start: impl Fn(&mut CounterService<E>, usize, Release),
    namespace: &Namespace,
    key_of: impl Fn(&str) -> u32,
) {
    let restart = |service: &mut CounterService<E>, index, release| {
        service.end(index, "TERM");
        start(service, index, release);
        service.wait_for_increments(1);
    };
    let cluster = service.cluster.observer().clone();
    let first = service.leader();
    let second = (first + 1) % BROKERS;
    restart(service, second, Release::Current);

    for (leader, release) in [(first, Release::Earlier), (second, Release::Current)] {
        until_within("the chosen broker leads", 2 * TIMEOUT, || {
            let elected = service.leader();
            if elected != leader {
                restart(service, elected, Release::Earlier);
            }
            elected == leader
        });
        let end = service.cluster.read(|table| table.next());
        // The first releases count entries, and not changes.
        until_within("the leader compacts", 10 * TIMEOUT, || {
            fill(&cluster, 200, 1);
            horizon(&cluster) > end
        });
        if release == Release::Current {
            assert!(retained_changes(&cluster) >= 10_000);
        }
        assert_same_owners(service, namespace, &key_of);

        // A broker of each release starts from that snapshot.
        restart(service, (leader + 1) % BROKERS, Release::Current);
        restart(service, (leader + 2) % BROKERS, Release::Earlier);
        assert_same_owners(service, namespace, &key_of);
        assert_eq!(service.leader(), leader);
    }
}

/// Waits until each broker serves or redirects a key of every bundle as the log says.
fn assert_same_owners<E: Engine>(
    service: &CounterService<E>,
    namespace: &Namespace,
    key_of: impl Fn(&str) -> u32,
) {
    until("all brokers agree with the log", || {
        service.cluster.read(|table| {
            let rows = table
                .rows()
                .filter(|(bundle, _)| bundle.namespace() == namespace);
            let mut agreements = Vec::new();
            for (bundle, row) in rows {
                let mut paths = (0..10_000).map(|number| format!("/probe-{number}"));
                let path = paths
                    .find(|path| bundle.range().contains(key_of(path)))
                    .unwrap();
                let owner = row.record.holder().map(|holder| &holder.broker);
                for broker in &service.names {
                    agreements.push(match Connection::open(broker).unwrap().post(&path) {
                        Ok(Response::Value(_)) => owner == Some(broker),
                        Ok(Response::Redirect(to)) => owner == Some(&to),
                        _ => false,
                    });
                }
            }
            !agreements.is_empty() && !agreements.contains(&false)
        })
    });
}
