//! Helpers to set up a scenario and inspect its outcome.

use deedbook::ids::{
    BrokerId, BundleId, Cuts, Epoch, Fence, Holder, KeyRange, Namespace, SessionToken,
};
use deedbook::log::AppendResult;
use deedbook::planner::AvoidReason;
use deedbook::protocol::{Action, Answer, Config, Request, Ticket};
use deedbook::sim::{Builder, HookPlan, Outcome, SimulatedCluster, Span};
use deedbook::state::{Body, Change, Entry, Record, Row, State};
use std::time::Duration;

/// Whether transfers, splits and merges are prepared under the protocol version under test.
pub(crate) const PREPARES: bool = super::VERSION >= 2;

pub(crate) const NAMESPACE: &str = "t/n";

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];

pub(crate) fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

pub(crate) fn namespace() -> Namespace {
    Namespace::new(NAMESPACE).unwrap()
}

/// The `index`-th of `parts` equal bundles of the namespace.
pub(crate) fn bundle(index: usize, parts: u32) -> BundleId {
    if parts == 1 {
        return BundleId::new(namespace(), KeyRange::FULL);
    }
    let cuts = Cuts::even(KeyRange::FULL, parts).unwrap();
    let range = cuts.parts(KeyRange::FULL).nth(index).unwrap();
    BundleId::new(namespace(), range)
}

pub(crate) fn halves(bundle: &BundleId) -> Cuts {
    Cuts::even(bundle.range(), 2).unwrap()
}

pub(crate) fn config() -> Config {
    Config::default()
}

/// A builder whose brokers announce the protocol version under test.
pub(crate) fn seeded(seed: u64) -> Builder {
    SimulatedCluster::builder(seed).rules(super::VERSION)
}

/// A cluster of these brokers, which are ready.
pub(crate) fn cluster(brokers: &[&str]) -> SimulatedCluster {
    cluster_with(seeded(1), brokers)
}

pub(crate) fn cluster_with(mut builder: Builder, brokers: &[&str]) -> SimulatedCluster {
    for name in brokers {
        builder = builder.broker(broker(name));
    }
    let mut cluster = builder.build().unwrap();
    cluster.advance(seconds(5)).unwrap();
    cluster
}

/// Starts `brokers`, and divides the namespace into one bundle for each item of `owners`, which
/// names that bundle's owner.
pub(crate) fn owned_by(brokers: &[&str], owners: &[&str]) -> SimulatedCluster {
    own(cluster(brokers), owners)
}

pub(crate) fn own(mut cluster: SimulatedCluster, owners: &[&str]) -> SimulatedCluster {
    let parts = u32::try_from(owners.len()).unwrap();
    create(&mut cluster, parts);
    for (index, owner) in owners.iter().enumerate() {
        let action = assign(owner);
        let answer = change(&mut cluster, owner, &bundle(index, parts), action);
        assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    }
    cluster.advance(seconds(1)).unwrap();
    cluster
}

pub(crate) fn create(cluster: &mut SimulatedCluster, parts: u32) {
    let request = Request::CreateNamespace {
        namespace: namespace(),
        cuts: Cuts::even(KeyRange::FULL, parts),
        expected: None,
    };
    let first = cluster.running_brokers().next().unwrap().clone();
    let answer = answer(cluster, first.as_str(), request);
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    // Let all other brokers read it.
    cluster.advance(seconds(1)).unwrap();
}

pub(crate) fn assign(destination: &str) -> Action {
    let destination = Some(broker(destination));
    Action::Assign { destination }
}

pub(crate) fn transfer(destination: &str) -> Action {
    let destination = broker(destination);
    Action::Transfer { destination }
}

/// Returns a request to create the namespace as one bundle.
pub(crate) fn create_whole() -> Request {
    Request::CreateNamespace {
        namespace: namespace(),
        cuts: None,
        expected: None,
    }
}

pub(crate) fn request(bundle: &BundleId, action: Action) -> Request {
    Request::Bundle {
        bundle: bundle.clone(),
        expected: None,
        action,
    }
}

