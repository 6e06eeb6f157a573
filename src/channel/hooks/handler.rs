//! The hooks of an embedder, which run when ownership changes.

use super::scope::CurrentHook;
use crate::ids::{BrokerId, BundleId, Fence};
use crate::pending::Pending;
use crate::protocol::{Hook, HookEnd, HookId, Origin, Preparation};
use crate::sync::atomic::{AtomicBool, Ordering};
use crate::sync::{Mutex, thread_local};
use std::any::Any;
use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// The hooks of an embedder, which run when ownership changes. An async program implements
/// [`AsyncHandler`](crate::channel::AsyncHandler) instead.
///
/// For any key, the old owner's `release` ends before the new owner's `acquire` begins, unless that
/// `release` is overdue or its broker's session has ended.
///
/// One thread of the channel calls all hooks, so return at once: pass longer work to a thread or
/// task, together with the [`Completion`].
///
/// A hook that panics or drops its completion has failed. One
/// that sends no [progress report](Completion::progress) for
/// [`Config::hook_limit`](crate::protocol::Config::hook_limit) is overdue, and loses its bundle.
pub trait OwnershipHandler: Send + Sync + 'static {
    /// Start serving a bundle. Claim its keys in storage with the [`Fence`] before reading them. If
    /// this fails, the next broker tries.
    fn acquire(&self, bundle: &BundleId, fence: Fence, done: Completion);

    /// Stop serving a bundle. `destination` is the broker that serves it next, if that is known:
    /// send clients there.
    ///
    /// If you cache writes, follow the [two rules](crate::channel::AsyncHandler::release): close the
    /// cache first, and repeat the flush until it succeeds or is fenced. Call
    /// [`Completion::progress`] before each attempt. A request that holds the cache of its ownership
    /// can then drop its [`Served`](crate::Served), so that it is not reported if it is slow.
    fn release(
        &self,
        bundle: &BundleId,
        fence: Fence,
        destination: Option<&BrokerId>,
        done: Completion,
    );

    /// Prepare the contents of a bundle for a split into `children`. The broker serves the bundle
    /// until it acquires them. If this fails, it is called again, and the split is cancelled after
    /// five failures.
    ///
    /// Give it a timeout of your own. `release` waits for it, so the bundle is not flushed if it
    /// moves, or the broker closes, while this hook hangs.
    fn split(&self, bundle: &BundleId, fence: Fence, children: &[BundleId], done: Completion) {
        let _ = (bundle, fence, children);
        done.done();
    }

    /// Open, load and warm up a bundle that this broker is about to [acquire](Self::acquire), so
    /// that acquiring is quick. Its keys are still served from `origin`: write nothing, and expect
    /// what you read to change. The timeout is
    /// [`Config::prepare_limit`](crate::protocol::Config::prepare_limit).
    ///
    /// A failure cancels the transfer, split or merge, so a broker can refuse one. Otherwise
    /// `acquire` or [`cancel`](Self::cancel) follows. Bundles that no broker serves are acquired
    /// without this hook. Default: does nothing.
    fn prepare(&self, bundle: &BundleId, origin: &Origin, done: Completion) {
        let _ = (bundle, origin);
        done.done();
    }

    /// Drop what was [prepared](Self::prepare) for a bundle, and stop that work if it still runs.
    /// The bundle's next hook does not wait for it. If a store claims for this handler, a failed
    /// claim calls this too, whether or not the bundle was prepared.
    fn cancel(&self, bundle: &BundleId) {
        let _ = bundle;
    }
}

/// Hooks that do nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ignore;

impl OwnershipHandler for Ignore {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

/// A call of the embedder's handler.
#[derive(Clone, Debug)]
pub(crate) enum HookCall {
    Hook(HookId, Hook),
    Preparation(Preparation),
}

impl HookCall {
    /// Returns the ID of the hook run, or `None` for `cancel`, which reports no result.
    pub(crate) const fn id(&self) -> Option<HookId> {
        match self {
            Self::Hook(id, _) | Self::Preparation(Preparation::Begin { id, .. }) => Some(*id),
            Self::Preparation(Preparation::Cancel { .. }) => None,
        }
    }

