//! A fast path for the most frequent record: an entry of changes without splits. It reads and
//! writes bytes directly.
//!
//! It gives the same result as the way over the types of `stored`, or none; then the caller takes
//! that way. Only those types define the format, and tests compare this module with them.

use super::dictionary::{Dictionary, Mark};
use super::numbered::{Head, NumberedChange};
use crate::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use crate::log::{ENTRY_BYTES_MAX, StoredName};
use crate::state::{Body, CHANGES_MAX, Change, Entry, Record};

/// Reads an entry of changes without splits, and learns the names that it introduces. Adds its
/// changes to `changes`.
///
/// Returns none for any other record and learns nothing from it. What was added to `changes` means
/// nothing then.
pub(super) fn read(
    dictionary: &mut Dictionary,
    bytes: &[u8],
    changes: &mut Vec<NumberedChange>,
) -> Option<Head> {
    let mut bytes = Bytes::new(bytes)?;
    let names = bytes.names()?;
    let known = dictionary.mark();
    let uses = Uses {
        known,
        names: &names,
    };
    let head = Reading { bytes, uses }.entry(changes)?;
    if !names.is_empty() && dictionary.take_in(&names).is_err() {
        dictionary.roll_back(known);
        return None;
    }
    Some(head)
}

/// Writes an entry of changes without splits into an empty buffer, and introduces its new names.
/// Returns none for any other entry, and does nothing.
pub(super) fn write(dictionary: &mut Dictionary, entry: &Entry, bytes: &mut Vec<u8>) -> Option<()> {
    let Body::Changes(changes) = &entry.body else {
        return None;
    };
    let splits = |change: &Change| matches!(change.next, Some(Record::Splitting { .. }));
    if changes.len() > CHANGES_MAX || changes.iter().any(splits) {
        return None;
    }
    let mut writing = Writing { dictionary, bytes };
    writing.bytes.extend_from_slice(&[0, 0]); // no new names; an entry
    writing.holder(&entry.author);
    writing.number(entry.counter);
    writing.byte(u8::from(entry.epoch.is_some()));
    if let Some(epoch) = entry.epoch {
        writing.number(epoch.get());
    }
    writing.byte(0); // of changes
    writing.number(changes.len() as u64);
    changes.iter().for_each(|change| writing.change(change));
    if !writing.dictionary.introduced.is_empty() {
        writing.names();
    }
    Some(())
}

/// A record that is being written.
struct Writing<'a> {
    dictionary: &'a mut Dictionary,
    bytes: &'a mut Vec<u8>,
}

impl Writing<'_> {
    fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    /// Writes a number in as few bytes as possible.
    #[inline(always)]
    fn number(&mut self, number: u64) {
        match number {
            0..=250 => self.byte(number as u8),
            251..=0xffff => {
                self.byte(251);
                self.bytes.extend_from_slice(&(number as u16).to_le_bytes());
            }
            0x1_0000..=0xffff_ffff => {
                self.byte(252);
                self.bytes.extend_from_slice(&(number as u32).to_le_bytes());
            }
            _ => {
                self.byte(253);
                self.bytes.extend_from_slice(&number.to_le_bytes());
            }
        }
    }

    /// Puts the introduced names in place of the first byte, which says that there are none.
    fn names(&mut self) {
        let (mut names, end) = (self.dictionary.take_introduced(), self.bytes.len());
        self.number(names.len() as u64);
        for name in names.drain(..) {
            match name {
                StoredName::Broker(text) => self.text(0, &text),
                StoredName::Namespace(text) => self.text(1, &text),
                StoredName::Bundle {
                    namespace,
                    lower,
                    upper,
                } => {
                    self.byte(2);
                    for number in [namespace, lower, upper] {
                        self.number(number.into());
                    }
                }
            }
        }
        self.dictionary.introduced = names;
        self.bytes.extend_from_within(1..end);
        self.bytes.drain(..end);
    }

    fn text(&mut self, tag: u8, text: &str) {
        self.byte(tag);
        self.number(text.len() as u64);
        self.bytes.extend_from_slice(text.as_bytes());
    }

    #[inline(always)]
    fn broker(&mut self, name: &BrokerId) {
        let number = self.dictionary.broker_number(name);
        self.number(number.into());
    }

    fn holder(&mut self, holder: &Holder) {
        self.broker(&holder.broker);
        self.number(holder.session.get());
    }

    fn change(&mut self, change: &Change) {
        let number = self.dictionary.bundle_number(&change.bundle);
        self.number(number.into());
        self.number(change.expected.get());
        self.byte(u8::from(change.next.is_some()));
        change.next.iter().for_each(|next| self.record(next));
    }

    fn record(&mut self, record: &Record) {
        match record {
            Record::Free => self.byte(0),
            Record::Assigning { destination } => {
                self.byte(1);
                self.broker(destination);
            }
            Record::Owned { owner } => {
                self.byte(2);
                self.holder(owner);
            }
            Record::Releasing {
                source,
                destination,
            } => {
                self.byte(3);
                self.holder(source);
                self.byte(u8::from(destination.is_some()));
                destination.iter().for_each(|name| self.broker(name));
            }
            Record::Splitting { .. } => unreachable!("splits take the other way"),
            Record::Deleted => self.byte(5),
        }
    }
}

/// The bytes that are left to read.
struct Bytes<'b>(&'b [u8]);

impl<'b> Bytes<'b> {
    fn new(bytes: &'b [u8]) -> Option<Self> {
        (bytes.len() <= ENTRY_BYTES_MAX).then_some(Self(bytes))
    }

