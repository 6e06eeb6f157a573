//! The state of a cluster in one value: what `status`, `top` and the page show.

use super::bundle_load::{BundleLoad, bundle_loads, measures_cpu};
use super::health::Hooks;
use crate::Error;
use crate::commands::live::connection::Connection;
use crate::commands::live::history::ClusterHistory;
use crate::commands::live::members::guest;
use crate::commands::live::moves::{Move, Outcome};
use crate::commands::live::reason::Reason;
use crate::commands::offers::is_probe;
use crate::engine::WriteRefusal;
use crate::moment::as_stamp;
use deedbook::balance::Reported;
use deedbook::clock::UnixTime;
use deedbook::ids::{BrokerId, BundleId, Holder, Namespace, Position, SessionToken};
use deedbook::internal::is_load_report_awaited;
use deedbook::log::Members;
use deedbook::planner::Avoided;
use deedbook::planner::{BrokerLoad, Metric, Profile, Profiles, ResourceKind};
use deedbook::protocol::signals::{is_balancing_off, is_signal};
use deedbook::state::{Offer, Record, Row, State};
use deedbook::table::Destination;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of finished moves that an overview lists.
const MOVES_SHOWN: usize = 100;

/// The state of a cluster.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Overview {
    /// The state of the cluster, summarised in one sentence.
    pub(super) verdict: String,
    /// What is wrong, and what to do about it.
    pub(super) problems: Vec<Problem>,
    pub(super) address: String,
    /// When the cluster was read.
    #[serde(serialize_with = "as_stamp")]
    pub(super) time: Option<UnixTime>,
    pub(super) leader: Option<BrokerId>,
    pub(super) brokers: Vec<Broker>,
    /// The users who are running a command.
    pub(super) operators: Vec<String>,
    pub(super) namespaces: usize,
    pub(super) bundles: usize,
    pub(super) free: usize,
    /// The bundles that an operator keeps out of service.
    pub(super) suspended: Vec<BundleId>,
    /// Whether balancing is allowed, which is so unless an operator has run `balance off`.
    pub(super) balancing: bool,
    /// The log's protocol version.
    pub(super) rules: u32,
    /// The transfers and merges that are being prepared, with the oldest first.
    pub(super) offers: Vec<Offered>,
    pub(super) in_flight: Vec<InFlight>,
    #[serde(flatten)]
    pub(super) hooks: Hooks,
    /// How many bundles have an owner that has not confirmed yet that it serves them.
    #[serde(skip)]
    pub(super) probed: usize,
    /// The most recent finished moves, with the newest first.
    pub(super) moves: Vec<Moved>,
    /// The last position that was read.
    pub(super) position: u64,
    /// The time of the earliest retained change.
    #[serde(serialize_with = "as_stamp")]
    pub(super) history_from: Option<UnixTime>,
    /// Whether this is a log in files that no process has open.
    #[serde(skip)]
    pub(super) is_abandoned: bool,
    /// Whether this is a file log whose last writer was an `OwnershipLog` rather than a broker.
    #[serde(skip)]
    pub(super) is_ownership_log: bool,
    /// Whether the list of brokers might omit idle ones, because the records of their sessions were
    /// trimmed from the log.
    #[serde(skip)]
    pub(super) may_lack_brokers: bool,
    /// Whether the leader is unknown, because the records that name it were trimmed from the log.
    #[serde(skip)]
    pub(super) is_leader_unknown: bool,
    /// Whether the database may have lost commits, and no broker has rejoined since.
    #[serde(skip)]
    pub(super) is_recovering: bool,
    #[serde(skip)]
    pub(super) write_refusal: Option<WriteRefusal>,
    /// The other schemas of the database that hold a cluster. Such a schema may come from a
    /// mistyped address.
    #[serde(skip)]
    pub(super) other_schemas: Vec<String>,
    /// The namespaces that have bundles without a holder, and that no live broker would accept.
    #[serde(skip)]
    pub(super) unwanted: BTreeSet<Namespace>,
    /// The partitions of jobs that are free, although a live broker would accept them.
    #[serde(skip)]
    pub(super) idle_partitions: BTreeSet<Namespace>,
    /// The brokers that only run jobs.
    #[serde(skip)]
    pub(super) workers: BTreeSet<BrokerId>,
    /// The brokers that get no bundles because their hooks fail or hang.
    #[serde(skip)]
    pub(super) avoided: BTreeMap<BrokerId, Avoided>,
}

