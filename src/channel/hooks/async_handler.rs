//! Hooks as async functions, on a runtime of the embedder.

use crate::channel::routing::served::Served;
use crate::ids::{BrokerId, BundleId, Fence};
use crate::protocol::Origin;
use std::error::Error;
use std::future::Future;
use std::pin::Pin;

/// Why a hook failed: any error, so that `?` works in hooks.
pub type HookError = Box<dyn Error + Send + Sync>;

/// A hook on its way to a [runtime](Spawn).
pub type HookTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Hooks as async functions, with a value for each bundle.
///
/// [`acquire`](Self::acquire) returns what serves the bundle: a store, a set of topics, a file.
/// [`Channel::route`](crate::Channel::route) hands it to the requests for that bundle, so that an
/// embedder needs no map of its own.
///
/// For any key, the old owner's `release` ends before the new owner's `acquire` or `activate`
/// begins. Hooks of different bundles run concurrently. One that returns an error or panics has
/// failed, and the [status](crate::channel::Status::failed_hooks) shows why. One that is not woken for
/// [`Config::hook_limit`](crate::protocol::Config::hook_limit), or runs for longer than
/// [`Config::prepare_limit`](crate::protocol::Config::prepare_limit), is overdue and loses its
/// bundle.
///
/// # Examples
///
/// ```
/// use deedbook::channel::{AsyncHandler, HookError, Served};
/// use deedbook::{BrokerId, BundleId, Fence};
/// use std::sync::atomic::AtomicU64;
///
/// struct Counters;
///
/// impl AsyncHandler for Counters {
///     type Value = AtomicU64;
///
///     async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<AtomicU64, HookError> {
///         println!("opening {bundle} with fence {fence}");
///         Ok(AtomicU64::new(0)) // or read it from a store
///     }
///
///     async fn release(
///         &self,
///         counter: Served<AtomicU64>,
///         next: Option<BrokerId>,
///     ) -> Result<(), HookError> {
///         println!("closing {}; clients go to {next:?}", counter.bundle());
///         Ok(())
///     }
/// }
/// ```
pub trait AsyncHandler: Send + Sync + 'static {
    /// What serves a bundle.
    type Value: Send + Sync + 'static;

    /// Start serving a bundle. Claim its keys in storage with the [`Fence`] before reading them. If
    /// this fails, the next broker tries.
    fn acquire(
        &self,
        bundle: &BundleId,
        fence: Fence,
    ) -> impl Future<Output = Result<Self::Value, HookError>> + Send;

    /// Stop serving a bundle. `destination` is the broker that serves it next, if that is known:
    /// send clients there. Default: drops the value.
    fn release(
        &self,
        served: Served<Self::Value>,
        destination: Option<BrokerId>,
    ) -> impl Future<Output = Result<(), HookError>> + Send {
        drop((served, destination));
        std::future::ready(Ok(()))
    }

    /// Prepare the contents of a bundle for a split into `children`. The broker serves the bundle
    /// until it acquires them. If this fails, it is called again, and the split is cancelled after
    /// five failures. Default: nothing to prepare.
    ///
    /// The future is dropped if the split is cancelled or times out, or if the broker has to stop
    /// serving the bundle, so that [`release`](Self::release) can still flush it.
    fn split(
        &self,
        served: Served<Self::Value>,
        children: &[BundleId],
    ) -> impl Future<Output = Result<(), HookError>> + Send {
        let _ = (served, children);
        std::future::ready(Ok(()))
    }

    /// Open, load and warm up a bundle that this broker is going to get. Its keys are served
    /// meanwhile, as `origin` says: write nothing, and expect what you read to change. It may take
    /// [`Config::prepare_limit`](crate::protocol::Config::prepare_limit).
    ///
    /// [`activate`](Self::activate) gets the value. If the bundle does not come, the future or its
    /// value is dropped. If this fails, the transfer, split or merge does not happen; so a broker
    /// can refuse one. Default: none, and [`acquire`](Self::acquire) does all the work.
    fn prepare(
        &self,
        bundle: &BundleId,
        origin: &Origin,
    ) -> impl Future<Output = Result<Option<Self::Value>, HookError>> + Send {
        let _ = (bundle, origin);
        std::future::ready(Ok(None))
    }

    /// Begin to serve a [prepared](Self::prepare) bundle, in place of [`acquire`](Self::acquire):
    /// give storage the fence, and read what the former owner wrote since. No broker serves the
    /// keys meanwhile. Default: drops the value, which may be outdated, and acquires.
    fn activate(
        &self,
        prepared: Self::Value,
        bundle: &BundleId,
        fence: Fence,
    ) -> impl Future<Output = Result<Self::Value, HookError>> + Send {
        drop(prepared);
        self.acquire(bundle, fence)
    }
}

/// A runtime that runs hooks. With the feature `tokio`, a `tokio::runtime::Handle` is one. For any
/// other runtime, give a function that spawns a task.
///
/// The function is called on a thread of the channel, where `tokio::spawn` finds no runtime: take
/// its handle along.
pub trait Spawn: Send + Sync + 'static {
    /// Runs a hook to its end, and returns at once. A hook that is dropped has failed.
    fn spawn(&self, hook: HookTask);
}

impl<F: Fn(HookTask) + Send + Sync + 'static> Spawn for F {
    fn spawn(&self, hook: HookTask) {
        self(hook);
    }
}

#[cfg(feature = "tokio")]
impl Spawn for tokio::runtime::Handle {
    fn spawn(&self, hook: HookTask) {
        drop(Self::spawn(self, hook));
    }
}
