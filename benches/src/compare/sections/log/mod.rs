//! Appending to a log: one at a time, from many threads, many in flight, in batches, unsynced.

mod limit;
mod ours;
mod peers;
mod work;

use crate::compare::{Bound, Case, Goal, Section, Setting, Subject};
use deedbook::log::file::Durability;
pub(in crate::compare) use ours::open;
pub(super) use work::MANY;
use work::Work;

pub(super) const SECTION: Section = Section {
    name: "log",
    what: "appending to the log in files",
    cases,
};

/// How many appends are made durable together.
const BATCH: usize = 1000;

/// How many unsynced appends are waited for together.
const UNSYNCED: [usize; 3] = [1, 64, 1024];

const OURS: &str = "deedbook";
const DIRECT: &str = "deedbook, direct";
const GROWING: &str = "deedbook, new log";
pub(super) const LIMIT: &str = "write + fdatasync";

fn cases(setting: &Setting) -> Vec<Case> {
    let durable = [
        one_at_a_time(setting),
        many_threads(setting),
        many_in_flight(setting),
        batches(setting),
    ];
    let unsynced = UNSYNCED.map(|size| unsynced(setting, size));
    durable.into_iter().chain(unsynced).collect()
}

/// The rate at which the disk syncs groups of [`MANY`].
pub(super) fn durable_groups(setting: &Setting) -> Subject {
    limit::groups(
        LIMIT,
        setting,
        &Work::new(setting.count(200_000, 200), 1),
        MANY,
    )
}

fn one_at_a_time(setting: &Setting) -> Case {
    let count = setting.count(4000, 10);
    let work = Work::new(count, 1);
    let mut case = case(
        format!("durable, one at a time ({count} appends)"),
        [
            limit::groups(LIMIT, setting, &work, 1),
            ours::one_at_a_time(OURS, setting, &work, Durability::Always),
        ],
        peers::one_at_a_time(setting, &work),
    );
    case.subjects.insert(
        2,
        ours::one_at_a_time(DIRECT, setting, &work, Durability::Direct),
    );
    let goals: Vec<_> = case
        .goals
        .iter()
        .map(|goal| Goal {
            of: DIRECT,
            ..*goal
        })
        .collect();
    case.goals.extend(goals);
    case
}

fn many_threads(setting: &Setting) -> Case {
    let count = setting.count(1500, 2);
    let work = Work::new(count, MANY);
    case(
        format!("durable, {MANY} threads ({count} appends each)"),
        [
            limit::groups(LIMIT, setting, &work, MANY),
            ours::many_threads(OURS, setting, &work),
        ],
        peers::many_threads(setting, &work),
    )
}

fn many_in_flight(setting: &Setting) -> Case {
    let count = setting.count(200_000, 200);
    let work = Work::new(count, 1);
    case(
        format!("durable, {MANY} in flight from one thread ({count} appends)"),
        [
            limit::groups(LIMIT, setting, &work, MANY),
            ours::in_flight(OURS, setting, &work, MANY),
        ],
        peers::in_flight(setting),
    )
}

fn batches(setting: &Setting) -> Case {
    let count = setting.count(500, 1) * BATCH;
    let work = Work::new(count, 1);
    let mut case = case(
        format!("durable, in batches of {BATCH} ({count} appends)"),
        [
            limit::groups(LIMIT, setting, &work, BATCH),
            ours::batches(OURS, setting, &work, BATCH),
        ],
        peers::batches(setting, &work, BATCH),
    );
    let growing = ours::growing(GROWING, setting, &work, BATCH);
    case.subjects.insert(2, growing);
    case
}

fn unsynced(setting: &Setting, size: usize) -> Case {
    let count = setting.count(500_000, 1100);
    let work = Work::new(count, 1);
    let batching = match size {
        1 => "one by one".to_owned(),
        size => format!("in batches of {size}"),
    };
    case(
        format!("not synced, {batching} ({count} appends)"),
        [
            limit::memory("memcpy + crc32", &work),
            ours::unsynced(OURS, setting, &work, size),
        ],
        peers::unsynced(setting, &work, size),
    )
}

/// A case with the goal to be ahead of every peer.
fn case(name: String, own: [Subject; 2], peers: Vec<Subject>) -> Case {
    let goal_against = |peer: &Subject| Goal {
        figure: "rate",
        of: OURS,
        to: peer.name,
        bound: Bound::AtLeast(1.0),
    };
    Case {
        name,
        goals: peers.iter().map(goal_against).collect(),
        subjects: own.into_iter().chain(peers).collect(),
    }
}
