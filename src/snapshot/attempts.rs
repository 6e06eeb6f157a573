//! The stored form of a table's [`Attempts`]. All types are part of version 1 of the
//! [extension](super::extension); keep them stable.

use super::format::NUMBER_BYTES_MAX;
use crate::ids::{BrokerId, BundleId, KeyRange, Position};
use crate::log::codec::{self, Dictionary};
use crate::state::{
    AttemptState, Attempts, BundleAttempts, FailureKind, Recovery, Scope, StopOrder, Streak,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// One item of a table's retry state, which a snapshot stores as a sorted list.
#[derive(Clone, Debug)]
pub(super) enum Item {
    Bundle(BundleId, BundleAttempts),
    Slow(BrokerId),
    Streak(BrokerId, Scope, Streak),
    Recovery(Recovery),
    CrashLoop(BrokerId, Duration),
    StopOrder(BundleId, StopOrder),
}

/// The key by which the items of the retry state are sorted in a snapshot.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Bundle(BundleId),
    Slow(BrokerId),
    Streak(BrokerId, Scope),
    Recovery,
    CrashLoop(BrokerId),
    StopOrder(BundleId),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StoredItem {
    Bundle(StoredBundle),
    Slow {
        broker: u32,
    },
    Streak(StoredStreak),
    Recovery {
        position: u64,
        crashes: u32,
        successes: u32,
    },
    CrashLoop {
        broker: u32,
        seconds: u64,
    },
    StopOrder(StoredOrder),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredOrder {
    namespace: u32,
    lower: u32,
    upper: u32,
    /// The kind of pending command, as an index into [`ORDERS`].
    order: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredBundle {
    namespace: u32,
    lower: u32,
    upper: u32,
    failures: u32,
    crashes: u32,
    refusals: u32,
    began: u64,
    tried: Vec<u32>,
    /// The state of the current attempt, as an index into [`STATES`].
    current: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredStreak {
    broker: u32,
    namespace: Option<u32>,
    /// The kind of failure, as an index into [`KINDS`].
    kind: u32,
    failures: u32,
    closings: u32,
    last: u64,
}

const STATES: &[Option<AttemptState>] = &[
    None,
    Some(AttemptState::Opening),
    Some(AttemptState::Unproven),
    Some(AttemptState::Failed),
    Some(AttemptState::Excused),
];

const KINDS: &[FailureKind] = &[
    FailureKind::PrepareFailed,
    FailureKind::PrepareHung,
    FailureKind::AcquireFailed,
    FailureKind::AcquireHung,
    FailureKind::Crashed,
];

const ORDERS: &[StopOrder] = &[StopOrder::Unload, StopOrder::Suspend];

/// Flattens a table's retry state into a list of items, in the order in which a snapshot stores
/// them.
pub(super) fn to_items(attempts: &Attempts) -> Vec<Item> {
    let mut items = Vec::new();
    for (bundle, record) in &attempts.bundles {
        items.push(Item::Bundle(bundle.clone(), record.clone()));
    }
    for (broker, record) in &attempts.brokers {
        if let Some(longest) = record.crash_loop {
            items.push(Item::CrashLoop(broker.clone(), longest));
        }
        if record.is_slow {
            items.push(Item::Slow(broker.clone()));
        }
        for (scope, streak) in &record.streaks {
            items.push(Item::Streak(broker.clone(), scope.clone(), *streak));
        }
    }
    for (bundle, order) in &attempts.stop_orders {
        items.push(Item::StopOrder(bundle.clone(), *order));
    }
    items.extend(attempts.recovery.map(Item::Recovery));
    items.sort_by_cached_key(Item::key);
    items
}

pub(super) fn from_items(items: BTreeMap<Key, Item>) -> Attempts {
    let mut attempts = Attempts::default();
    for item in items.into_values() {
        match item {
            Item::Bundle(bundle, record) => _ = attempts.bundles.insert(bundle, record),
            Item::Slow(broker) => attempts.brokers.entry(broker).or_default().is_slow = true,
            Item::Streak(broker, scope, streak) => {
                let record = attempts.brokers.entry(broker).or_default();
                record.streaks.insert(scope, streak);
            }
            Item::CrashLoop(broker, longest) => {
                attempts.brokers.entry(broker).or_default().crash_loop = Some(longest)
            }
            Item::Recovery(recovery) => attempts.recovery = Some(recovery),
            Item::StopOrder(bundle, order) => _ = attempts.stop_orders.insert(bundle, order),
        }
    }
    attempts
}

impl Item {
    pub(super) fn key(&self) -> Key {
        match self {
            Self::Bundle(bundle, _) => Key::Bundle(bundle.clone()),
            Self::Slow(broker) => Key::Slow(broker.clone()),
            Self::Streak(broker, scope, _) => Key::Streak(broker.clone(), scope.clone()),
            Self::CrashLoop(broker, _) => Key::CrashLoop(broker.clone()),
            Self::Recovery(_) => Key::Recovery,
            Self::StopOrder(bundle, _) => Key::StopOrder(bundle.clone()),
        }
    }
}

impl StoredItem {
    /// Returns an upper bound for the item's encoded size in bytes, without the names that it
    /// introduces.
    pub(super) fn bytes_max(&self) -> usize {
        let tried = match self {
            Self::Bundle(bundle) => bundle.tried.len(),
            _ => 0,
        };
        (10 + tried) * NUMBER_BYTES_MAX
    }

    pub(super) fn store(names: &mut Dictionary, item: Item) -> Self {
        match item {
            Item::Bundle(bundle, record) => Self::Bundle(StoredBundle {
                namespace: names.namespace_number(bundle.namespace()),
                lower: bundle.range().lower(),
                upper: bundle.range().upper(),
                failures: record.failures,
                crashes: record.crashes,
                refusals: record.refusals,
                began: record.began.get(),
                tried: record
                    .tried
                    .iter()
                    .map(|broker| names.broker_number(broker))
                    .collect(),
                current: to_tag(STATES, &record.current),
            }),
            Item::Slow(broker) => Self::Slow {
                broker: names.broker_number(&broker),
            },
            Item::Streak(broker, scope, streak) => Self::Streak(StoredStreak {
                broker: names.broker_number(&broker),
                namespace: match scope {
                    Scope::All => None,
                    Scope::Namespace(namespace) => Some(names.namespace_number(&namespace)),
                },
                kind: to_tag(KINDS, &streak.kind),
                failures: streak.failures,
                closings: streak.closings,
                last: streak.last.get(),
            }),
            Item::CrashLoop(broker, longest) => Self::CrashLoop {
                broker: names.broker_number(&broker),
                seconds: longest.as_secs(),
            },
            Item::StopOrder(bundle, order) => Self::StopOrder(StoredOrder {
                namespace: names.namespace_number(bundle.namespace()),
                lower: bundle.range().lower(),
                upper: bundle.range().upper(),
                order: to_tag(ORDERS, &order),
            }),
            Item::Recovery(recovery) => Self::Recovery {
                position: recovery.position.get(),
                crashes: recovery.crashes,
                successes: recovery.successes,
            },
        }
    }

    pub(super) fn load(self, names: &Dictionary) -> Result<Item, codec::Error> {
        Ok(match self {
            Self::Bundle(stored) => {
                let range = KeyRange::new(stored.lower, stored.upper)?;
                let bundle = BundleId::new(names.namespace(stored.namespace)?, range);
                let tried = stored.tried.into_iter().map(|number| names.broker(number));
                let record = BundleAttempts {
                    failures: stored.failures,
                    crashes: stored.crashes,
                    refusals: stored.refusals,
                    began: Position::new(stored.began),
                    tried: tried.collect::<Result<_, _>>()?,
                    current: from_tag(STATES, stored.current)?,
                };
                Item::Bundle(bundle, record)
            }
            Self::Slow { broker } => Item::Slow(names.broker(broker)?),
            Self::Streak(stored) => {
                let scope = match stored.namespace {
                    None => Scope::All,
                    Some(number) => Scope::Namespace(names.namespace(number)?),
                };
                let streak = Streak {
                    kind: from_tag(KINDS, stored.kind)?,
                    failures: stored.failures,
                    closings: stored.closings,
                    last: Position::new(stored.last),
                };
                Item::Streak(names.broker(stored.broker)?, scope, streak)
            }
            Self::CrashLoop { broker, seconds } => {
                Item::CrashLoop(names.broker(broker)?, Duration::from_secs(seconds))
            }
            Self::StopOrder(stored) => {
                let range = KeyRange::new(stored.lower, stored.upper)?;
                let bundle = BundleId::new(names.namespace(stored.namespace)?, range);
                Item::StopOrder(bundle, from_tag(ORDERS, stored.order)?)
            }
            Self::Recovery {
                position,
                crashes,
                successes,
            } => Item::Recovery(Recovery {
                position: Position::new(position),
                crashes,
                successes,
            }),
        })
    }
}

fn to_tag<T: PartialEq>(all: &[T], value: &T) -> u32 {
    let found = (0..).zip(all).find(|(_, other)| *other == value);
    let (tag, _) = found.expect("every value has a tag");
    tag
}

fn from_tag<T: Copy>(all: &[T], tag: u32) -> Result<T, codec::Error> {
    all.get(tag as usize)
        .copied()
        .ok_or(codec::Error::Malformed)
}
