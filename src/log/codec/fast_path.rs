//! A fast path for the most frequent record: an entry of changes without splits. It reads and
//! writes bytes directly.
//!
//! The fast path either gives the same result as the general path through the types of `stored`, or
//! returns `None`, and the caller falls back to that path. Only those types define the format, and
//! tests compare this module with them.

use super::dictionary::{Dictionary, Mark};
use super::interned::{EntryHeader, InternedChange, InternedRecord};
use crate::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use crate::log::{ENTRY_BYTES_MAX, StoredName};
use crate::state::{Body, CHANGES_MAX, Change, Entry, Record};

/// Reads an entry of changes without splits, and defines the names that it introduces. Appends its
/// changes to `changes`.
///
/// For any other record it returns `None` and leaves the dictionary unchanged. The caller must then
/// discard what was appended to `changes`.
#[inline(always)]
pub(super) fn read(
    dictionary: &mut Dictionary,
    bytes: &[u8],
    changes: &mut Vec<InternedChange>,
) -> Option<EntryHeader> {
    let mut bytes = Cursor::new(bytes)?;
    let known = dictionary.mark();
    let count = bytes.number()?;
    if count == 0 {
        let tracker = NameTracker { known, names: &[] };
        return Decoder { bytes, tracker }.entry(changes);
    }
    read_with_names(dictionary, bytes, count, changes)
}

/// Reads the rest of an entry that introduces `count` names.
#[inline(never)]
fn read_with_names(
    dictionary: &mut Dictionary,
    mut bytes: Cursor<'_>,
    count: u64,
    changes: &mut Vec<InternedChange>,
) -> Option<EntryHeader> {
    let known = dictionary.mark();
    // The list is empty between records; this only reuses its allocation.
    let mut names = dictionary.take_introduced();
    for _ in 0..count {
        names.push(bytes.name()?);
    }
    let tracker = NameTracker {
        known,
        names: &names,
    };
    let head = Decoder { bytes, tracker }.entry(changes)?;
    if dictionary.define_names(&names).is_err() {
        dictionary.roll_back(known);
        return None;
    }
    names.clear();
    dictionary.introduced = names;
    Some(head)
}

/// Appends an entry of changes without splits to a buffer, and introduces its new names. For any
/// other entry it returns `None` and changes nothing.
pub(super) fn write(dictionary: &mut Dictionary, entry: &Entry, bytes: &mut Vec<u8>) -> Option<()> {
    let Body::Changes(changes) = &entry.body else {
        return None;
    };
    let splits = |change: &Change| matches!(change.next, Some(Record::Splitting { .. }));
    if changes.len() > CHANGES_MAX || changes.iter().any(splits) {
        return None;
    }
    let start = bytes.len();
    let mut encoder = Encoder { dictionary, bytes };
    encoder.write_header(entry, changes.len() as u64);
    changes.iter().for_each(|change| encoder.change(change));
    if !encoder.dictionary.introduced.is_empty() {
        encoder.insert_names(start);
    }
    Some(())
}

/// The maximum size of a varint: a marker and eight bytes.
const NUMBER_BYTES_MAX: usize = 9;

/// The encoded tag of `Option::None`.
const NONE: u64 = 0;
const SOME: u64 = 1;

