//! The load of a cluster: a function of time, of the seed and of ownership.
//!
//! A model that is built from load reports returns their numbers for the ownership in them, and
//! predicts the usage of the same traffic under any other ownership. The use of a resource is that
//! of an idle broker plus a cost for each message or byte. Each broker has its own cost, so a weak
//! machine stays weak. A model that is built from a description changes over time as described.
//!
//! The model knows the true load. What the leader sees of it depends on
//! [`Reporting`](super::Reporting).

mod application;
mod demand;
mod hooks;
mod ideal;
mod keyed_rng;
mod machine;
mod metric;
mod model;
mod random;
mod shape;
mod synthetic;
mod timeline;
mod trace;
mod usage;

pub(super) use demand::symmetric;
pub use hooks::SyntheticHooks;
pub(super) use keyed_rng::KeyedRng;
pub use metric::SyntheticMetric;
pub use model::LoadModel;
pub use random::RandomLoad;
pub(super) use random::broker_load;
pub use shape::{Daily, Ramp, Shape, Spikes, Wander};
pub(super) use synthetic::Owners;
pub use synthetic::{OtherPrograms, SyntheticBroker, SyntheticCluster, SyntheticNamespace};

#[doc(hidden)]
#[deprecated(note = "renamed to `OtherPrograms`")]
pub use OtherPrograms as Foreign;
#[doc(hidden)]
#[deprecated(note = "renamed to `SyntheticBroker`")]
pub use SyntheticBroker as DescribedBroker;
#[doc(hidden)]
#[deprecated(note = "renamed to `SyntheticCluster`")]
pub use SyntheticCluster as Described;
#[doc(hidden)]
#[deprecated(note = "renamed to `SyntheticNamespace`")]
pub use SyntheticNamespace as DescribedNamespace;
