//! Other logs and stores with the same records.

use super::work::{MANY, Work, one_by_one, subject, threads};
use crate::compare::stores::{
    self, FJALL, MRECORDLOG, OKAYWAL, Peer, RAFT_ENGINE, REDB, SQLITE, Store, Sync,
};
use crate::compare::{Figure, Setting, Stopwatch, Subject};

pub(super) fn one_at_a_time(setting: &Setting, work: &Work) -> Vec<Subject> {
    durable(setting, work, 1, |store, work| {
        one_by_one(&work.encoded[0], |record| store.append(0, &[record]))
    })
}

pub(super) fn many_threads(setting: &Setting, work: &Work) -> Vec<Subject> {
    durable(setting, work, 10, |store, work| {
        threads(&work.encoded, |thread, record| {
            store.append(thread, &[record]);
        })
    })
}

/// Returns the peers for the case with many appends in flight. No peer offers asynchronous appends,
/// so many threads append instead.
pub(super) fn in_flight(setting: &Setting) -> Vec<Subject> {
    let work = Work::new(setting.count(1500, 2), MANY);
    let mut subjects = many_threads(setting, &work);
    subjects.retain(|subject| [RAFT_ENGINE, OKAYWAL].contains(&subject.name));
    subjects
}

pub(super) fn batches(setting: &Setting, work: &Work, size: usize) -> Vec<Subject> {
    durable(setting, work, 1, move |store, work| {
        in_batches(store, work, size)
    })
}

fn in_batches(store: &dyn Store, work: &Work, size: usize) -> Vec<Figure> {
    let watch = Stopwatch::start();
    for batch in work.encoded[0].chunks(size) {
        let batch: Vec<&[u8]> = batch.iter().map(Vec::as_slice).collect();
        store.append(0, &batch);
    }
    vec![watch.rate("rate", work.count())]
}

/// Returns a subject for each peer that can append without a sync, which okaywal cannot.
pub(super) fn unsynced(setting: &Setting, work: &Work, size: usize) -> Vec<Subject> {
    let run = move |store: &dyn Store, work: &Work| in_batches(store, work, size);
    let peers = stores::ALL.iter().filter(|(name, _)| *name != OKAYWAL);
    peers
        .map(|peer| peer_subject(peer, setting, work, 10, Sync::Never, run))
        .collect()
}

/// A subject for each peer that can make appends durable.
fn durable(
    setting: &Setting,
    work: &Work,
    parts: usize,
    run: impl Fn(&dyn Store, &Work) -> Vec<Figure> + Copy + 'static,
) -> Vec<Subject> {
    let peers = stores::ALL.iter().filter(|(name, _)| *name != MRECORDLOG);
    peers
        .map(|peer| peer_subject(peer, setting, work, parts, Sync::Always, run))
        .collect()
}

/// Measures a peer in a new directory. Peers without group commit get only `1 / parts` of the work,
/// so that they do not take minutes.
fn peer_subject(
    &(name, open): &Peer,
    setting: &Setting,
    work: &Work,
    parts: usize,
    sync: Sync,
    run: impl Fn(&dyn Store, &Work) -> Vec<Figure> + 'static,
) -> Subject {
    let is_slow = [FJALL, REDB, SQLITE].contains(&name);
    let work = work.part(if is_slow { parts } else { 1 });
    subject(name, setting, &work, move |setting, work| {
        let dir = setting.scratch();
        let store = open(dir.path(), sync);
        run(&*store, work)
    })
}
