//! What is wrong with a cluster, and what to do about it.

use super::overview::{Broker, InFlight, Overview, Problem, Role};
use crate::moment::length;
use crate::text::count;
use deedbook::channel::Health;
use deedbook::ids::Namespace;
use std::collections::BTreeSet;
use std::time::Duration;

/// The time after which a bundle in flight is reported as a problem, in seconds. By then an
/// assignment has gone to another broker, but a release or a split keeps waiting for its owner's
/// hook.
const IN_FLIGHT_MAX: u64 = 30;

/// The time after which a split that is still being prepared is reported as a problem, in seconds.
/// The bundle is served meanwhile.
const PREPARED_SPLIT_MAX: u64 = 3600;

/// How long a failed hook is reported as a problem, in seconds. Older failures are listed, but do
/// not count as problems.
pub(super) const FAILURE_RECENT: u64 = 60;

/// The usage of a broker's fullest resource, in percent, from which the broker is reported as
/// overloaded.
const HOT: f64 = 90.0;

/// Fills in the problems and the verdict of an overview.
pub(super) fn judge(mut overview: Overview) -> Overview {
    // This comes first, because it may cause the other problems, and keeps them from healing.
    let refused = writes_refused(&overview).into_iter();
    overview.problems = refused.chain(find_problems(&overview)).collect();
    overview.verdict = summarize(&overview);
    overview
}

fn problem(rule: &'static str, text: impl Into<String>, advice: impl Into<String>) -> Problem {
    let text = text.into();
    let advice = advice.into();
    Problem { rule, text, advice }
}

/// A complete `deedbook cluster` command in backticks, quoted so that it can be pasted into a shell.
pub(super) fn command(address: &str, arguments: &[&str]) -> String {
    quoted([&["deedbook", "cluster", address], arguments].concat())
}

fn quoted<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    // Only a zero byte cannot be quoted, and no name has one.
    format!("`{}`", shlex::try_join(words).unwrap_or_default())
}

fn ownership_log_advice(overview: &Overview) -> String {
    let stat = quoted(["deedbook", "log", "stat", &overview.address]);
    format!("An OwnershipLog wrote this log last, and needs no leader. Inspect it with {stat}.")
}

fn writes_refused(overview: &Overview) -> Option<Problem> {
    let refusal = overview.write_refusal?;
    let text = format!(
        "{}. While writes are refused, no bundle can move and no broker can join.",
        refusal.cause
    );
    Some(problem("writes_refused", text, refusal.advice))
}