/// A problem of the cluster, with advice for the operator.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Problem {
    /// The stable name of this kind of problem, for scripts.
    pub(super) rule: &'static str,
    /// The description of the problem.
    pub(super) text: String,
    /// What the operator should do about the problem.
    pub(super) advice: String,
}

/// The part that a broker currently plays in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    Leads,
    Serves,
    /// The broker is being drained or is closing, and gets no more bundles.
    Leaves,
    /// The broker's session has ended, but still holds bundles.
    Dead,
}

/// One session of a broker, as the status lists it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Broker {
    pub(super) broker: BrokerId,
    pub(super) role: Role,
    pub(super) session: u64,
    /// When the session began, or ended if it is over.
    #[serde(serialize_with = "as_stamp")]
    pub(super) since: Option<UnixTime>,
    pub(super) bundles: usize,
    /// How many bundles the broker should serve but does not.
    pub(super) unserved: usize,
    /// The protocol version that the broker announces, or `None` if it is dead or no registry can
    /// be read.
    pub(super) rules: Option<u32>,
    /// The broker's last load report, if it has one.
    pub(super) load: Option<Load>,
    /// Whether the broker might have started too recently to have sent a load report.
    #[serde(skip)]
    pub(super) is_load_awaited: bool,
}

/// The load of a broker.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Load {
    /// The usage of the fullest resource in percent of its limit, or `None` if no usage is known.
    pub(super) percent: Option<f64>,
    pub(super) resource: Option<String>,
    /// Messages per second, in and out together.
    pub(super) message_rate: f64,
    /// Bytes per second, in and out together.
    pub(super) throughput: f64,
    /// The metrics of the application, by name.
    pub(super) metrics: BTreeMap<String, f64>,
    #[serde(skip)]
    pub(super) measures_cpu: bool,
    /// The reported load of each bundle, including bundles that have left the broker since the
    /// report.
    #[serde(skip)]
    pub(super) bundles: BTreeMap<BundleId, BundleLoad>,
}

/// A transfer or a merge that is being prepared while the owner serves.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Offered {
    pub(super) bundle: BundleId,
    pub(super) from: Option<BrokerId>,
    pub(super) to: Option<BrokerId>,
    pub(super) merge_with: Option<BundleId>,
    /// The offer in words.
    pub(super) text: String,
    #[serde(flatten)]
    pub(super) start: Start,
}

/// When and why a change began.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Start {
    #[serde(serialize_with = "as_stamp")]
    since: Option<UnixTime>,
    /// How long ago the change began, in seconds, or `None` if that is unknown.
    pub(super) seconds: Option<u64>,
    /// A lower bound for the age of the change, in seconds. If the change began before the retained
    /// history, this is the age of that history.
    #[serde(skip)]
    pub(super) seconds_min: u64,
    pub(super) why: Option<Reason>,
    pub(super) position: u64,
}

/// A bundle in the middle of a change.
#[derive(Clone, Debug, Serialize)]
pub(super) struct InFlight {
    pub(super) bundle: BundleId,
    pub(super) state: String,
    /// The broker that has to take the next step.
    pub(super) waits_for: Option<BrokerId>,
    pub(super) from: Option<BrokerId>,
    pub(super) to: Option<BrokerId>,
    #[serde(flatten)]
    pub(super) start: Start,
}

/// A finished move, unload, split or merge.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Moved {
    pub(super) bundle: BundleId,
    /// What happened to the bundle: `moved`, `freed`, `split` or `merged`.
    pub(super) kind: &'static str,
    pub(super) from: Option<BrokerId>,
    pub(super) to: Option<BrokerId>,
    #[serde(serialize_with = "as_stamp")]
    pub(super) time: Option<UnixTime>,
    /// How long the change took, in seconds, or `None` if that is unknown.
    pub(super) seconds: Option<u64>,
    pub(super) why: Option<Reason>,
    pub(super) position: u64,
}

