//! Runs independent jobs on all CPUs.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// Runs the jobs, and returns their results in the order of the jobs. A thread takes no further job
/// after one that returns `Break`, so the last jobs may then have no result.
pub(crate) fn map<J: Sync, T: Send>(
    jobs: &[J],
    run: impl Fn(&J) -> ControlFlow<T, T> + Sync,
) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            match jobs.get(index).map(&run) {
                Some(ControlFlow::Continue(result)) => done.push((index, result)),
                Some(ControlFlow::Break(result)) => {
                    done.push((index, result));
                    return done;
                }
                None => return done,
            }
        }
    };
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    let mut done: Vec<_> = thread::scope(|scope| {
        let workers = Vec::from_iter((0..cpus.min(jobs.len())).map(|_| scope.spawn(work)));
        let ended = workers.into_iter().flat_map(|worker| match worker.join() {
            Ok(done) => done,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        ended.collect()
    });
    done.sort_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}
