//! Turns fuzzer input into choices. Each consumes a few bytes; after the end they read zeroes.
#![allow(dead_code, reason = "not every target makes every kind of decision")]

/// The part of a fuzzer's input that has not been consumed.
pub(crate) struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Consumes all remaining bytes.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// The next `count` bytes, or all that are left.
    pub(crate) fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }

    pub(crate) fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    pub(crate) fn pair(&mut self) -> u16 {
        u16::from_le_bytes([self.byte(), self.byte()])
    }

    /// Chooses an index below `count`, which must be between 1 and 256.
    pub(crate) fn below(&mut self, count: usize) -> usize {
        usize::from(self.byte()) % count
    }

    /// A number below `count`, which is at least 1 and at most 256.
    pub(crate) fn number_below(&mut self, count: u64) -> u64 {
        u64::from(self.byte()) % count
    }

    /// Chooses one of the first 256 items of `list`.
    pub(crate) fn pick<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.below(list.len().min(256))]
    }

    /// A chunk with a two-byte length prefix, truncated at the end of the input.
    pub(crate) fn chunk(&mut self) -> &'a [u8] {
        let length = usize::from(self.pair());
        self.take(length)
    }

    pub(crate) fn number(&mut self) -> u64 {
        let mut number = [0; 8];
        let taken = self.take(number.len());
        number[..taken.len()].copy_from_slice(taken);
        u64::from_le_bytes(number)
    }
}