    /// Calls the handler. If the call needs a completion, `completion` creates it from the hook's
    /// ID, kind and bundle.
    ///
    /// Returns the failure of a `cancel` hook, which has no completion to report it.
    pub(crate) fn make(
        &self,
        handler: &dyn OwnershipHandler,
        completion: impl FnOnce(HookId, &'static str, &BundleId) -> Completion,
    ) -> Option<String> {
        match self {
            Self::Hook(id, hook) => {
                call_hook(handler, hook, completion(*id, hook.kind(), hook.bundle()))
            }
            Self::Preparation(Preparation::Begin { id, bundle, origin }) => {
                let done = completion(*id, "prepare", bundle);
                call_catching_panic(CurrentHook::OtherHook, done, |done| {
                    handler.prepare(bundle, origin, done)
                });
            }
            Self::Preparation(Preparation::Cancel { bundle }) => {
                // A panic in `cancel` has no effect on the protocol.
                let panic = catch_unwind(AssertUnwindSafe(|| handler.cancel(bundle))).err()?;
                let reason = describe_panic(&*panic);
                return Some(format!("the `cancel` hook failed for {bundle}: {reason}"));
            }
        }
        None
    }
}

fn call_hook(handler: &dyn OwnershipHandler, hook: &Hook, done: Completion) {
    let scope = match hook {
        Hook::Acquire { bundle, fence } => CurrentHook::Acquire {
            bundle: bundle.clone(),
            fence: *fence,
            attachments: Default::default(),
        },
        Hook::Release { .. } => CurrentHook::Release,
        Hook::Split { .. } => CurrentHook::OtherHook,
    };
    call_catching_panic(scope, done, |done| match hook {
        Hook::Acquire { bundle, fence } => handler.acquire(bundle, *fence, done),
        Hook::Release {
            bundle,
            fence,
            destination,
        } => {
            handler.release(bundle, *fence, destination.as_ref(), done);
        }
        Hook::Split {
            bundle,
            fence,
            children,
        } => {
            handler.split(bundle, *fence, children, done);
        }
    });
}

thread_local! {
    /// The address of the `Run` whose hook this thread is calling, or 0. If the hook panics, its
    /// dropped `Completion` then reports nothing, so that the caller can report the panic message.
    static CALLING: Cell<usize> = const { Cell::new(0) };
}

/// Calls a hook of the embedder. A panic counts as a failure.
fn call_catching_panic(mut scope: CurrentHook, done: Completion, hook: impl FnOnce(Completion)) {
    let run = Arc::clone(&done.0);
    let outer = CALLING.with(|calling| calling.replace(run.address()));
    let called = scope.run(|| catch_unwind(AssertUnwindSafe(|| hook(done))));
    CALLING.with(|calling| calling.set(outer));
    if let Err(panic) = called {
        run.end(Err(&describe_panic(&*panic)));
    }
}

/// Formats a panic payload as a failure reason.
pub(crate) fn describe_panic(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("it panicked: {}", text.unwrap_or("no message"))
}

/// Reports that a hook has ended. If it is dropped without a report, the hook has failed.
#[must_use = "dropping the completion fails the hook"]
pub struct Completion(Arc<Run<dyn HookReport>>);

/// Receives the progress reports and the result of a hook.
pub(crate) trait HookReport: Send + Sync + 'static {
    /// Called for each progress report.
    fn progress(&self);

    /// Called each time an async hook is woken.
    fn woken(&self) {}

    /// Makes the hook cancellable, and returns a signal that resolves when it is overdue. Returns
    /// `None` if the driver does not cancel this hook.
    fn overdue(&self) -> Option<Pending<()>> {
        None
    }

    /// Runs the rest of the hook on the thread that calls hooks.
    fn resume(&self, rest: Continuation) {
        rest.call();
    }

    /// Called exactly once, with the hook's result.
    fn end(&self, end: HookEnd);
}

/// The remaining part of a hook, which is called once the work that the hook has waited for on
/// another thread is done.
pub(crate) struct Continuation {
    hook: Box<dyn FnOnce(Completion) + Send>,
    scope: CurrentHook,
    done: Completion,
}

impl Continuation {
    pub(crate) fn call(self) {
        call_catching_panic(self.scope, self.done, self.hook);
    }
}

impl fmt::Debug for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Continuation").finish_non_exhaustive()
    }
}

/// A callback that is told, when a hook ends, whether it has succeeded.
pub(crate) trait EndObserver: Send + Sync {
    fn on_end(&self, bundle: &BundleId, has_succeeded: bool);
}

impl<F: Fn(&BundleId, bool) + Send + Sync> EndObserver for F {
    fn on_end(&self, bundle: &BundleId, has_succeeded: bool) {
        self(bundle, has_succeeded);
    }
}

/// A node in the list of observers of a hook's end. Many hooks can share an observer, so the first
/// node needs no allocation.
struct OnEnd {
    observer: Arc<dyn EndObserver>,
    bundle: BundleId,
    earlier: Option<Box<OnEnd>>,
}