impl Overview {
    /// Builds the overview, without problems or a verdict. The caller must have read the log to its
    /// end. `listed` is the registry's member list, if a registry can be read.
    pub(super) fn new(
        connection: &Connection,
        history: &ClusterHistory,
        listed: Option<Members>,
        loads: &[Reported],
        hooks: Hooks,
    ) -> Result<Self, Error> {
        let now = UnixTime::now();
        let table = history.table();
        let is_abandoned = connection.is_abandoned()?;
        let members = match &listed {
            Some(members) => members.clone(),
            // A process that is killed writes no end of its sessions.
            None if is_abandoned => Members::default(),
            None => history.members.by_log(table),
        };
        let leader = members.leader_holder().map(|(_, leader)| leader.broker);
        let is_bundle = |(bundle, row): &(&BundleId, &Row)| {
            row.record.state() != State::Deleted && !is_signal(bundle.namespace())
        };
        let bundles = || table.rows().filter(is_bundle);
        let free = |(_, row): &(&BundleId, &Row)| row.record.state() == State::Free;
        let namespaces = table.facts().namespaces.keys();
        let operators: BTreeSet<&str> = (members.sessions().values())
            .filter_map(|info| guest(&info.broker))
            .collect();
        let (unwanted, idle_partitions) = match &listed {
            Some(listed) => without_server(bundles(), listed),
            // Only a registry knows what each broker serves.
            None => Default::default(),
        };
        // Failures expire. If the log does not date them, the broker's own report has to.
        let mut avoided = history.avoided();
        avoided.retain(|broker, avoided| {
            let has_failed = hooks.failed_hooks.iter().any(|it| it.broker == *broker);
            has_failed || listed.is_none() || !history.is_undated(broker, avoided)
        });
        let is_by_log = listed.is_none() && !is_abandoned;
        Ok(Self {
            may_lack_brokers: is_by_log && history.members.is_partial(),
            is_leader_unknown: is_by_log && history.members.is_leader_unknown(),
            unwanted,
            idle_partitions,
            workers: workers(&members, namespaces.clone()),
            is_abandoned,
            is_ownership_log: listed.is_none() && history.members.is_ownership_log(),
            is_recovering: connection.is_recovering()?,
            write_refusal: connection.write_refusal(table)?,
            other_schemas: connection.other_schemas()?,
            verdict: String::new(),
            problems: Vec::new(),
            address: connection.address.display().to_string(),
            time: Some(now),
            brokers: brokers(
                history,
                &members,
                listed.as_ref(),
                (loads, &connection.profiles()),
                &hooks,
            ),
            operators: operators.into_iter().map(str::to_owned).collect(),
            leader,
            namespaces: namespaces.filter(|name| !is_signal(name)).count(),
            bundles: bundles().count(),
            free: bundles().filter(free).count(),
            suspended: (bundles().filter(|(_, row)| is_suspended(row)))
                .map(|(bundle, _)| bundle.clone())
                .collect(),
            balancing: !is_balancing_off(table),
            rules: table.facts().rules_version,
            offers: offers(history, now),
            in_flight: in_flight(history, now),
            hooks,
            probed: table.offers().filter(|(_, offer)| is_probe(offer)).count(),
            moves: (history.moves.newest().take(MOVES_SHOWN))
                .map(|one| Moved::new(one, history))
                .collect(),
            position: table.next().previous().get(),
            avoided,
            history_from: history.times.first(),
        })
    }
}

fn is_suspended(row: &Row) -> bool {
    let destination = row.record.destination().map(Destination::from_name);
    row.record.holder().is_none() && destination == Some(Destination::Suspended)
}

