//! Where the bundles of a namespace belong, by the labels of brokers.

use crate::planner::Profile;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A label selector, which maps label names to accepted values. A broker matches if it has an
/// accepted value for every listed label.
pub type Selector = BTreeMap<String, BTreeSet<String>>;

/// The placement rules of a namespace, in terms of broker labels. `require` takes precedence over
/// `spread`, and `spread` over `prefer`.
///
/// # Examples
///
/// ```
/// use deedbook::planner::payback::{Config, Places};
///
/// let mut config = Config::default();
/// let places = Places::default().require("disk", ["ssd"]).spread("zone");
/// config.places.insert("acme/orders".parse()?, places);
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
#[must_use]
#[doc(alias = "PlacementRules")]
pub struct Places {
    /// The labels that a broker must have to get the namespace's bundles. Default: empty, which
    /// allows every broker.
    pub require: Selector,
    /// The labels of the brokers that should get the namespace's bundles, such as the zone of its
    /// clients. Default: empty, so no broker is preferred to another.
    pub prefer: Selector,
    /// A label, such as `zone`, whose values should each have equally many of the namespace's
    /// bundles. Brokers without the label count as one more value. Default: none.
    pub spread: Option<String>,
    /// The largest allowed difference between the bundle counts of two values of the `spread`
    /// label. Default: 1.
    pub skew_max: usize,
    /// Whether `spread` holds even if it overloads a broker. Default: `false`, which relaxes the
    /// rule when a broker reaches [`limit_points`](super::Config::limit_points) while other brokers
    /// have room.
    pub strict_spread: bool,
}

impl Default for Places {
    fn default() -> Self {
        Self {
            require: Selector::new(),
            prefer: Selector::new(),
            spread: None,
            skew_max: 1,
            strict_spread: false,
        }
    }
}

impl Places {
    /// Keeps the namespace on brokers whose label has one of these values.
    pub fn require<'v>(mut self, label: &str, values: impl IntoIterator<Item = &'v str>) -> Self {
        self.require
            .insert(label.into(), values.into_iter().map(Into::into).collect());
        self
    }

    /// Prefers brokers whose label has one of these values.
    pub fn prefer<'v>(mut self, label: &str, values: impl IntoIterator<Item = &'v str>) -> Self {
        self.prefer
            .insert(label.into(), values.into_iter().map(Into::into).collect());
        self
    }

    /// Spreads the namespace over the values of a label.
    pub fn spread(mut self, label: &str) -> Self {
        self.spread = Some(label.into());
        self
    }

    /// Returns a broker's *domain*: its value of the `spread` label, or an empty string if it has
    /// none. Returns `None` if the broker lacks the labels that the namespace requires.
    pub(super) fn domain<'p>(&self, broker: Option<&'p Profile>) -> Option<&'p str> {
        let value = || broker?.labels.get(self.spread.as_ref()?);
        selects(&self.require, broker).then(|| value().map_or("", String::as_str))
    }
}

/// Whether a broker's labels match a selector.
pub(super) fn selects(selector: &Selector, broker: Option<&Profile>) -> bool {
    selector.iter().all(|(label, values)| {
        let value = broker.and_then(|profile| profile.labels.get(label));
        value.is_some_and(|value| values.contains(value))
    })
}
