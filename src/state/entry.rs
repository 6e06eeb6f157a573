//! The content of the log: entries, and the changes in them.

use super::record::Record;
use crate::clock::UnixTime;
use crate::ids::{BrokerId, BundleId, Cuts, EntryId, Epoch, Holder, Namespace, Position};

/// The maximum number of changes in one entry.
pub const CHANGES_MAX: usize = 1_000;

/// The maximum number of bundles in a new namespace, and of children in one split.
pub const PARTS_MAX: usize = 1 << 16;

/// The number of low bits of [`Entry::counter`] that number the entries within one second. Stored;
/// keep stable.
const COUNT_BITS: u32 = 20;

/// The Unix times, in seconds, that [`Entry::counter`] can encode: from 2004 to 4147. Authors that
/// write no time count from 1, and stay below this range.
const TIMESTAMP_RANGE: std::ops::Range<u64> = 1 << 30..1 << 36;

/// One append to the log. It is atomic and carries its author.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The broker that wrote the entry, and its session at that time.
    pub author: Holder,
    /// A sequence number that increases with each entry of the author's session, and identifies a
    /// retried append. Brokers encode a [timestamp](Entry::written_at) in it.
    pub counter: u64,
    /// The leader's epoch, if the author writes as leader.
    pub epoch: Option<Epoch>,
    /// The operation that the entry requests.
    pub body: Body,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Changes bundles, with at most one change for each. Either all changes apply or none.
    Changes(Vec<Change>),
    /// Creates a namespace with all its bundles, which are free.
    CreateNamespace {
        /// The new namespace.
        namespace: Namespace,
        /// The boundaries between the namespace's bundles; `None` for a single bundle.
        cuts: Option<Cuts>,
        /// The position up to which the author had read the log. An author that has not seen the
        /// last removal of a row must not create a namespace.
        applied: Position,
    },
    /// Marks a namespace as being deleted. From then on its bundles cannot be assigned, moved or
    /// split.
    DeleteNamespace {
        /// The namespace to delete.
        namespace: Namespace,
        /// The position up to which the author had read the log. An author that has not seen the
        /// last removal of a row may be referring to an earlier namespace of the same name.
        applied: Position,
    },
    /// Removes a namespace that is being deleted, with all its bundles, which must be free or
    /// deleted. Only the leader may write this.
    EndNamespace {
        /// The namespace to remove.
        namespace: Namespace,
    },
    /// Announces a new leader, which starts acting once it has read this entry. Only the leader may
    /// write this.
    LeaderStarted,
    /// Raises the protocol version. Only the leader may write this, once every member supports that
    /// version.
    #[doc(alias = "RaiseProtocolVersion")]
    RaiseRules {
        /// The new protocol version.
        version: u32,
    },
}

/// A compare-and-set on one bundle: if its version is `expected`, its record is replaced or
/// removed.
///
/// An entry does not list the children of a split. They are created when a splitting bundle changes
/// to `Deleted`, from the cuts in its record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change<Bundle = BundleId, Broker = BrokerId> {
    /// The bundle to change.
    pub bundle: Bundle,
    /// The version of the bundle's row that the author saw; zero for an absent bundle.
    pub expected: Position,
    /// The new record; `None` removes the bundle.
    pub next: Option<Record<Broker>>,
}

/// The author of an entry, and whether it writes as leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signature<'a> {
    /// The broker that wrote the entry, and its session.
    pub author: Holder<&'a BrokerId>,
    /// The leader's epoch, if the author writes as leader.
    pub epoch: Option<Epoch>,
}

impl Entry {
    /// Returns the entry's author, with the leader's epoch if the entry has one.
    #[must_use]
    pub fn signature(&self) -> Signature<'_> {
        Signature {
            author: self.author.map(|name| name),
            epoch: self.epoch,
        }
    }

    /// Returns the session and counter of the entry, by which a log detects a retried append.
    #[must_use]
    pub const fn id(&self) -> EntryId {
        EntryId {
            session: self.author.session,
            counter: self.counter,
        }
    }

    /// Returns the counter for a session's next entry after `last`. The counter encodes the
    /// wall-clock time, if known.
    #[must_use]
    pub fn next_counter(last: u64, now: Option<UnixTime>) -> u64 {
        let seconds = now.map(UnixTime::seconds);
        let seconds = seconds.filter(|seconds| TIMESTAMP_RANGE.contains(seconds));
        let first_of_second = seconds.map_or(0, |seconds| seconds << COUNT_BITS);
        last.saturating_add(1).max(first_of_second)
    }

    /// Returns when the entry was written, by its author's clock, or `None` if it has no timestamp.
    /// No decision depends on it.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::clock::UnixTime;
    /// use deedbook::ids::{Holder, SessionToken};
    /// use deedbook::state::{Body, Entry};
    ///
    /// let now = UnixTime::new(1_800_000_000);
    /// let entry = Entry {
    ///     author: Holder::new("broker-1:8080".parse()?, SessionToken::new(1)),
    ///     counter: Entry::next_counter(0, Some(now)),
    ///     epoch: None,
    ///     body: Body::LeaderStarted,
    /// };
    /// assert_eq!(entry.written_at(), Some(now));
    /// # Ok::<(), deedbook::ids::Error>(())
    /// ```
    #[must_use]
    pub fn written_at(&self) -> Option<UnixTime> {
        let seconds = self.counter >> COUNT_BITS;
        TIMESTAMP_RANGE
            .contains(&seconds)
            .then(|| UnixTime::new(seconds))
    }

    /// Returns the entry's changes of bundles. The slice is empty for any body but
    /// [`Body::Changes`].
    #[must_use]
    pub fn changes(&self) -> &[Change] {
        match &self.body {
            Body::Changes(changes) => changes,
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clock that is set back, or missing, never causes a counter to repeat.
    #[test]
    fn counters_increase_regardless_of_the_clock() {
        let mut last = 0;
        let noon = 1_800_000_000;
        for seconds in [
            None,
            Some(noon),
            Some(noon),
            Some(noon - 3600),
            Some(0),
            None,
        ] {
            let next = Entry::next_counter(last, seconds.map(UnixTime::new));
            assert!(next > last, "{seconds:?}");
            last = next;
        }
        assert_eq!(last, (noon << COUNT_BITS) + 4);
        assert_eq!(
            Entry::next_counter(6, None),
            7,
            "without a clock it counts from 1"
        );
    }
}
