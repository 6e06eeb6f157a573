//! Listeners that hear of each change of the table.

use crate::sync::Mutex;
use crate::table::RowChange;
use std::cell::OnceCell;
use std::fmt;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// Whether a listener stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interest {
    Stays,
    Ends,
}

impl Interest {
    /// Stays if this is so.
    pub(crate) const fn stays_if(is_so: bool) -> Self {
        if is_so { Self::Stays } else { Self::Ends }
    }
}

/// A change, and the one copy of it that all share who keep it.
pub(crate) struct Notice<'a> {
    pub(crate) change: &'a RowChange,
    shared: OnceCell<Arc<RowChange>>,
}

impl Notice<'_> {
    pub(crate) fn shared(&self) -> &Arc<RowChange> {
        self.shared.get_or_init(|| Arc::new(self.change.clone()))
    }
}

/// Called with one change after another, in log order.
type Listener = Box<dyn FnMut(&Notice<'_>) -> Interest + Send>;

/// The listeners of one table.
#[derive(Default)]
pub(crate) struct Listeners {
    /// Guards the list. [`notify`](Listeners::notify) takes the list out while it calls the
    /// listeners, so that a listener may add another one. The table may be locked outside it, never
    /// inside.
    list: Mutex<List>,
}

#[derive(Default)]
struct List {
    listeners: Vec<Listener>,
    /// No change follows.
    is_closed: bool,
}

impl Listeners {
    /// Adds a listener. After the end it drops the listener, which tells a subscriber of the end.
    pub(crate) fn add(&self, mut listener: impl FnMut(&RowChange) -> Interest + Send + 'static) {
        self.add_keeping(move |notice| listener(notice.change));
    }

    /// The same for a listener that keeps changes.
    pub(crate) fn add_keeping(
        &self,
        listener: impl FnMut(&Notice<'_>) -> Interest + Send + 'static,
    ) {
        let mut list = self.list.lock();
        if !list.is_closed {
            list.listeners.push(Box::new(listener));
        }
    }

    /// Calls all listeners with each change. The table has the changes already, and no lock is
    /// held. A listener that panics is dropped; the others go on.
    pub(crate) fn notify<'a>(&self, changes: impl IntoIterator<Item = &'a RowChange>) {
        let mut listeners = mem::take(&mut self.list.lock().listeners);
        if listeners.is_empty() {
            return;
        }
        for change in changes {
            let shared = OnceCell::new();
            let notice = Notice { change, shared };
            listeners.retain_mut(|listener| {
                let interest = catch_unwind(AssertUnwindSafe(|| listener(&notice)));
                matches!(interest, Ok(Interest::Stays))
            });
        }
        let mut list = self.list.lock();
        listeners.append(&mut list.listeners);
        list.listeners = listeners;
    }

    /// Drops all listeners: no change follows.
    pub(crate) fn close(&self) {
        let closed = List {
            is_closed: true,
            ..List::default()
        };
        let list = mem::replace(&mut *self.list.lock(), closed);
        drop(list);
    }
}

impl fmt::Debug for Listeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Listeners")
    }
}
