//! A route that may not be known yet.

use super::router::Route;
use crate::pending::Pending;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A [`Route`] that may come later: `.await` it on any runtime, or [`wait`](Self::wait) for it on a
/// thread.
#[must_use = "the route must be awaited or waited for"]
pub struct Routing<T = ()>(pub(crate) Answer<T>);

/// A route that is either known or pending. The known case avoids allocating a `Pending`.
pub(crate) enum Answer<T> {
    Known(Route<T>),
    Later(Pending<Route<T>>),
}

impl<T> Routing<T> {
    /// Waits for the route. An async program awaits it instead.
    #[must_use]
    pub fn wait(&self) -> Route<T> {
        match &self.0 {
            Answer::Known(route) => route.clone(),
            Answer::Later(pending) => pending.wait().unwrap_or_else(|_| Route::closed()),
        }
    }
}

impl<T> Future for Routing<T> {
    type Output = Route<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Route<T>> {
        match &mut self.0 {
            Answer::Known(route) => Poll::Ready(route.clone()),
            Answer::Later(pending) => {
                let polled = Pin::new(pending).poll(context);
                polled.map(|route| route.unwrap_or_else(|_| Route::closed()))
            }
        }
    }
}

impl<T> fmt::Debug for Routing<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Answer::Known(route) => f.debug_tuple("Routing").field(route).finish(),
            Answer::Later(pending) => f.debug_tuple("Routing").field(pending).finish(),
        }
    }
}
