//! The events of a scenario.

use crate::ids::{BrokerId, Namespace};
use crate::planner::{Settings, Traffic};
use crate::sim::load::symmetric;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An event before a round.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Form")]
pub struct Event {
    /// The round before which the event happens, from 1.
    pub round: u32,
    /// What happens.
    #[serde(flatten)]
    pub what: EventKind,
}

/// What happens in an event.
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
    /// All brokers restart one after the other, this many rounds apart.
    RestartAll(u32),
    /// Traffic is multiplied from now on.
    Traffic(TrafficChange),
    /// A new topic begins.
    Topic(NewTopic),
    /// A namespace is created that the scenario describes as absent.
    Create(Namespace),
    /// Another strategy decides from now on, or the same one with other settings.
    Shedder(Settings),
}

/// A change of traffic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrafficChange {
    /// The factor.
    pub factor: f64,
    /// The namespace whose traffic changes. Default: all.
    pub of: Option<Namespace>,
}

/// A new topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTopic {
    /// The topic's namespace.
    pub namespace: Namespace,
    /// The topic's name, which decides to which bundle it belongs.
    pub name: String,
    /// The topic's messages per second, in and out together.
    pub messages_per_second: f64,
    /// The size of a message.
    pub bytes_per_message: f64,
}

/// An event as a scenario file has it: exactly one of the keys after `round` is set.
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
    /// The broker of the event, if it has one.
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

    /// The namespace of the event, if it has one.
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
