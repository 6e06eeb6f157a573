//! Entries and changes with numbers in place of names.

use crate::ids::{BrokerId, BundleId, Epoch, Holder, Position, SessionToken};
use crate::state::{Change, Record};

/// An entry without its changes. The author is given by its dictionary number.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct EntryHeader {
    pub(in crate::log) author: Holder<u32>,
    pub(in crate::log) counter: u64,
    pub(in crate::log) epoch: Option<Epoch>,
}

/// A change with dictionary numbers in place of names.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct InternedChange {
    pub(in crate::log) bundle: u32,
    pub(super) expected: Position,
    pub(super) next: Option<InternedRecord>,
}

/// A [`Record`] with numbers in place of names. `Splitting` is left out, so that this is `Copy`.
#[derive(Clone, Copy, Debug)]
pub(super) enum InternedRecord {
    Free,
    Assigning(u32),
    Owned(u32, SessionToken),
    Releasing(u32, SessionToken, Option<u32>),
    Deleted,
}

/// The names of brokers and bundles, indexed by their dictionary numbers.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Names<'a> {
    pub(in crate::log) brokers: &'a [BrokerId],
    pub(in crate::log) bundles: &'a [BundleId],
}

impl<'a> Names<'a> {
    /// Turns the numbers in a change into names.
    #[inline(always)]
    pub(in crate::log) fn resolve<Bundle, Broker>(
        self,
        change: &InternedChange,
    ) -> Change<Bundle, Broker>
    where
        Bundle: From<&'a BundleId>,
        Broker: From<&'a BrokerId>,
    {
        let broker = |number| name_at(self.brokers, number).into();
        let holder = |number, session| Holder {
            broker: broker(number),
            session,
        };
        let next = change.next.map(|next| match next {
            InternedRecord::Free => Record::Free,
            InternedRecord::Assigning(destination) => Record::Assigning {
                destination: broker(destination),
            },
            InternedRecord::Owned(owner, session) => Record::Owned {
                owner: holder(owner, session),
            },
            InternedRecord::Releasing(source, session, destination) => Record::Releasing {
                source: holder(source, session),
                destination: destination.map(broker),
            },
            InternedRecord::Deleted => Record::Deleted,
        });
        Change {
            bundle: self.bundle_of(change).into(),
            expected: change.expected,
            next,
        }
    }

    pub(in crate::log) fn bundle_of(self, change: &InternedChange) -> &'a BundleId {
        name_at(self.bundles, change.bundle)
    }

    pub(in crate::log) fn author(self, head: &EntryHeader) -> Holder<&'a BrokerId> {
        head.author.map(|number| name_at(self.brokers, *number))
    }
}

fn name_at<T>(names: &[T], number: u32) -> &T {
    names
        .get(number as usize)
        .expect("numbers are checked when read")
}
