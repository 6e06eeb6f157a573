//! Callbacks on a result, and joining several results.

use super::{Abandoned, Pending, channel, ready};
use crate::sync::Mutex;
use std::sync::Arc;
use std::task::{Wake, Waker};

impl<T: Clone + Send + 'static> Pending<T> {
    /// Calls `then` once with the result: inline if it is available, otherwise on the thread that
    /// provides it. If the result comes from [`SharedWork`](super::SharedWork) that has no worker
    /// thread, this call blocks and does that work itself.
    pub(crate) fn on_answer(self, then: impl Fn(Result<T, Abandoned>) + Send + Sync + 'static) {
        if self.0.work().is_some_and(|work| !work.has_worker()) {
            return then(self.wait());
        }
        if let Some(answer) = self.get() {
            return then(answer);
        }
        let waker = Waker::from(Arc::new(Callback(self.clone(), then)));
        if self.0.poll(&waker).is_ready() {
            waker.wake();
        }
    }
}

/// A waker that passes the result of a [`Pending`] to a function.
struct Callback<T, F>(Pending<T>, F);

impl<T: Clone, F: Fn(Result<T, Abandoned>)> Wake for Callback<T, F> {
    fn wake(self: Arc<Self>) {
        if let Some(answer) = self.0.get() {
            (self.1)(answer);
        }
    }
}

/// Joins many results in order. `abandoned` replaces each one that is abandoned.
pub(crate) fn join<T: Clone + Send + 'static, All: FromIterator<T> + Send + 'static>(
    parts: Vec<Pending<T>>,
    abandoned: T,
) -> Pending<All> {
    if parts.is_empty() {
        return ready(All::from_iter([]));
    }
    let (completer, all) = channel();
    let partial = Some((vec![abandoned; parts.len()], parts.len(), completer));
    let partial = Arc::new(Mutex::new(partial));
    for (index, part) in parts.into_iter().enumerate() {
        let partial = Arc::clone(&partial);
        part.on_answer(move |answer| {
            let complete = partial.lock().take_if(|(answers, missing, _)| {
                if let (Some(slot), Ok(answer)) = (answers.get_mut(index), answer) {
                    *slot = answer;
                }
                *missing -= 1;
                *missing == 0
            });
            if let Some((answers, _, completer)) = complete {
                completer.complete(All::from_iter(answers));
            }
        });
    }
    all
}
