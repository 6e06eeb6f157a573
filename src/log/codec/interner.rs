//! Interns names: maps each to a number and back.

use super::error::Error;
use crate::ids::scattered_hash;
use hashbrown::HashTable;
use prefetch_index::prefetch_index;
use std::hash::Hash;

/// Names of one kind. The number of a name is its index in the list.
#[derive(Clone, Debug)]
pub(super) struct Interner<T> {
    list: Vec<T>,
    /// The index of each name in `list`, found by the name's hash.
    by_name: HashTable<u32>,
    /// The prefetched numbers of the next names, in reverse order. They may be wrong.
    guesses: Vec<u64>,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Self {
            list: Vec::new(),
            by_name: HashTable::new(),
            guesses: Vec::new(),
        }
    }
}

impl<T: Clone + Eq + Hash> Interner<T> {
    /// Returns the number of `name`, or `None` if it has not been interned.
    #[inline(always)]
    pub(super) fn lookup(&self, name: &T) -> Option<u32> {
        let is_match = |number: &u32| self.list.get(*number as usize) == Some(name);
        self.by_name.find(scattered_hash(name), is_match).copied()
    }

    /// Guesses the numbers of the names that will be passed to
    /// [`lookup_prefetched`](Self::lookup_prefetched), given in reverse order. The lookups are
    /// independent, so their cache misses overlap.
    pub(super) fn prefetch<'a>(&mut self, names: impl Iterator<Item = &'a T>)
    where
        T: 'a,
    {
        self.guesses.clear();
        self.guesses.extend(names.map(scattered_hash));
        for guess in &mut self.guesses {
            *guess = self
                .by_name
                .find(*guess, |_| true)
                .map_or(0, |number| u64::from(*number));
            prefetch_index(&self.list, *guess as usize);
        }
    }

    /// Like [`lookup`](Self::lookup), but first tries the next prefetched guess.
    #[inline(always)]
    pub(super) fn lookup_prefetched(&mut self, name: &T) -> Option<u32> {
        match self.guesses.pop() {
            Some(guess) if self.list.get(guess as usize) == Some(name) => Some(guess as u32),
            _ => self.lookup(name),
        }
    }

    /// Returns a clone of the interned copy of `name`, which shares that copy's allocation, or
    /// `None` if the name has not been interned.
    pub(super) fn get_shared(&self, name: &T) -> Option<T> {
        self.name(self.lookup(name)?).ok().cloned()
    }

    /// Adds a decoded name and returns its number. Fails if the name is already known.
    pub(super) fn introduce(&mut self, name: T) -> Result<u32, Error> {
        match self.lookup(&name) {
            Some(_) => Err(Error::NotCanonical),
            None => Ok(self.push(name)),
        }
    }

    /// Adds a name that is not known, and returns its number.
    pub(super) fn push(&mut self, name: T) -> u32 {
        let Self { list, by_name, .. } = self;
        let hash = |number: &u32| list.get(*number as usize).map_or(0, scattered_hash);
        let next = u32::try_from(list.len()).unwrap_or(u32::MAX);
        if by_name.len() == by_name.capacity() {
            // Rehashing in list order is sequential; the table's own rehash would miss the cache
            // for each name.
            *by_name = HashTable::with_capacity(grown_capacity(list.len()));
            for number in 0..next {
                by_name.insert_unique(hash(&number), number, hash);
            }
        }
        by_name.insert_unique(scattered_hash(&name), next, hash);
        list.push(name);
        next
    }

    /// Returns the name with this number, or [`Error::UnknownName`] if there is none.
    pub(super) fn name(&self, number: u32) -> Result<&T, Error> {
        self.list
            .get(number as usize)
            .ok_or(Error::UnknownName { number })
    }

    /// Forgets all names but the first `len`.
    pub(super) fn truncate(&mut self, len: usize) {
        for number in len..self.list.len() {
            let hash = self.list.get(number).map_or(0, scattered_hash);
            let is_match = |other: &u32| *other as usize == number;
            if let Ok(entry) = self.by_name.find_entry(hash, is_match) {
                entry.remove();
            }
        }
        self.list.truncate(len);
    }

    /// The number of names.
    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    /// All names, by number.
    pub(super) fn all(&self) -> &[T] {
        &self.list
    }
}

/// The new capacity of a table that is full at `count` names. A sparse table has fewer collisions,
/// and costs only a few KiB for the brokers of a cluster.
fn grown_capacity(count: usize) -> usize {
    (8 * count).min(2048).max(2 * count)
}