/// Returns the problems of the brokers and bundles, with the worst first.
fn find_problems(overview: &Overview) -> Vec<Problem> {
    if overview.is_abandoned {
        let text = "No process has this log open, so nothing is served.";
        let advice = if overview.is_ownership_log {
            let inspect = ownership_log_advice(overview);
            format!("{inspect} If brokers should run on it, start them.")
        } else {
            "Start the brokers. What follows is the last state that was recorded.".to_owned()
        };
        return vec![problem("no_broker", text, advice)];
    }
    if overview.is_ownership_log {
        return Vec::new();
    }
    if overview.is_recovering {
        let text = "The cluster is recovering from a crash, failover or restore of its database, \
                    so nothing is served.";
        let advice = "Wait: running brokers rejoin after one session timeout, and acquire every \
                      bundle again. If none is running, start them.";
        return vec![problem("recovering", text, advice)];
    }
    let mut problems = Vec::new();
    let has = |role| overview.brokers.iter().any(|broker| broker.role == role);
    let has_destination = has(Role::Leads) || has(Role::Serves) || overview.may_lack_brokers;
    let mut brokers = overview.brokers.iter();
    let drained = brokers.find(|broker| broker.role == Role::Leaves);
    if !has_destination && let Some(drained) = drained {
        let text = "Every live broker is draining, so their bundles have nowhere to go.";
        let undrain = command(&overview.address, &["undrain", drained.broker.as_str()]);
        let advice = format!("Start a broker, or end a drain with {undrain}.");
        problems.push(problem("all_draining", text, advice));
    } else if !has_destination {
        let advice = "Start the brokers. If they are running, they cannot reach the log: see their \
                      `deedbook.registry.failed` events.";
        problems.push(problem("no_broker", "No broker is alive.", advice));
    } else if overview.leader.is_none() && !overview.is_leader_unknown {
        let advice = "Wait: a leader is elected within seconds. Until then there is no failover \
                      and no balancing.";
        problems.push(problem("no_leader", "No broker leads.", advice));
    }
    let dead = overview
        .brokers
        .iter()
        .filter(|broker| broker.role == Role::Dead);
    problems.extend(dead.map(|broker| dead_broker(overview, broker)));
    if has_destination {
        problems.extend(without_server(overview));
    }
    problems.extend(unserved(overview));
    let is_stuck = |in_flight: &&InFlight| {
        let limit = match in_flight.state.as_str() {
            "splitting" if overview.rules > 1 && in_flight.waits_for.is_some() => {
                PREPARED_SPLIT_MAX
            }
            _ => IN_FLIGHT_MAX,
        };
        in_flight.start.seconds_min > limit
            && overview.hooks.overlapping(&in_flight.bundle).is_none()
    };
    let stuck = overview.in_flight.iter().filter(is_stuck);
    problems.extend(stuck.map(|in_flight| stuck_bundle(in_flight, overview.rules)));
    problems.extend(overview.avoided.iter().map(|(broker, avoided)| {
        let text = format!(
            "{broker} is avoided and gets no bundles: {}.",
            avoided.fault
        );
        let advice = "Fix the cause of the hook failure. The broker is probed with one bundle, \
            with backoff, and is used again once a probe succeeds or it restarts.";
        problem("avoided", text, advice)
    }));
    problems.extend(failed_hooks(overview));
    let faults = overview.hooks.self_reported_faults.iter();
    problems.extend(faults.map(|(broker, fault)| {
        let text = format!("{broker} reports: {}.", fault.trim_end_matches('.'));
        if fault.starts_with(Health::IMBALANCE) {
            let advice = format!(
                "{} shows why each bundle stays. Split bundles that are too big; a cool-down ends \
                 by itself.",
                command(&overview.address, &["plan", "--details"])
            );
            return problem("imbalance", text, advice);
        }
        let advice = format!("Check the logs of {broker}.");
        problem("broker_problem", text, advice)
    }));
    problems.extend(no_report(overview));
    problems.extend(hot(overview));
    problems
}

fn dead_broker(overview: &Overview, broker: &Broker) -> Problem {
    let name = &broker.broker;
    let bundles = count(broker.bundles, "bundle");
    let is_back =
        (overview.brokers.iter()).any(|other| other.broker == *name && other.role != Role::Dead);
    if is_back {
        let text = format!("{name} has restarted, and has not taken back its {bundles} yet.");
        let advice = "Wait: it takes them back once its session is confirmed.";
        return problem("restarted", text, advice);
    }
    let wait = format!(
        "Wait: the leader reassigns them once the lease of {name} has expired, by default within \
         11 s of its death. If it takes longer, check the leader"
    );
    let advice = match &overview.leader {
        Some(leader) => format!("{wait}, {leader}."),
        None if overview.is_leader_unknown => format!("{wait}."),
        None => "Only a leader can reassign them: start a broker.".to_owned(),
    };
    let text = format!("{name} is dead. No broker serves its {bundles}.");
    problem("dead_broker", text, advice)
}

/// Reports namespaces that no broker accepts, and partitions of jobs that do not run.
fn without_server(overview: &Overview) -> impl Iterator<Item = Problem> {
    let name = |namespaces: &BTreeSet<Namespace>| match (namespaces.first()?, namespaces.len()) {
        (first, 1) => Some(first.to_string()),
        (first, many) => Some(format!("{first} and {}", count(many - 1, "other"))),
    };
    let unwanted = no_eligible_broker(overview);
    let idle = name(&overview.idle_partitions).map(|names| {
        let advice = "If this lasts, check the logs of the brokers that run the job.";
        problem(
            "job_not_running",
            format!("No broker runs the job partition {names}."),
            advice,
        )
    });
    unwanted.into_iter().chain(idle)
}