/// Encodes one entry of changes directly into bytes, without serde.
struct Encoder<'a> {
    dictionary: &'a mut Dictionary,
    bytes: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    /// Writes numbers and tags, each in as few bytes as possible.
    #[inline(always)]
    fn write_numbers<const N: usize>(&mut self, numbers: [u64; N]) {
        let start = self.bytes.len();
        let mut used = 0;
        self.bytes
            .extend_from_slice([[0; NUMBER_BYTES_MAX]; N].as_flattened());
        let reserved = self
            .bytes
            .get_mut(start..start + N * NUMBER_BYTES_MAX)
            .expect("the buffer was just extended");
        for number in numbers {
            let slot = reserved
                .get_mut(used..)
                .and_then(<[u8]>::first_chunk_mut::<NUMBER_BYTES_MAX>);
            let [first, value @ ..] = slot.expect("the buffer fits every number");
            let (marker, width) = match number {
                0..=250 => (number as u8, 0),
                251..=0xffff => (251, 2),
                0x1_0000..=0xffff_ffff => (252, 4),
                _ => (253, 8),
            };
            (*first, *value) = (marker, number.to_le_bytes());
            used += 1 + width;
        }
        self.bytes.truncate(start + used);
    }

    /// Replaces the empty list of names at `start`, which is one byte, with the introduced names.
    #[inline(never)]
    fn insert_names(&mut self, start: usize) {
        let mut names = self.dictionary.take_introduced();
        let end = self.bytes.len();
        self.write_numbers([names.len() as u64]);
        for name in names.drain(..) {
            match name {
                StoredName::Broker(text) => self.text(0, &text),
                StoredName::Namespace(text) => self.text(1, &text),
                StoredName::Bundle {
                    namespace,
                    lower,
                    upper,
                } => self.write_numbers([2, namespace, lower, upper].map(u64::from)),
            }
        }
        self.dictionary.introduced = names;
        self.bytes.extend_from_within(start + 1..end);
        self.bytes.drain(start..end);
    }

    fn text(&mut self, tag: u64, text: &str) {
        self.write_numbers([tag, text.len() as u64]);
        self.bytes.extend_from_slice(text.as_bytes());
    }

    #[inline(always)]
    fn broker(&mut self, name: &BrokerId) -> u64 {
        self.dictionary.broker_number(name).into()
    }

    #[inline(always)]
    fn holder(&mut self, holder: &Holder) -> (u64, u64) {
        (self.broker(&holder.broker), holder.session.get())
    }

    /// Writes the header of an entry with `count` changes. The three zeroes mean: no new names, the
    /// tag of an entry, the tag of a list of changes.
    fn write_header(&mut self, entry: &Entry, count: u64) {
        let (broker, session) = self.holder(&entry.author);
        match entry.epoch.map(Epoch::get) {
            None => self.write_numbers([0, 0, broker, session, entry.counter, NONE, 0, count]),
            Some(epoch) => {
                self.write_numbers([0, 0, broker, session, entry.counter, SOME, epoch, 0, count])
            }
        }
    }

    fn change(&mut self, change: &Change) {
        let bundle = self.dictionary.bundle_number(&change.bundle).into();
        let version = change.expected.get();
        match &change.next {
            None => self.write_numbers([bundle, version, NONE]),
            Some(Record::Free) => self.write_numbers([bundle, version, SOME, 0]),
            Some(Record::Assigning { destination }) => {
                let to = self.broker(destination);
                self.write_numbers([bundle, version, SOME, 1, to]);
            }
            Some(Record::Owned { owner }) => {
                let (broker, session) = self.holder(owner);
                self.write_numbers([bundle, version, SOME, 2, broker, session]);
            }
            Some(Record::Releasing {
                source,
                destination,
            }) => {
                let (broker, session) = self.holder(source);
                match destination.as_ref().map(|name| self.broker(name)) {
                    None => self.write_numbers([bundle, version, SOME, 3, broker, session, NONE]),
                    Some(to) => {
                        self.write_numbers([bundle, version, SOME, 3, broker, session, SOME, to])
                    }
                }
            }
            Some(Record::Splitting { .. }) => unreachable!("splits take the general path"),
            Some(Record::Deleted) => self.write_numbers([bundle, version, SOME, 5]),
        }
    }
}

/// The unread bytes of a record, or of a snapshot's block.
pub(crate) struct Cursor<'b>(&'b [u8]);

impl<'b> Cursor<'b> {
    pub(crate) fn new(bytes: &'b [u8]) -> Option<Self> {
        (bytes.len() <= ENTRY_BYTES_MAX).then_some(Self(bytes))
    }

    #[inline(always)]
    pub(crate) fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    #[inline(always)]
    pub(crate) fn expect_tag(&mut self, expected: u8) -> Option<()> {
        (self.byte()? == expected).then_some(())
    }

    #[inline(always)]
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    /// Reads a varint, and rejects one that is longer than necessary.
    #[inline(always)]
    pub(crate) fn number(&mut self) -> Option<u64> {
        match self.byte()? {
            byte @ 0..=250 => Some(u64::from(byte)),
            251 => Some(u64::from(u16::from_le_bytes(self.take()?))).filter(|value| *value > 250),
            252 => {
                Some(u64::from(u32::from_le_bytes(self.take()?))).filter(|value| *value > 0xffff)
            }
            253 => Some(u64::from_le_bytes(self.take()?)).filter(|value| *value > 0xffff_ffff),
            _ => None,
        }
    }

    #[inline(always)]
    pub(crate) fn number_u32(&mut self) -> Option<u32> {
        u32::try_from(self.number()?).ok()
    }

