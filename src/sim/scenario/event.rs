//! The events of a scenario.

use crate::ids::{BrokerId, Namespace};
use crate::planner::{Settings, Traffic};
use crate::sim::load::symmetric;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A scheduled change in a scenario, such as a broker's crash, that happens just before a balancing
/// round.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Form")]
pub struct Event {
    /// The round before which the event happens, from 1.
    pub round: u32,
    /// The change that the event makes to the cluster, its load or its strategy.
    #[serde(flatten)]
    pub what: EventKind,
}

/// A change that an [`Event`] makes to a scenario's cluster, load or strategy.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A broker's process dies.
    Lose(BrokerId),
    /// A broker starts, for the first time or again.
    Return(BrokerId),
    /// A broker hands over its bundles and leaves.
    Drain(BrokerId),
    /// A broker hands over its bundles, leaves and starts again.
    Restart(BrokerId),
    /// The scenario's initial brokers restart one after the other, in the order of their names. The
    /// value is the number of rounds between two restarts; 0 counts as 1.
    RestartAll(u32),
    /// The traffic of one namespace, or of all, is multiplied by a factor from now on.
    Traffic(TrafficChange),
    /// A new topic adds its traffic to the bundle that holds its key.
    Topic(NewTopic),
    /// A namespace that the scenario marks as `absent` is created, and its bundles get owners.
    Create(Namespace),
    /// The leader switches to the balancing strategy that these settings describe.
    Shedder(Settings),
}

/// A scenario event that multiplies the traffic of one namespace, or of all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrafficChange {
    /// The factor by which the traffic is multiplied, on top of earlier changes.
    pub factor: f64,
    /// The namespace whose traffic changes. Default: all.
    pub of: Option<Namespace>,
}

/// A topic with constant traffic that an event adds during a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTopic {
    /// The topic's namespace.
    pub namespace: Namespace,
    /// The topic's name, which decides to which bundle it belongs.
    pub name: String,
    /// The topic's messages per second, in and out together.
    pub messages_per_second: f64,
    /// The size of each of the topic's messages, in bytes.
    pub bytes_per_message: f64,
}

/// An [`Event`] as it is written in a scenario file. It is valid only if exactly one of the
/// optional fields is set.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    round: u32,
    lose: Option<BrokerId>,
    #[serde(alias = "return")]
    add: Option<BrokerId>,
    drain: Option<BrokerId>,
    restart: Option<BrokerId>,
    restart_all: Option<u32>,
    traffic: Option<TrafficChange>,
    topic: Option<NewTopic>,
    create: Option<Namespace>,
    shedder: Option<Settings>,
}

impl TryFrom<Form> for Event {
    type Error = &'static str;

    fn try_from(form: Form) -> Result<Self, Self::Error> {
        let kinds = [
            form.lose.map(EventKind::Lose),
            form.add.map(EventKind::Return),
            form.drain.map(EventKind::Drain),
            form.restart.map(EventKind::Restart),
            form.restart_all.map(EventKind::RestartAll),
            form.traffic.map(EventKind::Traffic),
            form.topic.map(EventKind::Topic),
            form.create.map(EventKind::Create),
            form.shedder.map(EventKind::Shedder),
        ];
        let mut kinds = kinds.into_iter().flatten();
        match (form.round, kinds.next(), kinds.next()) {
            (0, ..) => Err("the round of an event must be at least 1"),
            (round, Some(what), None) => Ok(Self { round, what }),
            _ => Err("an event needs a round and exactly one action, such as lose"),
        }
    }
}

impl From<&NewTopic> for Traffic {
    fn from(topic: &NewTopic) -> Self {
        symmetric(topic.messages_per_second, topic.bytes_per_message)
    }
}

impl EventKind {
    /// Returns the broker that the event starts or stops, or `None` if it names no broker.
    #[must_use]
    pub const fn broker(&self) -> Option<&BrokerId> {
        match self {
            Self::Lose(broker)
            | Self::Return(broker)
            | Self::Drain(broker)
            | Self::Restart(broker) => Some(broker),
            _ => None,
        }
    }

    /// Returns the namespace that the event affects, or `None` if it names no namespace.
    #[must_use]
    pub const fn namespace(&self) -> Option<&Namespace> {
        match self {
            Self::Traffic(change) => change.of.as_ref(),
            Self::Topic(topic) => Some(&topic.namespace),
            Self::Create(namespace) => Some(namespace),
            _ => None,
        }
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lose(broker) => write!(f, "{broker} dies"),
            Self::Return(broker) => write!(f, "{broker} starts"),
            Self::Drain(broker) => write!(f, "{broker} hands over and leaves"),
            Self::Restart(broker) => write!(f, "{broker} restarts"),
            Self::RestartAll(_) => f.write_str("rolling restart"),
            Self::Traffic(TrafficChange { factor, of: None }) => {
                write!(f, "traffic times {factor}")
            }
            Self::Traffic(TrafficChange {
                factor,
                of: Some(namespace),
            }) => write!(f, "traffic of {namespace} times {factor}"),
            Self::Topic(topic) => {
                let rate = topic.messages_per_second;
                write!(
                    f,
                    "a topic of {rate} messages per second in {}",
                    topic.namespace
                )
            }
            Self::Create(namespace) => write!(f, "{namespace} is created"),
            Self::Shedder(settings) => write!(f, "the strategy changes to {}", settings.strategy()),
        }
    }
}
