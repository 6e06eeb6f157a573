//! Entries and changes with numbers in place of names.

use crate::ids::{BrokerId, BundleId, Epoch, Holder, Position, SessionToken};
use crate::state::{Change, Record};

/// An entry without its changes. The author is a number.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Head {
    pub(in crate::log) author: Holder<u32>,
    pub(in crate::log) counter: u64,
    pub(in crate::log) epoch: Option<Epoch>,
}

/// A change with numbers in place of names.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct NumberedChange {
    pub(in crate::log) bundle: u32,
    pub(super) expected: Position,
    pub(super) next: Option<NumberedRecord>,
}

/// Any [`Record`] but that of a split, which cannot be copied as bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum NumberedRecord {
    Free,
    Assigning(u32),
    Owned(u32, SessionToken),
    Releasing(u32, SessionToken, Option<u32>),
    Deleted,
}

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
        let broker = |number| name(self.brokers, number).into();
        let holder = |number, session| Holder {
            broker: broker(number),
            session,
        };
        let next = change.next.map(|next| match next {
            NumberedRecord::Free => Record::Free,
            NumberedRecord::Assigning(to) => Record::Assigning {
                destination: broker(to),
            },
            NumberedRecord::Owned(by, session) => Record::Owned {
                owner: holder(by, session),
            },
            NumberedRecord::Releasing(from, session, to) => Record::Releasing {
                source: holder(from, session),
                destination: to.map(broker),
            },
            NumberedRecord::Deleted => Record::Deleted,
        });
        Change {
            bundle: self.bundle_of(change).into(),
            expected: change.expected,
            next,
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
