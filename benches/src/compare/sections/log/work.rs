//! The work of a case, and how threads do it.

use crate::compare::stores::THREADS_MAX;
use crate::compare::{Figure, Latencies, Setting, Stopwatch, Subject, corpus};
use deedbook::state::Entry;
use std::sync::Arc;
use std::thread;

/// The number of threads, or of appends in flight, in cases with many.
pub(in crate::compare) const MANY: usize = THREADS_MAX;

/// The entries that each subject of a case appends.
#[derive(Clone)]
pub(super) struct Work {
    /// The entries of each thread.
    pub(super) entries: Arc<Vec<Vec<Arc<Entry>>>>,
    /// The entries of each thread, encoded as self-contained payloads.
    pub(super) encoded: Arc<Vec<Vec<Vec<u8>>>>,
}

impl Work {
    /// `count` entries for each of `threads` threads.
    pub(super) fn new(count: usize, threads: usize) -> Self {
        let bundles = corpus::bundles(corpus::BUNDLE_COUNT);
        let sessions = (2..).take(threads);
        let entries: Vec<_> = sessions
            .map(|session| corpus::entries(&bundles, session, count))
            .collect();
        let encoded = entries.iter().map(|entries| corpus::encoded(entries));
        Self {
            encoded: Arc::new(encoded.collect()),
            entries: Arc::new(entries),
        }
    }

    /// Returns the first `1 / divisor` of each thread's entries.
    pub(super) fn part(&self, divisor: usize) -> Self {
        let shorter = |len: usize| (len / divisor).max(1);
        let entries = self.entries.iter();
        let encoded = self.encoded.iter();
        Self {
            entries: Arc::new(
                entries
                    .map(|list| list[..shorter(list.len())].to_vec())
                    .collect(),
            ),
            encoded: Arc::new(
                encoded
                    .map(|list| list[..shorter(list.len())].to_vec())
                    .collect(),
            ),
        }
    }

    /// The entries of the first thread.
    pub(super) fn first(&self) -> &[Arc<Entry>] {
        &self.entries[0]
    }

    pub(super) fn count(&self) -> usize {
        self.entries.iter().map(Vec::len).sum()
    }
}

/// Appends all items on one thread, and returns the rate and the latencies.
pub(super) fn one_by_one<T>(items: &[T], mut append: impl FnMut(&T)) -> Vec<Figure> {
    let mut latencies = Latencies::default();
    let watch = Stopwatch::start();
    for item in items {
        latencies.time(|| append(item));
    }
    let rate = watch.rate("rate", items.len());
    [vec![rate], latencies.figures().to_vec()].concat()
}

/// Appends the items of each list on its own thread, and returns the total rate and the latencies.
pub(super) fn threads<T: Sync>(lists: &[Vec<T>], append: impl Fn(usize, &T) + Sync) -> Vec<Figure> {
    let append = &append;
    let mut all = Latencies::default();
    let watch = Stopwatch::start();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..)
            .zip(lists)
            .map(|(index, list)| {
                scope.spawn(move || {
                    let mut latencies = Latencies::default();
                    for item in list {
                        latencies.time(|| append(index, item));
                    }
                    latencies
                })
            })
            .collect();
        for thread in threads {
            all.extend(thread.join().unwrap());
        }
    });
    let rate = watch.rate("rate", lists.iter().map(Vec::len).sum());
    [vec![rate], all.figures().to_vec()].concat()
}

pub(super) fn subject(
    name: &'static str,
    setting: &Setting,
    work: &Work,
    run: impl Fn(&Setting, &Work) -> Vec<Figure> + 'static,
) -> Subject {
    let setting = setting.clone();
    let work = work.clone();
    Subject::new(name, move || run(&setting, &work))
}
