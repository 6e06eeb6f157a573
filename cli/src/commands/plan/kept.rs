//! Summarises why bundles stay in place, grouped by the rule that keeps them.

use super::merge_reasons::merged;
use super::notes::first_of;
use super::output::BrokerOutput;
use super::splits::Staying;
use super::verdict::by_score;
use crate::text::Grid;
use std::collections::BTreeMap;
use std::fmt::{self, Formatter};

/// The maximum number of brokers that are named for a rule.
const NAMES_MAX: usize = 3;

/// The bundles that one rule keeps in place.
#[derive(Debug, Default)]
struct Group {
    /// The names of the brokers on which the group's rule keeps bundles, with the highest score
    /// first.
    brokers: Vec<String>,
    bundles: usize,
    texts: Vec<String>,
}

/// Writes a table with a row for each rule that keeps bundles in place. The rules of the hottest
/// broker come first.
pub(super) fn stays(f: &mut Formatter<'_>, brokers: &[&BrokerOutput]) -> fmt::Result {
    let mut hottest: Vec<&BrokerOutput> = brokers.to_vec();
    // The sort is stable, so equally hot brokers stay ordered by name.
    hottest.sort_by(|one, other| by_score(other, one));
    let mut groups: Vec<Group> = Vec::new();
    let mut places: BTreeMap<(bool, &str), usize> = BTreeMap::new();
    let mut add = |key, broker: &BrokerOutput, bundles, text: String| {
        let place = *places.entry(key).or_insert(groups.len());
        if place == groups.len() {
            groups.push(Group::default());
        }
        if let Some(group) = groups.get_mut(place) {
            let name = broker.broker.to_string();
            if group.brokers.last() != Some(&name) {
                group.brokers.push(name);
            }
            group.bundles += bundles;
            group.texts.push(text);
        }
    };
    for broker in hottest.into_iter().filter(|row| row.bundles > 0) {
        for Staying { reason, .. } in &broker.kept {
            add((false, reason.rule()), broker, 1, reason.to_string());
        }
        // Prefer the reasons of a broker's bundles, which are more specific than its own.
        if let Some(rule) = broker.stopped.as_ref().filter(|_| broker.kept.is_empty()) {
            let text = rule.to_string();
            add((true, rule.rule()), broker, broker.bundles, text);
        }
    }
    Grid::new(&groups)
        .text("on", |group| first_of(&group.brokers, NAMES_MAX))
        .number("bundles", |group| group.bundles)
        .text("why", Group::why)
        .section(f, "What stays, and why")
}

impl Group {
    fn why(&self) -> String {
        merged(self.texts.iter().map(String::as_str)).unwrap_or_else(|| {
            let first = self.texts.first().map_or("", String::as_str);
            format!("{first} (for example)")
        })
    }
}