/// Returns two sets: the namespaces with bundles that no broker holds or would accept, and the
/// partitions of jobs that are free although a broker would accept them.
fn without_server<'a>(
    bundles: impl Iterator<Item = (&'a BundleId, &'a Row)>,
    members: &Members,
) -> (BTreeSet<Namespace>, BTreeSet<Namespace>) {
    let is_served = |namespace: &Namespace| {
        let mut staying = members.sessions().values().filter(|info| !info.draining);
        staying.any(|info| members.serves(&info.broker, namespace))
    };
    let mut unwanted = BTreeSet::new();
    let mut idle_partitions = BTreeSet::new();
    for (bundle, row) in bundles.filter(|(_, row)| row.record.holder().is_none()) {
        let namespace = bundle.namespace();
        if !is_served(namespace) {
            unwanted.insert(namespace.clone());
        } else if namespace.job().is_some() && row.record.state() == State::Free {
            idle_partitions.insert(namespace.clone());
        }
    }
    (unwanted, idle_partitions)
}

/// The members that serve partitions of jobs, and no other namespace.
fn workers<'a>(
    members: &Members,
    namespaces: impl Iterator<Item = &'a Namespace> + Clone,
) -> BTreeSet<BrokerId> {
    let is_worker = |broker: &&BrokerId| {
        let served = namespaces.clone();
        let mut served = served.filter(|one| members.serves(broker, one)).peekable();
        served.peek().is_some() && served.all(|one| one.job().is_some())
    };
    let brokers = members.sessions().values().map(|member| &member.broker);
    brokers.filter(is_worker).cloned().collect()
}

/// The live brokers, then those that are gone and still have bundles.
fn brokers(
    history: &ClusterHistory,
    members: &Members,
    listed: Option<&Members>,
    (loads, profiles): (&[Reported], &Profiles),
    hooks: &Hooks,
) -> Vec<Broker> {
    let table = history.table();
    let loads: BTreeMap<_, _> = loads
        .iter()
        .map(|report| (&report.broker, &report.load))
        .collect();
    let leader = members.leader().map(|leader| leader.session);
    let since = |session: SessionToken| history.times.at(Position::new(session.get()));
    let brokers = members.sessions().iter();
    let alive = brokers
        .filter(|(_, info)| guest(&info.broker).is_none() && !members.is_guest(&info.broker));
    let alive = alive.map(|(&session, info)| {
        let holder = Holder::new(info.broker.clone(), session);
        Broker {
            role: match info.draining {
                true => Role::Leaves,
                false if leader == Some(session) => Role::Leads,
                false => Role::Serves,
            },
            session: session.get(),
            since: since(session),
            is_load_awaited: is_load_report_awaited(profiles, &info.broker, session),
            bundles: table.held_by(&holder).count(),
            unserved: hooks.unserved_on(&info.broker),
            rules: listed.map(|listed| listed.rules_of(session)),
            load: loads
                .get(&info.broker)
                .map(|load| Load::new(load, profiles.get(&info.broker).map(|profile| &**profile))),
            broker: info.broker.clone(),
        }
    });
    let mut alive: Vec<_> = alive.collect();
    alive.sort_by(|a, b| a.broker.cmp(&b.broker));
    let dead = table
        .holders()
        .filter(|holder| !members.is_alive(holder.session));
    let dead = dead.map(|holder| Broker {
        broker: holder.broker.clone(),
        role: Role::Dead,
        session: holder.session.get(),
        since: (history.members.ended(holder.session)).and_then(|at| history.times.at(at)),
        bundles: table.held_by(holder).count(),
        unserved: table.held_by(holder).count(),
        rules: None,
        load: None,
        is_load_awaited: false,
    });
    alive.into_iter().chain(dead).collect()
}

impl Load {
    fn new(load: &BrokerLoad, profile: Option<&Profile>) -> Self {
        let resources = [
            ResourceKind::Cpu,
            ResourceKind::BandwidthIn,
            ResourceKind::BandwidthOut,
        ];
        let percent = |kind| Some((load.resource(kind)?.percent()?, kind));
        let known = resources.into_iter().filter_map(percent);
        let fullest = known.max_by(|(a, _), (b, _)| a.total_cmp(b));
        let usage = |(name, metric): (&String, &Metric)| {
            let sum = metric
                .bundles
                .values()
                .fold(0.0, |sum, amount| sum + amount);
            Some((name.clone(), metric.usage.unwrap_or(sum))).filter(|(_, usage)| usage.is_finite())
        };
        let metrics = profile.into_iter().flat_map(|profile| &profile.metrics);
        Self {
            metrics: metrics.filter_map(usage).collect(),
            measures_cpu: profile.is_some_and(measures_cpu),
            bundles: profile.map(bundle_loads).unwrap_or_default(),
            percent: fullest.map(|(percent, _)| percent),
            resource: fullest.map(|(_, kind)| kind.to_string()),
            message_rate: load.traffic.messages(),
            throughput: load.traffic.bytes(),
        }
    }
}

