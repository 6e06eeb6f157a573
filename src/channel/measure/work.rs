//! Counts the requests and the CPU time of one ownership of a bundle.
//!
//! A measurement is a *request* at first, and becomes a *long task* once it is older than the
//! period of the next report. A measurement that runs inside a request of its bundle is only a part
//! of that request. One that runs inside a long task, such as a connection, is a request of its
//! own.
//!
//! Nothing tells a new connection from a slow request. So for its first 30 to 60 seconds, a wrapped
//! connection counts as one request, with the time of all requests inside it. It hangs while it is
//! open, and succeeds when it is closed. Without the tower layer, a part that runs on another thread
//! counts as a request.

use super::stopwatch::{self, Account, Lap};
use std::collections::BTreeMap;
use std::mem;
use std::ops::Add;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A bundle's requests and CPU time since the meter last read them. [`Work`] describes the fields;
/// here, times are in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct WorkCounter {
    /// The number of the current interval, which increases each time the meter reads the totals.
    interval: AtomicU64,
    /// Whether the tower layer has run a request. If so, the application's own measurements count
    /// as parts of a request or as background work, because as requests they would lower the
    /// average cost.
    has_layer: AtomicBool,
    requests: AtomicU64,
    /// The responses that began successfully, minus those that broke off. It is negative if more
    /// responses of the last interval have broken off than new ones began.
    answered: AtomicI64,
    finished: AtomicU64,
    parts: AtomicU64,
    steps: AtomicU64,
    time: AtomicU64,
    finished_time: AtomicU64,
    part_time: AtomicU64,
    failed_time: AtomicU64,
}

/// The requests and CPU time that were measured for a bundle. Times are CPU seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Work {
    /// The number of requests that began. Counting them at their start includes those that hang
    /// forever.
    pub(crate) requests: f64,
    /// The responses that began with success, less those that broke off. Their bodies may be open.
    pub(crate) answered: f64,
    /// The requests that ended with success.
    pub(crate) finished: f64,
    /// The number of finished measurements that are not requests themselves, such as tasks that a
    /// request has spawned. Which request they belong to is not known.
    pub(crate) parts: f64,
    /// The number of times that background work, or a request older than one report period, was
    /// polled or run.
    pub(crate) steps: f64,
    pub(crate) time: f64,
    /// The total CPU seconds of the finished requests. `part_time` is the total for `parts`, and
    /// `failed_time` for all work that failed or was dropped.
    pub(crate) finished_time: f64,
    pub(crate) part_time: f64,
    pub(crate) failed_time: f64,
}

/// Measures the CPU time of one request, future or closure. The work counts as failed unless
/// [`finish`](Self::finish) is called. A measurement does not delay the release of its bundle.
#[derive(Debug)]
pub struct CpuMeasurement {
    counter: Arc<WorkCounter>,
    is_request: bool,
    /// The number of the interval in which the work first ran, not counting runs nested in a
    /// request. `None` until then.
    began: Option<u64>,
    is_finished: bool,
    is_incomplete: bool,
    nanos: u64,
}

/// A guard that stops the stopwatch and records the CPU time when it is dropped, also in a panic.
struct Running<'a> {
    measurement: &'a mut CpuMeasurement,
    interrupted: Lap,
}

impl WorkCounter {
    fn account(&self) -> Account {
        std::ptr::from_ref(self).addr()
    }

    /// Adds the time that threads have spent in polls and closures that have not returned yet.
    pub(crate) fn collect_running<'a>(counters: impl Iterator<Item = &'a Self>) {
        let totals = BTreeMap::from_iter(counters.map(|it| (it.account(), &it.time)));
        if !totals.is_empty() {
            stopwatch::collect_running(|account| totals.get(&account).copied());
        }
    }

    /// Records finished requests that took this much virtual time together.
    #[cfg(feature = "sim")]
    pub(crate) fn record(&self, requests: u64, time: Duration) {
        self.requests.fetch_add(requests, Relaxed);
        self.finished.fetch_add(requests, Relaxed);
        for total in [&self.time, &self.finished_time] {
            total.fetch_add(time.as_nanos() as u64, Relaxed);
        }
    }

    /// Returns the totals since the last call, resets them, and begins the next interval.
    pub(crate) fn take(&self) -> Work {
        let count = |total: &AtomicU64| total.swap(0, Relaxed) as f64;
        let time = |total: &AtomicU64| Duration::from_nanos(total.swap(0, Relaxed)).as_secs_f64();
        self.interval.fetch_add(1, Relaxed);
        Work {
            requests: count(&self.requests),
            answered: self.answered.swap(0, Relaxed) as f64,
            finished: count(&self.finished),
            parts: count(&self.parts),
            steps: count(&self.steps),
            time: time(&self.time),
            finished_time: time(&self.finished_time),
            part_time: time(&self.part_time),
            failed_time: time(&self.failed_time),
        }
    }
}

impl Work {
    pub(crate) const fn requests(&self) -> u64 {
        self.requests as u64
    }

    /// The requests that have finished, or whose response is still streaming. Streams of an earlier
    /// period that break off must not cancel out finished requests.
    pub(crate) const fn succeeded(&self) -> f64 {
        self.answered.max(self.finished)
    }