/// Reports the first job or namespace that no live broker accepts. Its brokers might just be down,
/// so the advice suggests starting one before it suggests deletion.
fn no_eligible_broker(overview: &Overview) -> Option<Problem> {
    let first = overview.unwanted.first()?;
    let partitions = overview.unwanted.iter().filter_map(Namespace::job);
    let name = first.job().map_or(first.as_str(), |(job, _)| job);
    let indexes = partitions.filter_map(|(job, index)| (job == name).then_some(index));
    let delete = |flags: &[&str]| command(&overview.address, &[&["delete", name], flags].concat());
    let (subject, advice) = match first.job().and(indexes.min()) {
        None => (
            name.to_owned(),
            format!(
                "Start a broker that serves it. If it is no longer needed, run {}.",
                delete(&[])
            ),
        ),
        Some(0) => (
            format!("the job {name}"),
            format!(
                "Start a worker that runs it. If it is no longer needed, run {}.",
                delete(&[])
            ),
        ),
        Some(lowest) => (
            format!("the partitions of the job {name} from {lowest} on"),
            format!(
                "Start a worker that runs them. If you have lowered their number, run {}.",
                delete(&["--keep", &lowest.to_string()])
            ),
        ),
    };
    let unwanted = overview.unwanted.iter();
    let names = unwanted.map(|one| one.job().map_or(one.as_str(), |(job, _)| job));
    let text = match names.collect::<BTreeSet<_>>().len() - 1 {
        0 => format!("No live broker serves {subject}."),
        others => format!(
            "No live broker serves {subject} and {}.",
            count(others, "other")
        ),
    };
    Some(problem("no_eligible_broker", text, advice))
}

/// Reports the bundles that a live broker should serve but does not, as one problem.
fn unserved(overview: &Overview) -> Option<Problem> {
    let hooks = &overview.hooks;
    let longest = hooks.unserved.first()?;
    let bundle = &longest.bundle;
    let text = match hooks.unserved.len() + hooks.unlisted.values().sum::<usize>() {
        1 => format!("{bundle} has been {longest}."),
        many => format!("{many} bundles are not served. {bundle} has been {longest}."),
    };
    let name = bundle.to_string();
    let advice = match longest.error {
        Some(_) if longest.hook != Some("release") => format!(
            "Fix the cause of the error. The brokers keep retrying, with backoff; {} stops that.",
            command(&overview.address, &["suspend", &name])
        ),
        _ => format!(
            "If this lasts, find out what the broker's hooks are waiting for. {} does not wait for \
             them, and may lose unflushed writes.",
            command(
                &overview.address,
                &["transfer", &name, "--force", "--to", "BROKER"]
            )
        ),
    };
    Some(problem("unserved", text, advice))
}

fn failed_hooks(overview: &Overview) -> impl Iterator<Item = Problem> {
    let failed = overview.hooks.failed_hooks.iter();
    // A bundle that is still unserved is a problem of its own, and may fail on every broker.
    let failed = failed.filter(|failed| overview.hooks.overlapping(&failed.bundle).is_none());
    let recent = failed.filter(|failed| failed.seconds_ago < FAILURE_RECENT);
    recent.map(|failed| {
        let advice = format!(
            "Check the logs of {}. If it keeps failing, run {}.",
            failed.broker,
            command(&overview.address, &["drain", failed.broker.as_str()])
        );
        problem("hook_failed", failed.to_string(), advice)
    })
}

fn stuck_bundle(in_flight: &InFlight, rules: u32) -> Problem {
    let bundle = &in_flight.bundle;
    let mut time = length(Duration::from_secs(in_flight.start.seconds_min));
    if in_flight.start.seconds.is_none() {
        time.insert_str(0, "at least ");
    }
    let waits_for = in_flight.waits_for.as_ref().map(ToString::to_string);
    let broker = waits_for.unwrap_or_else(|| "a broker".to_owned());
    let (what, advice) = match in_flight.state.as_str() {
        "assigning" if in_flight.waits_for.is_none() => (
            "it waits for a broker".to_owned(),
            "Start a broker that the constraints allow to have it.".to_owned(),
        ),
        "assigning" => (
            format!("{broker} has not accepted it"),
            format!(
                "Check what its `acquire` hook is waiting for, and whether {broker} can write to \
                 the log. \
                 The leader gives the bundle to another broker after 30 s, if one is eligible."
            ),
        ),
        "splitting" if rules > 1 => (
            format!("{broker} has not finished its split or prepare hook"),
            format!(
                "Check what the hook is waiting for. {broker} cancels the split after 60 s without \
                 progress in `split`, or after 1 h of `prepare`."
            ),
        ),
        "splitting" => (
            format!("{broker} has not finished its split hook"),
            format!(
                "Check what the hook is waiting for. Protocol version 1 cannot cancel a split: if \
                 the hook never returns, restart {broker}."
            ),
        ),
        _ => (
            format!("{broker} has not finished its release hook"),
            format!(
                "Check what the hook is waiting for. After 60 s without progress {broker} hands \
                 this bundle over, and keeps its others."
            ),
        ),
    };
    let text = format!("{bundle} has been in flight for {time}: {what}.");
    problem("in_flight", text, advice)
}

