//! The outcome of comparing rounds, and the totals of a file.

use std::collections::BTreeMap;
use std::fmt;

/// How our decision in a round compares with the recorded one.
#[derive(Clone, Debug, PartialEq)]
pub enum Agreement {
    /// Our decision equals the recorded one.
    Exact,
    /// A decision that Pulsar also makes when its hash maps are in another order, with the kind of
    /// difference.
    Alternative(&'static str),
    /// The round cannot be compared, for the given reason.
    NotComparable(&'static str),
    /// Our decision differs from the recorded one, as the text describes.
    Different(String),
}

/// The number of rounds of a file with each outcome.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    pub exact: usize,
    pub alternative: usize,
    pub not_comparable: usize,
    pub different: usize,
    /// The number of alternative and incomparable rounds, by reason.
    pub reasons: BTreeMap<(&'static str, &'static str), usize>,
    /// The scenario, round and description of each difference.
    pub differences: Vec<String>,
}

impl Summary {
    /// Counts the rounds of one scenario.
    pub fn add(&mut self, scenario: &str, agreements: Vec<Agreement>) {
        for (round, agreement) in agreements.into_iter().enumerate() {
            match agreement {
                Agreement::Exact => self.exact += 1,
                Agreement::Alternative(why) => {
                    self.alternative += 1;
                    *self.reasons.entry(("alternative", why)).or_default() += 1;
                }
                Agreement::NotComparable(why) => {
                    self.not_comparable += 1;
                    *self.reasons.entry(("not comparable", why)).or_default() += 1;
                }
                Agreement::Different(what) => {
                    self.different += 1;
                    let difference = format!("{scenario}, round {round}: {what}");
                    self.differences.push(difference);
                }
            }
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            exact,
            alternative,
            not_comparable,
            different,
            reasons: _,
            differences: _,
        } = self;
        write!(
            f,
            "exact {exact}, alternative {alternative}, not comparable {not_comparable}, \
             different {different}"
        )
    }
}