impl Start {
    fn new(bundle: &BundleId, position: Position, history: &ClusterHistory, now: UnixTime) -> Self {
        let since = history.times.at(position);
        let latest = since.or(history.times.first()).unwrap_or(now);
        Self {
            since,
            seconds_min: now.since(latest).as_secs(),
            seconds: since.map(|since| now.since(since).as_secs()),
            why: history
                .moves
                .begun(bundle)
                .and_then(|started| started.why.clone()),
            position: position.get(),
        }
    }
}

/// Returns the transfers and merges that are being prepared, with the oldest first.
fn offers(history: &ClusterHistory, now: UnixTime) -> Vec<Offered> {
    let describe = |(bundle, offer): (&BundleId, &Offer)| {
        let row = history.table().get(bundle)?;

        Some(Offered {
            bundle: bundle.clone(),
            from: row.record.holder().map(|holder| holder.broker.clone()),
            to: offer.destination().cloned(),
            merge_with: match offer {
                Offer::Merge { right } => Some(right.clone()),
                _ => None,
            },
            text: offer.to_string(),
            start: Start::new(bundle, row.version, history, now),
        })
    };
    let offers = history
        .table()
        .offers()
        .filter(|(_, offer)| !is_probe(offer));
    let mut offers: Vec<_> = offers.filter_map(describe).collect();
    offers.sort_by_key(|offer| offer.start.position);
    offers
}

/// Returns the bundles in flight, except suspended ones, with the oldest change first.
fn in_flight(history: &ClusterHistory, now: UnixTime) -> Vec<InFlight> {
    let mut rows: Vec<_> = history.table().in_flight().collect();
    rows.retain(|(_, row)| !is_suspended(row));
    let began = |(bundle, row): &(&BundleId, &Row)| {
        let begun = history.moves.begun(bundle);
        begun.map_or(row.version, |begun| begun.at)
    };
    rows.sort_by_key(|row| (began(row), row.0.clone()));
    let describe = |(bundle, row): (&BundleId, &Row)| {
        let begun = history.moves.begun(bundle);
        let next = history
            .table()
            .destination(bundle)
            .and_then(Destination::broker);
        let holder = row.record.holder().map(|holder| holder.broker.clone());

        InFlight {
            bundle: bundle.clone(),
            state: row.record.state().to_string().to_lowercase(),
            waits_for: match &row.record {
                Record::Assigning { .. } => next.cloned(),
                _ => holder.clone(),
            },
            from: holder.or_else(|| begun.and_then(|begun| begun.from.clone())),
            to: next.cloned(),
            start: Start::new(bundle, began(&(bundle, row)), history, now),
        }
    };
    rows.into_iter().map(describe).collect()
}

impl Moved {
    fn new(one: &Move, history: &ClusterHistory) -> Self {
        let began = history.times.at(one.began);
        let ended = history.times.at(one.ended);
        let took = ended.zip(began).map(|(ended, began)| ended.since(began));
        Self {
            bundle: one.bundle.clone(),
            kind: match one.outcome {
                Outcome::Moved => "moved",
                Outcome::Freed => "freed",
                Outcome::Split => "split",
                Outcome::Merged => "merged",
            },
            from: one.from.clone(),
            to: one.to.clone(),
            time: ended,
            seconds: took.map(|took| took.as_secs()),
            why: one.why.clone(),
            position: one.ended.get(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use deedbook::planner::Resource;

    #[test]
    fn direct_memory_makes_no_broker_hot() {
        let load = BrokerLoad {
            cpu: Some(Resource::new(25.0, 100.0)),
            direct_memory: Some(Resource::new(95.0, 100.0)),
            ..BrokerLoad::default()
        };
        assert_eq!(Load::new(&load, None).percent, Some(25.0));
    }
}
