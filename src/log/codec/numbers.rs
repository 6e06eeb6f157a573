//! Names and their numbers, in both directions.

use super::error::Error;
use crate::ids::scattered_hash;
use hashbrown::{HashTable, hash_table};
use std::hash::Hash;

/// How many names are looked up ahead at a time.
pub(in crate::log) const PREFETCH_COUNT: usize = 32;

/// Names of one kind. The number of a name is its index in the list.
#[derive(Clone, Debug)]
pub(super) struct Numbers<T> {
    list: Vec<T>,
    /// The numbers, by the hash of the name.
    by_name: HashTable<u32>,
}

impl<T> Default for Numbers<T> {
    fn default() -> Self {
        Self {
            list: Vec::new(),
            by_name: HashTable::new(),
        }
    }
}

impl<T: Clone + Eq + Hash> Numbers<T> {
    /// The number of a name, and whether the name is new.
    #[inline(always)]
    pub(super) fn number(&mut self, name: &T) -> (u32, bool) {
        match self.known(name) {
            Some(number) => (number, false),
            None => (self.introduce(name.clone()).unwrap_or(u32::MAX), true),
        }
    }

    /// The number of a name that was introduced.
    #[inline(always)]
    pub(super) fn known(&self, name: &T) -> Option<u32> {
        let is_it = |number: &u32| self.list.get(*number as usize) == Some(name);
        self.by_name.find(scattered_hash(name), is_it).copied()
    }

    /// Reads what the look-ups of these names will read. No read of a pass depends on another one,
    /// so the processor waits for many of them at once.
    pub(super) fn prefetch<'a>(
        &'a self,
        names: impl Iterator<Item = &'a T>,
        read: impl Fn(&T) -> u32,
    ) {
        let mut found = [0; PREFETCH_COUNT];
        for (hash, name) in found.iter_mut().zip(names) {
            *hash = scattered_hash(name);
        }
        for hash in &mut found {
            *hash = self
                .by_name
                .find(*hash, |_| true)
                .map_or(0, |number| u64::from(*number));
        }
        let stored = found
            .iter()
            .filter_map(|number| self.list.get(*number as usize));
        std::hint::black_box(stored.fold(0, |all, name| all ^ read(name)));
    }

    /// The stored clone of a name, if the name was introduced here.
    pub(super) fn same(&self, name: &T) -> Option<T> {
        self.name(self.known(name)?).ok().cloned()
    }

    /// Adds a name and returns its number. The name must be new.
    pub(super) fn introduce(&mut self, name: T) -> Result<u32, Error> {
        let list = &self.list;
        let is_it = |number: &u32| list.get(*number as usize) == Some(&name);
        let hasher = |number: &u32| list.get(*number as usize).map_or(0, scattered_hash);
        let hash_table::Entry::Vacant(vacant) =
            self.by_name.entry(scattered_hash(&name), is_it, hasher)
        else {
            return Err(Error::NotCanonical);
        };
        let number = u32::try_from(list.len()).unwrap_or(u32::MAX);
        vacant.insert(number);
        self.list.push(name);
        Ok(number)
    }

    /// The name with a number that was read and not yet checked.
    pub(super) fn name(&self, number: u32) -> Result<&T, Error> {
        self.list
            .get(number as usize)
            .ok_or(Error::UnknownName { number })
    }

    /// Forgets all names but the first `len`.
    pub(super) fn truncate(&mut self, len: usize) {
        for number in len..self.list.len() {
            let hash = self.list.get(number).map_or(0, scattered_hash);
            let is_it = |other: &u32| *other as usize == number;
            if let Ok(entry) = self.by_name.find_entry(hash, is_it) {
                entry.remove();
            }
        }
        self.list.truncate(len);
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    /// All names, by number.
    pub(super) fn all(&self) -> &[T] {
        &self.list
    }
}
