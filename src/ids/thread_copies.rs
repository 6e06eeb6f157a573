//! Thread-local copies of the names that requests use.
//!
//! Parsing a name allocates, and cloning a shared one writes to its reference count, which all
//! threads would contend for. Cloning a thread-local copy does neither.

use super::{BrokerId, Error, Namespace, id_hash};
use hashbrown::HashTable;
use std::cell::RefCell;
use std::thread::LocalKey;

/// The maximum number of names of one kind that a thread caches. Clients choose them, so there must
/// be a limit.
const COPIES_MAX: usize = 4096;

type Copies<T> = RefCell<HashTable<(u64, T)>>;

thread_local! {
    static BROKERS: Copies<BrokerId> = const { RefCell::new(HashTable::new()) };
    static NAMESPACES: Copies<Namespace> = const { RefCell::new(HashTable::new()) };
}

impl BrokerId {
    /// Returns an equal name whose reference count belongs to this thread.
    #[inline]
    pub(crate) fn thread_copy(&self) -> Self {
        let make = || Self::new(self.as_str());
        let copy = find_or_add(&BROKERS, id_hash(self), |copy| copy == self, make);
        copy.unwrap_or_else(|_| self.clone())
    }
}

impl Namespace {
    /// Returns this thread's cached copy of the namespace `name`, after validating and caching it
    /// if necessary.
    #[inline]
    pub(super) fn thread_copy(name: &str) -> Result<Self, Error> {
        let hash = std::hash::BuildHasher::hash_one(&TEXT_HASHER, name);
        let is_match = |copy: &Self| copy.as_str() == name;
        find_or_add(&NAMESPACES, hash, is_match, || Self::new(name))
    }
}

/// A fast hasher with a fixed seed, for the cache of namespaces. Names that collide make a lookup
/// slower, but no slower than a scan of [`COPIES_MAX`].
const TEXT_HASHER: foldhash::fast::FixedState = foldhash::fast::FixedState::with_seed(0);

#[inline]
fn find_or_add<T: Clone>(
    copies: &'static LocalKey<Copies<T>>,
    hash: u64,
    is_match: impl Fn(&T) -> bool,
    make: impl Fn() -> Result<T, Error>,
) -> Result<T, Error> {
    let found = copies.try_with(|copies| {
        let mut copies = copies.borrow_mut();
        if let Some((_, copy)) = copies.find(hash, |(_, copy)| is_match(copy)) {
            return Ok(copy.clone());
        }
        let copy = make()?;
        if copies.len() >= COPIES_MAX {
            copies.clear();
        }
        copies.insert_unique(hash, (hash, copy.clone()), |(hash, _)| *hash);
        Ok(copy)
    });
    // The copies are gone while the thread exits.
    found.unwrap_or_else(|_| make())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_cache_is_bounded_and_validates_names() {
        for number in 0..2 * COPIES_MAX + 1 {
            let name = format!("acme/{number}");
            assert_eq!(Namespace::thread_copy(&name), name.parse());
        }
        assert!(Namespace::thread_copy("acme/a b").is_err());
        assert_eq!(NAMESPACES.with_borrow(HashTable::len), 1);
    }

    #[test]
    fn thread_copy_is_equal_but_not_shared() {
        let shared = BrokerId::new("a:8080").unwrap();
        let copy = shared.thread_copy();
        assert_eq!(copy, shared);
        assert!(!copy.is_clone_of(&shared));
        assert!(copy.is_clone_of(&shared.thread_copy()));
    }
}
