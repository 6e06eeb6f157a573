//! Tells a store which hook is calling it, without the application having to pass that on.
//!
//! A scope is current while a hook is called, and whenever its future is polled. It does not extend
//! to the tasks and threads that the hook starts.

use crate::channel::served::Attachment;
use crate::ids::{BundleId, Fence};
use crate::sync::thread_local;
use std::cell::RefCell;
use std::mem;

/// The values that fenced stores have attached to one ownership, grouped by how long they live.
#[derive(Default)]
pub(crate) struct Attachments {
    /// Values that live until the last `Served` is dropped, including the one passed to `release`.
    pub(crate) for_ownership: Vec<Attachment>,
    /// Values that live until the ownership has ended and no request holds it.
    pub(crate) for_requests: Vec<Attachment>,
}

/// The hook that a thread is running.
#[derive(Default)]
pub(crate) enum CurrentHook {
    #[default]
    Outside,
    /// An `acquire` whose bundle is not open yet.
    Acquire {
        bundle: BundleId,
        fence: Fence,
        attachments: Attachments,
    },
    Release,
    OtherHook,
}

thread_local! {
    static CURRENT: RefCell<CurrentHook> = const { RefCell::new(CurrentHook::Outside) };
}

impl CurrentHook {
    /// Takes the calling thread's current hook scope out of its thread-local variable, so that a
    /// hook that continues in a task can carry the scope along.
    pub(crate) fn take() -> Self {
        CURRENT.with(RefCell::take)
    }

    /// Makes this the current scope while `work` runs.
    pub(crate) fn run<R>(&mut self, work: impl FnOnce() -> R) -> R {
        self.swap_with_current();
        let _restore = Restore(self);
        work()
    }

    fn swap_with_current(&mut self) {
        CURRENT.with(|current| mem::swap(self, &mut *current.borrow_mut()));
    }
}

/// Restores the outer scope, also after a panic.
struct Restore<'a>(&'a mut CurrentHook);

impl Drop for Restore<'_> {
    fn drop(&mut self) {
        self.0.swap_with_current();
    }
}

/// Whether the caller is a hook.
#[must_use]
pub fn is_in_hook() -> bool {
    CURRENT.with(|current| !matches!(*current.borrow(), CurrentHook::Outside))
}

/// Whether the caller is a `release` hook.
#[must_use]
pub fn is_in_release() -> bool {
    CURRENT.with(|current| matches!(*current.borrow(), CurrentHook::Release))
}

/// Attaches the result of `create` to an ownership, if the caller is the `acquire` hook that is
/// opening it. The value is kept until that hook fails or the last `Served` is dropped. For any
/// other caller, `create` is not called.
pub fn attach_in_acquire<A: Send + Sync + 'static>(
    ownership: (&BundleId, Fence),
    create: impl FnOnce() -> A,
) {
    with_attachments(ownership, |all| all.for_ownership.push(Box::new(create())));
}

/// Attaches a value to an ownership like [`attach_in_acquire`], but drops it once the ownership has
/// ended and no request holds it, which may be long before its `release`.
pub fn attach_while_served<A: Send + Sync + 'static>(
    ownership: (&BundleId, Fence),
    create: impl FnOnce() -> A,
) {
    with_attachments(ownership, |all| all.for_requests.push(Box::new(create())));
}

fn with_attachments(ownership: (&BundleId, Fence), add: impl FnOnce(&mut Attachments)) {
    CURRENT.with(|current| {
        if let CurrentHook::Acquire {
            bundle,
            fence,
            attachments,
        } = &mut *current.borrow_mut()
            && (&*bundle, *fence) == ownership
        {
            add(attachments);
        }
    });
}

/// Takes the attachments for the bundle that the current hook is opening. The hook cannot attach
/// further values afterwards.
pub(crate) fn take_attachments() -> Attachments {
    CURRENT.with(|current| {
        let mut current = current.borrow_mut();
        let CurrentHook::Acquire { attachments, .. } = &mut *current else {
            return Attachments::default();
        };
        let attachments = mem::take(attachments);
        *current = CurrentHook::OtherHook;
        attachments
    })
}