    #[inline(always)]
    fn text(&mut self) -> Option<String> {
        let length = usize::try_from(self.number()?).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).ok()
    }

    /// Reads the definition of a name that a record introduces.
    #[inline(always)]
    fn name(&mut self) -> Option<StoredName> {
        Some(match self.byte()? {
            0 => StoredName::Broker(self.text()?),
            1 => StoredName::Namespace(self.text()?),
            2 => StoredName::Bundle {
                namespace: self.number_u32()?,
                lower: self.number_u32()?,
                upper: self.number_u32()?,
            },
            _ => return None,
        })
    }
}

/// The names that an entry may use: those that were known before, and those that it introduces, in
/// the order of their first use.
struct NameTracker<'n> {
    /// How many names of each kind are known at this point.
    known: Mark,
    /// The names that the entry introduces and has not used yet.
    names: &'n [StoredName],
}

impl NameTracker<'_> {
    fn next(&mut self) -> Option<&StoredName> {
        let (name, rest) = self.names.split_first()?;
        self.names = rest;
        Some(name)
    }

    /// Checks that `number` refers to a known broker, or to the next name that the entry
    /// introduces. Returns `None` otherwise.
    #[inline(always)]
    fn use_broker(&mut self, number: u32) -> Option<()> {
        if is_below(number, self.known.brokers) {
            return Some(());
        }
        self.known.brokers += 1;
        let is_next = is_below(number, self.known.brokers);
        (is_next && matches!(self.next()?, StoredName::Broker(_))).then_some(())
    }

    /// Checks that `number` refers to a known bundle, or to the next one that the entry introduces,
    /// whose namespace must be defined too. Returns `None` otherwise.
    #[inline(always)]
    fn use_bundle(&mut self, number: u32) -> Option<()> {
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
        let has_new_namespace = self.known.namespaces > known;
        let is_defined = is_below(namespace, self.known.namespaces);
        (is_next && is_defined && is_new == has_new_namespace).then_some(())
    }
}

fn is_below(number: u32, count: usize) -> bool {
    (number as usize) < count
}

/// Decodes one entry of changes directly from bytes, without serde.
struct Decoder<'b> {
    bytes: Cursor<'b>,
    tracker: NameTracker<'b>,
}

impl Decoder<'_> {
    #[inline(always)]
    fn entry(mut self, changes: &mut Vec<InternedChange>) -> Option<EntryHeader> {
        self.bytes.expect_tag(0)?; // an entry
        let author = Holder {
            broker: self.broker()?,
            session: self.session()?,
        };
        let counter = self.bytes.number()?;
        let epoch = match self.bytes.byte()? {
            0 => None,
            1 => Some(Epoch::new(self.bytes.number()?)),
            _ => return None,
        };
        self.bytes.expect_tag(0)?; // of changes
        let count = usize::try_from(self.bytes.number()?).ok()?;
        if count > CHANGES_MAX {
            return None;
        }
        for _ in 0..count {
            changes.push(self.change()?);
        }
        let all_used = self.bytes.0.is_empty() && self.tracker.names.is_empty();
        all_used.then_some(EntryHeader {
            author,
            counter,
            epoch,
        })
    }

    #[inline(always)]
    fn broker(&mut self) -> Option<u32> {
        let number = self.bytes.number_u32()?;
        self.tracker.use_broker(number)?;
        Some(number)
    }

    #[inline(always)]
    fn session(&mut self) -> Option<SessionToken> {
        self.bytes.number().map(SessionToken::new)
    }

    #[inline(always)]
    fn change(&mut self) -> Option<InternedChange> {
        let bundle = self.bytes.number_u32()?;
        self.tracker.use_bundle(bundle)?;
        Some(InternedChange {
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
    fn record(&mut self) -> Option<InternedRecord> {
        Some(match self.bytes.byte()? {
            0 => InternedRecord::Free,
            1 => InternedRecord::Assigning(self.broker()?),
            2 => InternedRecord::Owned(self.broker()?, self.session()?),
            3 => {
                let source = self.broker()?;
                let session = self.session()?;
                let destination = match self.bytes.byte()? {
                    0 => None,
                    1 => Some(self.broker()?),
                    _ => return None,
                };
                InternedRecord::Releasing(source, session, destination)
            }
            5 => InternedRecord::Deleted,
            _ => return None,
        })
    }
}
