//! Recognises conventional headings, which decide a column's role if the cells of several columns
//! fit it.

/// Words that mark a rate.
pub(super) const RATE_WORDS: &[&str] = &[
    "load", "rate", "irate", "per", "qps", "rps", "tps", "percent",
];

/// The role of a column in a load table: it holds times, shard names or loads.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Time,
    Shard,
    Load,
}

/// How well a heading names a role, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    None,
    /// A word after the first one names the role, as in `request_count`.
    LaterWord,
    /// The first of several words names the role, as in `cpu_usage`, but also in `rate_limit`.
    FirstWord,
    /// The heading's only word is a synonym of the role, as in `CPU %`.
    Synonym,
    /// The heading is the name of the role: `time`, `shard` or `load`.
    Exact,
}

impl Role {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Time => "time",
            Self::Shard => "shard",
            Self::Load => "load",
        }
    }

    /// Returns the other words by which headings name this role. Tables with several possible
    /// columns rely on these words, so none can be removed.
    const fn synonyms(self) -> &'static [&'static str] {
        match self {
            Self::Time => &["timestamp", "ts", "date", "datetime", "seconds", "minute"],
            Self::Shard => &["bundle", "partition", "topic", "key", "tenant"],
            Self::Load => &["value", "rate", "cpu", "requests", "messages", "count"],
        }
    }

    pub(super) fn matches(self, heading: &str) -> Match {
        let is_known =
            |word: &String| word == self.name() || self.synonyms().contains(&word.as_str());
        match words(heading).as_slice() {
            [word] if word == self.name() => Match::Exact,
            [word] if is_known(word) => Match::Synonym,
            [word, ..] if is_known(word) => Match::FirstWord,
            words if words.iter().any(is_known) => Match::LaterWord,
            _ => Match::None,
        }
    }
}

pub(super) fn has_word(heading: &str, any_of: &[&str]) -> bool {
    words(heading)
        .iter()
        .any(|word| any_of.contains(&word.as_str()))
}

/// The words of a heading, in lower case.
pub(super) fn words(heading: &str) -> Vec<String> {
    let words = heading.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}
