//! Parses bytes with the structures of src/log/file/FORMAT.md, and describes them in one line.

use super::page::{Structures, Type};
use std::collections::BTreeSet;

/// Reads one value after another.
pub(crate) struct Parser<'a> {
    structures: &'a Structures,
    rest: &'a [u8],
    /// The forms of structures that occurred.
    pub(crate) seen_forms: BTreeSet<(String, Option<u64>)>,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(structures: &'a Structures, bytes: &'a [u8]) -> Self {
        Self {
            structures,
            rest: bytes,
            seen_forms: BTreeSet::new(),
        }
    }

    /// Reads a structure that takes all bytes.
    pub(crate) fn parse_all(&mut self, structure: &str) -> String {
        let description = self.structure(structure);
        assert_eq!(self.rest, [0_u8; 0], "nothing follows {description}");
        description
    }

    fn value(&mut self, kind: &Type) -> String {
        match kind {
            Type::Number => self.number().to_string(),
            Type::Text => {
                let bytes = usize::try_from(self.number()).unwrap();
                String::from_utf8(self.take(bytes).to_vec()).unwrap()
            }
            Type::List(inner) => {
                let count = self.number();
                let items: Vec<_> = (0..count).map(|_| self.value(inner)).collect();
                format!("[{}]", items.join(", "))
            }
            Type::Optional(inner) => match self.take(1) {
                [0] => "none".to_owned(),
                [1] => self.value(inner),
                other => panic!("{other:?} says neither yes nor no"),
            },
            Type::Structure(name) => self.structure(name),
        }
    }

    fn structure(&mut self, name: &str) -> String {
        let forms = &self.structures[name];
        let tag = forms[0].tag.map(|_| self.number());
        let form = forms.iter().find(|form| form.tag == tag);
        let form = form.unwrap_or_else(|| panic!("the page has no {name} {tag:?}"));
        self.seen_forms.insert((name.to_owned(), tag));
        let fields = form.fields.iter().map(|(label, kind)| {
            let value = self.value(kind);
            format!("{label} {value}").trim().to_owned()
        });
        let fields = fields.collect::<Vec<_>>().join(", ");
        match tag {
            Some(tag) => format!("{tag}({fields})"),
            None => format!("({fields})"),
        }
    }

    /// Reads a number in its shortest encoding, which is the only valid one.
    fn number(&mut self) -> u64 {
        let (bytes, least) = match self.take(1)[0] {
            0xfb => (2, 251),
            0xfc => (4, 1 << 16),
            0xfd => (8, 1 << 32),
            small @ ..=250 => return small.into(),
            other => panic!("{other:x} begins no number"),
        };
        let number = little_endian(self.take(bytes));
        assert!(number >= least, "{number} has a shorter spelling");
        number
    }

    fn take(&mut self, bytes: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }
}

/// Reads a number with a fixed width.
pub(crate) fn little_endian(bytes: &[u8]) -> u64 {
    let digits = bytes.iter().rev();
    digits.fold(0, |number, &byte| number << 8 | u64::from(byte))
}

/// Computes CRC-32 (IEEE) bit by bit.
pub(crate) fn crc(parts: &[&[u8]]) -> u32 {
    let mut crc = u32::MAX;
    for byte in parts.concat() {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ (0xedb8_8320 * (crc & 1));
        }
    }
    !crc
}