/// The shared state of one hook invocation, behind its `Completion`.
struct Run<R: ?Sized> {
    has_ended: AtomicBool,
    /// Guards the observers to call when the hook ends. Held to add one or to take all.
    on_end: Mutex<Option<OnEnd>>,
    report: R,
}

impl fmt::Debug for Completion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Completion").finish_non_exhaustive()
    }
}

impl Completion {
    pub(crate) fn new(report: impl HookReport) -> Self {
        Self(Arc::new(Run {
            has_ended: AtomicBool::new(false),
            on_end: Mutex::default(),
            report,
        }))
    }

    /// Sends a progress report, which restarts the hook's [timeout](crate::protocol::Config::hook_limit).
    /// It is cheap: call it whenever long work has made progress.
    pub fn progress(&self) {
        self.0.report.progress();
    }

    pub(crate) fn woken(&self) {
        self.0.report.woken();
    }

    pub(crate) fn overdue(&self) -> Option<Pending<()>> {
        self.0.report.overdue()
    }

    /// Tells `observer` when the hook ends, before the result is reported.
    pub(crate) fn on_end(&self, bundle: &BundleId, observer: Arc<impl EndObserver + 'static>) {
        let bundle = bundle.clone();
        let mut on_end = self.0.on_end.lock();
        let earlier = on_end.take().map(Box::new);
        *on_end = Some(OnEnd {
            observer,
            bundle,
            earlier,
        });
    }

    /// Continues the hook on the thread that calls hooks, unless the broker has stopped.
    pub(crate) fn resume(self, scope: CurrentHook, hook: impl FnOnce(Self) + Send + 'static) {
        let run = Arc::clone(&self.0);
        let hook = Box::new(hook);
        run.report.resume(Continuation {
            hook,
            scope,
            done: self,
        });
    }

    /// Reports success.
    pub fn done(self) {
        self.0.end(Ok(()));
    }

    /// Reports failure, with the reason: an error or a text. The
    /// [status](crate::channel::Status::failed_hooks) and the event `deedbook.hook.failed` show it.
    pub fn fail(self, reason: impl fmt::Display) {
        self.0.end(Err(&reason.to_string()));
    }

    /// Reports failure without a reason.
    pub fn failed(self) {
        self.fail("it gave no reason");
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if !self.0.is_panicking_in_call() {
            self.0.end(Err("its completion was dropped"));
        }
    }
}

impl Run<dyn HookReport> {
    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Whether the call of the hook is panicking on this thread.
    fn is_panicking_in_call(&self) -> bool {
        std::thread::panicking()
            && CALLING
                .try_with(Cell::get)
                .is_ok_and(|run| run == self.address())
    }

    /// Reports the result, unless one was already reported.
    fn end(&self, end: Result<(), &str>) {
        // Dropping a completion calls this again, and a load is cheaper than a swap.
        if self.has_ended.load(Ordering::Relaxed) || self.has_ended.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut next = self.on_end.lock().take();
        while let Some(callback) = next {
            callback.observer.on_end(&callback.bundle, end.is_ok());
            next = callback.earlier.map(|earlier| *earlier);
        }
        self.report.end(end.map_err(str::to_owned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::KeyRange;
    use std::sync::mpsc;

    /// A handler whose `acquire` passes its completion to a function.
    struct AcquireWith(fn(Completion));

    impl OwnershipHandler for AcquireWith {
        fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
            (self.0)(done);
        }

        fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, _: Completion) {}
    }

    impl HookReport for mpsc::Sender<HookEnd> {
        fn progress(&self) {}

        fn end(&self, end: HookEnd) {
            self.send(end).unwrap();
        }
    }

    fn reports_from(hook: fn(Completion)) -> Vec<HookEnd> {
        let (sender, ends) = mpsc::channel();
        let bundle = BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL);
        let fence = Fence::new(1);
        let done = Completion::new(sender);
        call_hook(&AcquireWith(hook), &Hook::Acquire { bundle, fence }, done);
        ends.iter().collect()
    }

    #[test]
    fn hook_reports_its_result_exactly_once() {
        let failed = |why: &str| vec![Err(why.to_owned())];
        assert_eq!(reports_from(Completion::done), [Ok(())]);
        assert_eq!(
            reports_from(|done| done.fail("no space")),
            failed("no space")
        );
        assert_eq!(
            reports_from(Completion::failed),
            failed("it gave no reason")
        );
        assert_eq!(reports_from(drop), failed("its completion was dropped"));
        assert_eq!(
            reports_from(|_done| panic!("shard {} is gone", 7)),
            failed("it panicked: shard 7 is gone")
        );
        let ended_before = |done: Completion| {
            done.done();
            panic!("too late");
        };
        assert_eq!(reports_from(ended_before), [Ok(())]);
    }
}