pub(crate) fn ask(
    cluster: &mut SimulatedCluster,
    name: &str,
    bundle: &BundleId,
    action: Action,
) -> Ticket {
    cluster.ask(&broker(name), request(bundle, action))
}

pub(crate) fn locate(cluster: &mut SimulatedCluster, name: &str, bundle: &BundleId) -> Ticket {
    let request = Request::Locate {
        namespace: namespace(),
        key: bundle.range().lower(),
    };
    cluster.ask(&broker(name), request)
}

/// Waits for the answer.
pub(crate) fn wait(cluster: &mut SimulatedCluster, ticket: Ticket) -> Answer {
    let limit = seconds(600);
    let ended = cluster.advance_until(limit, |cluster| cluster.outcome(ticket).is_some());
    assert!(ended.unwrap(), "an answer within {limit:?}");
    match cluster.outcome(ticket) {
        Some(Outcome::Answered(answer)) => answer.clone(),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn answer(cluster: &mut SimulatedCluster, name: &str, request: Request) -> Answer {
    let ticket = cluster.ask(&broker(name), request);
    wait(cluster, ticket)
}

pub(crate) fn change(
    cluster: &mut SimulatedCluster,
    name: &str,
    bundle: &BundleId,
    action: Action,
) -> Answer {
    let ticket = ask(cluster, name, bundle, action);
    wait(cluster, ticket)
}

pub(crate) fn row(cluster: &SimulatedCluster, bundle: &BundleId) -> Row {
    cluster.table().get(bundle).cloned().unwrap()
}

pub(crate) fn state(cluster: &SimulatedCluster, bundle: &BundleId) -> State {
    Row::state_of(cluster.table().get(bundle))
}

/// Whether the bundle is wanted, and waits for a broker.
pub(crate) fn is_unassigned(cluster: &SimulatedCluster, bundle: &BundleId) -> bool {
    let destination = broker("deedbook-signals:unassigned");
    row(cluster, bundle).record == Record::Assigning { destination }
}

pub(crate) fn until_unassigned(cluster: &mut SimulatedCluster, limit: Duration, bundle: &BundleId) {
    let came = cluster.advance_until(limit, |cluster| is_unassigned(cluster, bundle));
    assert!(came.unwrap(), "{:?}", row(cluster, bundle));
}

/// The broker that owns the bundle, according to the whole log.
pub(crate) fn owner(cluster: &SimulatedCluster, bundle: &BundleId) -> Option<String> {
    match cluster.table().get(bundle)?.record {
        Record::Owned { ref owner } => Some(owner.broker.to_string()),
        _ => None,
    }
}

/// Lets time pass until the bundle is in the state.
pub(crate) fn until(
    cluster: &mut SimulatedCluster,
    limit: Duration,
    bundle: &BundleId,
    wanted: State,
) {
    let came = cluster.advance_until(limit, |cluster| state(cluster, bundle) == wanted);
    let found = cluster.table().get(bundle);
    assert!(came.unwrap(), "{wanted} within {limit:?}, found {found:?}");
}

pub(crate) fn until_owned(
    cluster: &mut SimulatedCluster,
    limit: Duration,
    bundle: &BundleId,
    name: &str,
) {
    let is_owned = |cluster: &SimulatedCluster| owner(cluster, bundle).as_deref() == Some(name);
    let came = cluster.advance_until(limit, is_owned).unwrap();
    let found = cluster.table().get(bundle);
    assert!(came, "owned by {name} within {limit:?}, found {found:?}");
}

/// The lines of the trace that contain all of `parts`, without time.
pub(crate) fn lines(cluster: &SimulatedCluster, parts: &[&str]) -> Vec<String> {
    let all = cluster.trace().lines();
    let found = all.filter(|line| parts.iter().all(|part| line.contains(part)));
    let without_time = |line: &str| line.split_once(' ').unwrap().1.to_owned();
    found.map(without_time).collect()
}

/// Returns the hooks that ran for the bundle, in order. Each is a text such as `a acquire`, with
/// its fence.
pub(crate) fn hooks(cluster: &SimulatedCluster, bundle: &BundleId) -> Vec<(String, Fence)> {
    let lines = lines(cluster, &["> hook", &format!(" {bundle} fence")]);
    let parse = |line: &String| {
        let words: Vec<&str> = line.split(' ').collect();
        let name = words[0].split('.').next().unwrap();
        let fence = words.iter().position(|word| *word == "fence").unwrap() + 1;
        (
            format!("{name} {}", words[4]),
            words[fence].parse().unwrap(),
        )
    };
    lines.iter().map(parse).collect()
}

pub(crate) fn slow_hooks(cluster: &mut SimulatedCluster, name: &str, millis: u64) {
    let plan = HookPlan {
        takes: Span::millis(millis, millis),
        failing_per_mille: 0,
    };
    cluster.set_hooks(&broker(name), plan);
}

/// The leader, according to the log.
pub(crate) fn leader(cluster: &SimulatedCluster) -> Option<String> {
    let (_, holder) = cluster.members().leader_holder()?;
    Some(holder.broker.to_string())
}

pub(crate) fn holder(name: &str, session: u64) -> Holder {
    Holder::new(broker(name), SessionToken::new(session))
}

/// Appends a change directly to the log in the name of `author`, bypassing every broker's protocol.
pub(crate) fn write(
    cluster: &mut SimulatedCluster,
    author: Holder,
    epoch: Option<Epoch>,
    bundle: &BundleId,
    next: Record,
) -> AppendResult {
    let change = Change {
        bundle: bundle.clone(),
        expected: Row::version_of(cluster.table().get(bundle)),
        next: Some(next),
    };
    let counter = 1_000_000 + cluster.end().get();
    cluster.append(Entry {
        author,
        counter,
        epoch,
        body: Body::Changes(vec![change]),
    })
}

/// Advances time, and returns for how long no broker served the first key of the namespace.
pub(crate) fn unserved_during(cluster: &mut SimulatedCluster, time: Duration) -> Duration {
    let is_served = |cluster: &SimulatedCluster| {
        let holding = cluster.table().rows().map(|(bundle, _)| bundle);
        holding
            .filter(|bundle| bundle.range().contains(0))
            .any(|bundle| {
                cluster
                    .running_brokers()
                    .any(|name| cluster.is_mine(name, bundle).is_some())
            })
    };
    let mut sum = Duration::ZERO;
    let mut last = (cluster.now(), is_served(cluster));
    let watch = |cluster: &SimulatedCluster| {
        if let (since, false) = last {
            sum += cluster.now().since(since);
        }
        last = (cluster.now(), is_served(cluster));
        false
    };
    cluster.advance_until(time, watch).unwrap();
    sum
}

/// Waits for the answer, and returns its outcome label.
pub(crate) fn outcome(cluster: &mut SimulatedCluster, ticket: Ticket) -> &'static str {
    wait(cluster, ticket).outcome()
}

pub(crate) fn drain_a(cluster: &mut SimulatedCluster) {
    let broker = broker("a");
    let expected = None;
    cluster.ask(&broker.clone(), Request::Drain { broker, expected });
}

pub(crate) fn served_by(cluster: &SimulatedCluster, name: &str) -> usize {
    cluster
        .table()
        .rows()
        .filter_map(|(bundle, _)| cluster.is_mine(&broker(name), bundle))
        .count()
}

pub(crate) fn avoided_by(
    cluster: &SimulatedCluster,
    name: &str,
) -> Vec<(String, AvoidReason, u32)> {
    let now = cluster.clock_of(&broker(name)).unwrap();
    let avoided = cluster.protocol(&broker(name)).unwrap().avoided(now);
    avoided
        .into_iter()
        .map(|(name, why)| (name.to_string(), why.fault, why.failures))
        .collect()
}

/// Returns a cluster whose three brokers served 60 bundles, and then all closed (`is_graceful`) or
/// crashed.
pub(crate) fn stopped_cluster(is_graceful: bool) -> SimulatedCluster {
    let mut cluster = owned_by(&NAMES, &NAMES.repeat(20));
    for name in NAMES {
        if is_graceful {
            cluster.close(&broker(name), seconds(10));
        } else {
            cluster.crash(&broker(name));
        }
    }
    cluster.advance(seconds(30)).unwrap();
    cluster
}