    /// Returns the average CPU seconds of a successful request, including its `parts`, or `None` if
    /// no request has succeeded.
    pub(crate) fn request_time(&self) -> Option<f64> {
        let succeeded = self.succeeded();
        // A request can fail before its part or after it. This is exact if each request has one
        // part. If requests have several parts and fail before those, the cost is too low.
        let with_parts = self.parts.min(self.requests).max(succeeded);
        (succeeded > 0.0).then(|| self.finished_time / succeeded + self.part_time / with_parts)
    }

    pub(crate) fn is_zero(&self) -> bool {
        *self == Self::default()
    }

    /// Turns the totals into rates. Times become cores.
    pub(crate) fn rate_over(self, time: Duration) -> Self {
        self.combine(self, |total, _| total / time.as_secs_f64())
    }

    fn combine(self, other: Self, with: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            requests: with(self.requests, other.requests),
            answered: with(self.answered, other.answered),
            finished: with(self.finished, other.finished),
            parts: with(self.parts, other.parts),
            steps: with(self.steps, other.steps),
            time: with(self.time, other.time),
            finished_time: with(self.finished_time, other.finished_time),
            part_time: with(self.part_time, other.part_time),
            failed_time: with(self.failed_time, other.failed_time),
        }
    }
}

impl Add for Work {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, Add::add)
    }
}

impl CpuMeasurement {
    pub(crate) fn for_application(counter: &Arc<WorkCounter>) -> Self {
        Self::new(counter, !counter.has_layer.load(Relaxed))
    }

    pub(crate) fn for_layer(counter: &Arc<WorkCounter>) -> Self {
        counter.has_layer.store(true, Relaxed);
        Self::new(counter, true)
    }

    fn new(counter: &Arc<WorkCounter>, is_request: bool) -> Self {
        Self {
            counter: Arc::clone(counter),
            is_request,
            began: None,
            is_finished: false,
            is_incomplete: false,
            nanos: 0,
        }
    }

    /// Returns whether the work began within the period of the next report. Older work is a long
    /// task, whose total time says nothing about the cost of a request.
    fn is_recent(&self) -> bool {
        let interval = self.counter.interval.load(Relaxed);
        self.began.is_some_and(|began| !is_long(began, interval))
    }

    /// Runs a part of the work, such as one poll, and charges its CPU time to the bundle.
    #[inline]
    pub fn run<R>(&mut self, part: impl FnOnce() -> R) -> R {
        let _running = self.resume();
        part()
    }

    fn resume(&mut self) -> Option<Running<'_>> {
        let counter = &*self.counter;
        let interval = counter.interval.load(Relaxed);
        let lap = Lap {
            account: counter.account(),
            nanos: 0,
            began: self.began.unwrap_or(interval),
        };
        let is_part_of = |outer| !self.is_request || !is_long(outer, interval);
        let Some(mut interrupted) = stopwatch::start(lap, is_part_of) else {
            // Work that first ran inside a request never counts as a request. Otherwise a request
            // that hangs for long would count again with each of its parts.
            self.is_request &= self.began.is_some();
            return None;
        };
        if interrupted.account == lap.account {
            // The meter cannot take the time of an interrupted lap, and may never find it running.
            let nanos = mem::take(&mut interrupted.nanos);
            counter.time.fetch_add(nanos, Relaxed);
        }
        if self.began.is_none() && self.is_request {
            counter.requests.fetch_add(1, Relaxed);
        } else if !self.is_request || is_long(lap.began, interval) {
            counter.steps.fetch_add(1, Relaxed);
        }
        self.began = Some(lap.began);
        Some(Running {
            measurement: self,
            interrupted,
        })
    }

    /// Records that the work has succeeded. More work can follow, such as the body of a response.
    pub fn finish(&mut self) {
        self.is_finished = true;
        if self.is_request && self.is_recent() {
            self.counter.answered.fetch_add(1, Relaxed);
        }
    }

    /// Sets whether the work that follows [`finish`](Self::finish), such as sending a response
    /// body, has failed or is still waiting. If the measurement is dropped while this is `true`,
    /// the request counts as failed.
    #[inline]
    pub const fn set_incomplete(&mut self, is_incomplete: bool) {
        self.is_incomplete = is_incomplete;
    }
}

/// Returns whether work that began in interval `began` is a long task in `interval`: it is older
/// than the two intervals that a report covers.
const fn is_long(began: u64, interval: u64) -> bool {
    began + 1 < interval
}

impl Drop for CpuMeasurement {
    fn drop(&mut self) {
        if !self.is_recent() {
            return;
        }
        let counter = &*self.counter;
        if self.is_request && self.is_finished && self.is_incomplete {
            counter.answered.fetch_sub(1, Relaxed);
        }
        let total = if !self.is_finished || self.is_incomplete {
            &counter.failed_time
        } else if self.is_request {
            counter.finished.fetch_add(1, Relaxed);
            &counter.finished_time
        } else {
            counter.parts.fetch_add(1, Relaxed);
            &counter.part_time
        };
        total.fetch_add(self.nanos, Relaxed);
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let nanos = stopwatch::stop(self.interrupted);
        self.measurement.nanos += nanos;
        self.measurement.counter.time.fetch_add(nanos, Relaxed);
    }
}
