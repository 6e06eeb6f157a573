//! What a member announces about itself: where it listens, and what it serves.
//!
//! Registries store it as opaque text. Stored; keep stable:
//!
//! | line | meaning |
//! | --- | --- |
//! | `version 1` | comes first. A member that announces nothing has an empty text |
//! | `guest` | it is not a broker |
//! | `address ADDRESS` | where it listens |
//! | `witness NAME BOOT_ID DEVICE INODE` | the file that its process locks until it exits |
//! | `namespaces A B ...` | it serves only these, which may be none |
//! | `job NAME COUNT` | it runs the partitions below `COUNT` of this job |
//! | `spreads` | it spreads its jobs over their workers, so the leader need not |
//!
//! Readers skip lines that they do not know.

use crate::ids::Namespace;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const HEADER: &str = "version 1";

/// What a session announces about itself when it registers, such as its address and what it serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    pub(crate) is_guest: bool,
    /// The address at which the member listens, if it announced one. It contains no whitespace.
    pub(crate) address: Option<String>,
    /// The ID of the file that the member's process locks until it exits, as
    /// `NAME BOOT_ID DEVICE INODE`.
    pub(crate) witness: Option<String>,
    /// The namespaces that the member serves. `None` means all namespaces, except those of jobs.
    pub(crate) namespaces: Option<BTreeSet<Namespace>>,
    /// The jobs that the member runs, each with its number of partitions.
    pub(crate) jobs: BTreeMap<String, u32>,
    /// Whether the member itself spreads its jobs over their workers. Workers of release 0.3.0
    /// leave this to the leader.
    pub(crate) spreads_jobs: bool,
}

impl Metadata {
    /// The maximum size of the metadata text that a registry has to store, in bytes.
    pub(crate) const BYTES_MAX: usize = 64 << 10;

    /// Parses the text that a registry has stored. Unknown lines are skipped, and a text of another
    /// version counts as empty.
    pub(crate) fn parse(text: &str) -> Self {
        let mut metadata = Self::default();
        let mut lines = text.lines();
        if lines.next() != Some(HEADER) {
            return metadata;
        }
        for line in lines {
            match line.split(' ').collect::<Vec<_>>().as_slice() {
                ["guest"] => metadata.is_guest = true,
                ["spreads"] => metadata.spreads_jobs = true,
                ["address", address] => metadata.address = Some((*address).to_owned()),
                ["witness", id @ ..] => metadata.witness = Some(id.join(" ")),
                ["namespaces", names @ ..] => {
                    let names = names.iter().filter_map(|name| name.parse().ok());
                    metadata.namespaces = Some(names.collect());
                }
                ["job", name, count] => {
                    let count = count.parse().unwrap_or(0);
                    metadata.jobs.insert((*name).to_owned(), count);
                }
                _ => {}
            }
        }
        metadata
    }

    pub(crate) fn serves(&self, namespace: &Namespace) -> bool {
        let is_listed = |names: &BTreeSet<_>| names.contains(namespace);
        match namespace.job() {
            _ if self.is_guest => false,
            Some((job, index)) => self.jobs.get(job).is_some_and(|count| index < *count),
            None => self.namespaces.as_ref().is_none_or(is_listed),
        }
    }
}

impl fmt::Display for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::default() {
            return Ok(());
        }
        f.write_str(HEADER)?;
        if self.is_guest {
            f.write_str("\nguest")?;
        }
        if let Some(address) = &self.address {
            write!(f, "\naddress {address}")?;
        }
        if let Some(id) = &self.witness {
            write!(f, "\nwitness {id}")?;
        }
        if let Some(names) = &self.namespaces {
            f.write_str("\nnamespaces")?;
            names.iter().try_for_each(|name| write!(f, " {name}"))?;
        }
        if self.spreads_jobs {
            f.write_str("\nspreads")?;
        }
        let mut jobs = self.jobs.iter();
        jobs.try_for_each(|(name, count)| write!(f, "\njob {name} {count}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = "version 1\naddress 10.0.0.7:80\nnamespaces a/b a/c\njob shop/outbox 2";

    fn served(text: &str) -> [bool; 4] {
        let names = [
            "a/b",
            "a/d",
            "shop/outbox~job-1~fixed",
            "shop/outbox~job-2~fixed",
        ];
        names.map(|name| Metadata::parse(text).serves(&name.parse().unwrap()))
    }

    #[test]
    fn version_1_matches_documented_format() {
        for text in [GOLDEN, "", "version 1\nguest", "version 1\nnamespaces"] {
            assert_eq!(Metadata::parse(text).to_string(), text);
        }
        let worker = "version 1\nspreads\njob shop/outbox 2";
        assert_eq!(Metadata::parse(worker).to_string(), worker);
        assert_eq!(served(GOLDEN), [true, false, true, false]);
        assert_eq!(served(""), [true, true, false, false]);
        assert_eq!(served("version 1\nnamespaces"), [false; 4]);
        assert_eq!(served("version 1\nguest"), [false; 4]);
    }

    #[test]
    fn unknown_lines_and_versions_are_skipped() {
        let extended = Metadata::parse(&format!("{GOLDEN}\nzone a"));
        assert_eq!(extended, Metadata::parse(GOLDEN));
        assert_eq!(Metadata::parse("version 2\nguest"), Metadata::default());
    }
}
