//! Replays ownership events under one set of rules.

use super::coverage::{Coverage, cover};
use super::dropped::Dropped;
use super::event::{Event, Observed};
use super::native;
use super::row::AuditRow;
use super::rule_set::RuleSet;
use crate::ids::{BundleId, KeyRange, Namespace};
use crate::pulsar::rules::BrokerTerms;
use crate::state::State;
use std::collections::BTreeMap;

/// Who owns what after a replay of ownership events under one set of rules.
///
/// Its memory use depends on the number of current bundles, not on the number of events.
///
/// # Examples
///
/// ```
/// use deedbook::pulsar::ownership::{Audit, RuleSet, read};
///
/// let mut audit = Audit::new(RuleSet::PulsarSystemTopic);
/// let lines = [
///     r#"{"key": "acme/orders/0x00000000_0xffffffff",
///         "value": {"state": "Assigning", "dstBroker": "broker-1:8080", "versionId": 1}}"#,
///     r#"{"key": "acme/orders/0x00000000_0xffffffff",
///         "value": {"state": "Owned", "dstBroker": "broker-2:8080", "versionId": 2}}"#,
/// ];
/// let events = lines.map(|line| read(&mut serde_json::Deserializer::from_str(line)).unwrap().0);
/// assert!(audit.apply(1, &events[0]).is_ok());
/// // The bundle is assigned to another broker.
/// let dropped = audit.apply(2, &events[1]).unwrap_err();
/// assert_eq!(dropped.to_string(), "Assigning becomes Owned only if the destination stays");
/// ```
#[derive(Clone, Debug)]
pub struct Audit {
    rules: RuleSet,
    brokers: BrokerTerms,
    rows: BTreeMap<Namespace, BTreeMap<KeyRange, AuditRow>>,
    row_count: usize,
}

impl Audit {
    /// Creates an empty audit with these rules.
    #[must_use]
    pub fn new(rules: RuleSet) -> Self {
        Self {
            rules,
            brokers: BrokerTerms::Checked,
            rows: BTreeMap::new(),
            row_count: 0,
        }
    }

    /// Sets whether a transition must also name the right source and destination brokers. Default:
    /// checked. The native rules always check them.
    #[must_use]
    pub fn with_brokers(mut self, brokers: BrokerTerms) -> Self {
        self.brokers = brokers;
        self
    }

    /// Returns the rule set by which this audit accepts or drops events.
    #[must_use]
    pub fn rules(&self) -> RuleSet {
        self.rules
    }

    /// Applies an event. `number` is the caller's number for it, such as the line of a file.
    ///
    /// # Errors
    ///
    /// [`Dropped`], with the reason, if the event is not applied.
    pub fn apply(&mut self, number: u64, event: &Event) -> Result<(), Dropped> {
        let namespace = event.bundle.namespace();
        let range = event.bundle.range();
        let none = BTreeMap::new();
        let rows = self.rows.get(namespace).unwrap_or(&none);
        let kept = rows.get(&range);
        match self.rules.rules() {
            // The metadata store has only the current record of each bundle. A broker that starts
            // takes it as it is.
            Some(_) if self.rules == RuleSet::PulsarMetadataStore && kept.is_none() => {}
            Some(rules) => {
                let kept = kept.map(|kept| &kept.observed.record);
                let next = event.observed.as_ref().map(|next| &next.record);
                rules.judge(kept, next, self.brokers)?;
            }
            None => native::judge(kept, event, rows)?,
        }
        self.set(number, event);
        Ok(())
    }

    fn set(&mut self, number: u64, event: &Event) {
        let namespace = event.bundle.namespace();
        let range = event.bundle.range();
        let is_gone = |observed: &Observed| {
            self.rules == RuleSet::Native && observed.record.state == State::Init
        };
        let next = event.observed.as_ref().filter(|next| !is_gone(next));
        let rows = self.rows.entry(namespace.clone()).or_default();
        let before = match next {
            Some(observed) => rows.insert(
                range,
                AuditRow {
                    observed: observed.clone(),
                    number,
                },
            ),
            None => rows.remove(&range),
        };
        if rows.is_empty() {
            self.rows.remove(namespace);
        }
        self.row_count += usize::from(next.is_some());
        self.row_count -= usize::from(before.is_some());
    }

    /// Returns the number of bundles that have a row, in all namespaces.
    #[must_use]
    pub fn row_count(&self) -> usize {
        self.row_count
    }

    /// Returns a bundle's row, or `None` if it does not exist.
    #[must_use]
    pub fn get(&self, bundle: &BundleId) -> Option<&AuditRow> {
        self.rows.get(bundle.namespace())?.get(&bundle.range())
    }

    /// Returns all bundles with their rows, sorted by namespace and range.
    pub fn rows(&self) -> impl Iterator<Item = (BundleId, &AuditRow)> {
        self.rows.iter().flat_map(|(namespace, rows)| {
            let named = |range: &KeyRange| BundleId::new(namespace.clone(), *range);
            rows.iter().map(move |(range, row)| (named(range), row))
        })
    }

    /// Returns the namespaces that have bundles, sorted by name.
    pub fn namespaces(&self) -> impl Iterator<Item = &Namespace> {
        self.rows.keys()
    }

    /// Returns the number of bundles in a namespace.
    #[must_use]
    pub fn bundle_count(&self, namespace: &Namespace) -> usize {
        self.rows.get(namespace).map_or(0, BTreeMap::len)
    }

    /// Returns the rows of one namespace, sorted by range.
    pub(super) fn rows_of(
        &self,
        namespace: &Namespace,
    ) -> impl Iterator<Item = (KeyRange, &AuditRow)> {
        let rows = self.rows.get(namespace).into_iter().flatten();
        rows.map(|(range, row)| (*range, row))
    }

    /// Returns the gaps and overlaps among the bundles of a namespace.
    #[must_use]
    pub fn coverage(&self, namespace: &Namespace) -> Coverage {
        cover(self.rows_of(namespace))
    }

    /// Returns the bundles on which this audit and `other` differ: by state, by broker, or because
    /// one audit lacks them. Each item has the bundle, its row in this audit and its row in
    /// `other`. Versions are not compared.
    pub fn differences<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (BundleId, Option<&'a AuditRow>, Option<&'a AuditRow>)> {
        let ours = self
            .rows()
            .map(|(bundle, row)| (other.get(&bundle), bundle, row));
        let ours =
            ours.filter(|(there, _, row)| !there.is_some_and(|there| is_equivalent(row, there)));
        let ours = ours.map(|(there, bundle, row)| (bundle, Some(row), there));
        let theirs = other
            .rows()
            .filter(|(bundle, _)| self.get(bundle).is_none())
            .map(|(bundle, row)| (bundle, None, Some(row)));
        ours.chain(theirs)
    }
}

fn is_equivalent(one: &AuditRow, other: &AuditRow) -> bool {
    let one = &one.observed.record;
    let other = &other.observed.record;
    (one.state, one.holder(), one.successor()) == (other.state, other.holder(), other.successor())
}
