//! Where the bundles of a namespace belong, by the labels of brokers.

use crate::planner::Profile;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Selects the brokers that have, for each of these labels, one of its values.
pub type Selector = BTreeMap<String, BTreeSet<String>>;

/// Where the bundles of a namespace belong. `require` counts most, then `spread`, then `prefer`.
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
    /// The only brokers that may have them. Default: all.
    pub require: Selector,
    /// The brokers that should have them, such as those in the zone of its clients. Default: all.
    pub prefer: Selector,
    /// A label whose values should have equally many of them. Brokers without the label count as
    /// one more value. Default: none.
    pub spread: Option<String>,
    /// By how many bundles two of these values may differ. Default: 1.
    pub skew_max: usize,
    /// Whether `spread` holds even if it overloads a broker. Default: `false`; it yields at
    /// [`limit_points`](super::Config::limit_points) while other brokers have room.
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

    /// Returns the value of a broker among those that the namespace is spread over; `None` if the
    /// broker may not have the namespace.
    pub(super) fn domain<'p>(&self, broker: Option<&'p Profile>) -> Option<&'p str> {
        let value = || broker?.labels.get(self.spread.as_ref()?);
        selects(&self.require, broker).then(|| value().map_or("", String::as_str))
    }
}

/// Whether a selector selects a broker.
pub(super) fn selects(selector: &Selector, broker: Option<&Profile>) -> bool {
    selector.iter().all(|(label, values)| {
        let value = broker.and_then(|profile| profile.labels.get(label));
        value.is_some_and(|value| values.contains(value))
    })
}
