//! Entries and changes with numbers in place of names.

use crate::ids::{BrokerId, BundleId, Epoch, Holder};
use crate::state::Change;

/// An entry without its changes. The author is a number.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Head {
    pub(in crate::log) author: Holder<u32>,
    pub(in crate::log) counter: u64,
    pub(in crate::log) epoch: Option<Epoch>,
}

/// A change with numbers in place of names.
pub(in crate::log) type NumberedChange = Change<u32, u32>;

/// The names for these numbers.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Names<'a> {
    pub(in crate::log) brokers: &'a [BrokerId],
    pub(in crate::log) bundles: &'a [BundleId],
}

impl<'a> Names<'a> {
    /// Turns the numbers in a change into names.
    #[inline(always)]
    pub(in crate::log) fn named<Bundle, Broker>(
        self,
        change: &NumberedChange,
    ) -> Change<Bundle, Broker>
    where
        Bundle: From<&'a BundleId>,
        Broker: From<&'a BrokerId>,
    {
        let next = change.next.as_ref();
        Change {
            bundle: self.bundle_of(change).into(),
            expected: change.expected,
            next: next.map(|next| next.map(|number| name(self.brokers, *number).into())),
        }
    }

    pub(in crate::log) fn bundle_of(self, change: &NumberedChange) -> &'a BundleId {
        name(self.bundles, change.bundle)
    }

    pub(in crate::log) fn author(self, head: &Head) -> Holder<&'a BrokerId> {
        head.author.map(|number| name(self.brokers, *number))
    }
}

fn name<T>(names: &[T], number: u32) -> &T {
    names
        .get(number as usize)
        .expect("numbers are checked when read")
}