    #[inline(always)]
    fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    #[inline(always)]
    fn tag(&mut self, wanted: u8) -> Option<()> {
        (self.byte()? == wanted).then_some(())
    }

    #[inline(always)]
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    /// Reads a number that takes as few bytes as possible.
    #[inline(always)]
    fn number(&mut self) -> Option<u64> {
        match self.byte()? {
            byte @ 0..=250 => Some(u64::from(byte)),
            251 => Some(u64::from(u16::from_le_bytes(self.take()?))).filter(|it| *it > 250),
            252 => Some(u64::from(u32::from_le_bytes(self.take()?))).filter(|it| *it > 0xffff),
            253 => Some(u64::from_le_bytes(self.take()?)).filter(|it| *it > 0xffff_ffff),
            _ => None,
        }
    }

    #[inline(always)]
    fn small_number(&mut self) -> Option<u32> {
        u32::try_from(self.number()?).ok()
    }

    fn text(&mut self) -> Option<String> {
        let length = usize::try_from(self.number()?).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).ok()
    }

    /// The names that a record introduces.
    #[inline(always)]
    fn names(&mut self) -> Option<Vec<StoredName>> {
        let count = self.number()?;
        if count == 0 {
            return Some(Vec::new());
        }
        let names = (0..count).map(|_| {
            Some(match self.byte()? {
                0 => StoredName::Broker(self.text()?),
                1 => StoredName::Namespace(self.text()?),
                2 => StoredName::Bundle {
                    namespace: self.small_number()?,
                    lower: self.small_number()?,
                    upper: self.small_number()?,
                },
                _ => return None,
            })
        });
        names.collect()
    }
}

/// The names that an entry may use: those that were known before, and those that it introduces, in
/// the order of their first use.
struct Uses<'n> {
    /// How many names of each kind are known at this point.
    known: Mark,
    /// The introduced names that were not used yet.
    names: &'n [StoredName],
}

impl Uses<'_> {
    fn next(&mut self) -> Option<&StoredName> {
        let (name, rest) = self.names.split_first()?;
        self.names = rest;
        Some(name)
    }

    /// Checks the use of a broker's number.
    #[inline(always)]
    fn broker(&mut self, number: u32) -> Option<()> {
        if is_below(number, self.known.brokers) {
            return Some(());
        }
        self.known.brokers += 1;
        let is_next = is_below(number, self.known.brokers);
        (is_next && matches!(self.next()?, StoredName::Broker(_))).then_some(())
    }

    /// Checks the use of a bundle's number, and with it that of its namespace.
    #[inline(always)]
    fn bundle(&mut self, number: u32) -> Option<()> {
        if is_below(number, self.known.bundles) {
            return Some(());
        }
        self.known.bundles += 1;
        let is_next = is_below(number, self.known.bundles);
        let known = self.known.namespaces;
        if let Some(StoredName::Namespace(_)) = self.names.first() {
            self.next()?;
            self.known.namespaces += 1;
        }
        let StoredName::Bundle { namespace, .. } = *self.next()? else {
            return None;
        };
        // A namespace is introduced with the first of its bundles.
        let is_new = !is_below(namespace, known);
        let came_along = self.known.namespaces > known;
        let is_there = is_below(namespace, self.known.namespaces);
        (is_next && is_there && is_new == came_along).then_some(())
    }
}

fn is_below(number: u32, count: usize) -> bool {
    (number as usize) < count
}

/// An entry that is being read.
struct Reading<'b> {
    bytes: Bytes<'b>,
    uses: Uses<'b>,
}

impl Reading<'_> {
    fn entry(mut self, changes: &mut Vec<NumberedChange>) -> Option<Head> {
        self.bytes.tag(0)?; // an entry
        let author = self.holder()?;
        let counter = self.bytes.number()?;
        let epoch = match self.bytes.byte()? {
            0 => None,
            1 => Some(Epoch::new(self.bytes.number()?)),
            _ => return None,
        };
        self.bytes.tag(0)?; // of changes
        let count = usize::try_from(self.bytes.number()?).ok()?;
        if count > CHANGES_MAX {
            return None;
        }
        for _ in 0..count {
            changes.push(self.change()?);
        }
        let all_used = self.bytes.0.is_empty() && self.uses.names.is_empty();
        all_used.then_some(Head {
            author,
            counter,
            epoch,
        })
    }

    #[inline(always)]
    fn broker(&mut self) -> Option<u32> {
        let number = self.bytes.small_number()?;
        self.uses.broker(number)?;
        Some(number)
    }

    #[inline(always)]
    fn holder(&mut self) -> Option<Holder<u32>> {
        Some(Holder {
            broker: self.broker()?,
            session: SessionToken::new(self.bytes.number()?),
        })
    }

    #[inline(always)]
    fn change(&mut self) -> Option<NumberedChange> {
        let bundle = self.bytes.small_number()?;
        self.uses.bundle(bundle)?;
        Some(Change {
            bundle,
            expected: Position::new(self.bytes.number()?),
            next: match self.bytes.byte()? {
                0 => None,
                1 => Some(self.record()?),
                _ => return None,
            },
        })
    }

    #[inline(always)]
    fn record(&mut self) -> Option<Record<u32>> {
        Some(match self.bytes.byte()? {
            0 => Record::Free,
            1 => Record::Assigning {
                destination: self.broker()?,
            },
            2 => Record::Owned {
                owner: self.holder()?,
            },
            3 => Record::Releasing {
                source: self.holder()?,
                destination: match self.bytes.byte()? {
                    0 => None,
                    1 => Some(self.broker()?),
                    _ => return None,
                },
            },
            5 => Record::Deleted,
            _ => return None,
        })
    }
}