/// Reports the brokers without a load report, if other brokers have one.
fn no_report(overview: &Overview) -> Option<Problem> {
    let serving = |broker: &&Broker| matches!(broker.role, Role::Leads | Role::Serves);
    let brokers = overview.brokers.iter().filter(serving);
    let (with, mut without): (Vec<_>, Vec<_>) = brokers.partition(|broker| broker.load.is_some());
    // Jobs are spread by count if nothing measures them.
    without.retain(|broker| !overview.workers.contains(&broker.broker));
    without.retain(|broker| !broker.is_load_awaited);
    let first = without.first().filter(|_| !with.is_empty())?;
    let others = match without.len() {
        1 => String::new(),
        many => format!(" and {}", count(many - 1, "other broker")),
    };
    let text = format!("{}{others} reported no load recently.", first.broker);
    let advice = "Balancing skips them. Start them with `Builder::balance_by_cpu`, \
                  `Builder::balance_by_traffic` or `Builder::balance_by`, or call \
                  `Channel::report` once a minute.";
    Some(problem("no_load_report", text, advice))
}

/// Reports the hottest broker if its usage has reached [`HOT`].
fn hot(overview: &Overview) -> Option<Problem> {
    let loads = overview.brokers.iter();
    let loads = loads.filter_map(|broker| Some((broker.load.as_ref()?.percent?, broker)));
    let (percent, hottest) = loads.max_by(|(a, _), (b, _)| a.total_cmp(b))?;
    let resource = hottest.load.as_ref()?.resource.as_deref()?;
    if percent < HOT {
        return None;
    }
    let text = format!("{} uses {percent:.0} % of its {resource}.", hottest.broker);
    let advice = format!(
        "{} shows what should move.",
        command(&overview.address, &["plan"])
    );
    Some(problem("hot", text, advice))
}

/// Summarises the state of the cluster in one sentence.
fn summarize(overview: &Overview) -> String {
    let brokers = overview.brokers.iter();
    let alive = brokers.filter(|broker| broker.role != Role::Dead).count();
    let noun = if overview.may_lack_brokers {
        "known broker"
    } else {
        "broker"
    };
    let cluster = format!(
        "{}, {} in {}",
        count(alive, noun),
        count(overview.bundles, "bundle"),
        count(overview.namespaces, "namespace")
    );
    let leader = match &overview.leader {
        Some(leader) => format!("{leader} leads"),
        None if overview.is_leader_unknown => {
            "the compacted log does not name the leader".to_owned()
        }
        None => "no broker leads".to_owned(),
    };
    // The owner of a splitting bundle may still serve it.
    let is_paused = |in_flight: &&InFlight| in_flight.state != "splitting" || overview.rules == 1;
    let paused = overview.in_flight.iter().filter(is_paused).count() + overview.probed;
    match overview.problems.len() {
        _ if overview.is_abandoned => format!("Nothing is served: {cluster}; {leader}."),
        0 if overview.is_ownership_log => ownership_log_advice(overview),
        0 if paused > 0 => {
            let paused = count(paused, "bundle");
            format!("Clients of {paused} wait for a handover: {cluster}; {leader}.")
        }
        0 => format!("All is well: {cluster}; {leader}."),
        1 => format!("One thing is wrong: {cluster}; {leader}."),
        many => format!("{many} things are wrong: {cluster}; {leader}."),
    }
}
