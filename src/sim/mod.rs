//! Simulations in virtual time, each from one seed.
//!
//! | module | what it simulates |
//! | --- | --- |
//! | [`SimulatedCluster`], [`Chaos`] | a whole cluster with faults, to test the guarantees |
//! | [`run`] | a [`scenario`] with load and events, to evaluate a strategy |
//!
//! A scenario takes its load from a [`load`] model, and [`measures`] says how well a strategy did.

pub(crate) mod cluster;
mod event_queue;
pub mod load;
pub mod measures;
#[doc(hidden)]
pub mod receiver;
mod rng;
pub mod run;
pub mod scenario;

pub use cluster::{
    Builder, Chaos, ChaosReport, Delays, Failure, FaultKind, Faults, Guards, HookFault, HookKind,
    HookPlan, LINES_KEPT, Outcome, SimulatedCluster, SplitBy, Trace, Violation, Workload,
};
pub use load::{LoadModel, RandomLoad};
pub use rng::Span;
pub use run::{ClusterRun, FastRun};
pub use scenario::Reporting;

#[doc(hidden)]
#[deprecated(note = "renamed to `RandomLoad`")]
pub use RandomLoad as MadeUp;
#[doc(hidden)]
#[deprecated(note = "renamed to `SimulatedCluster`")]
pub use SimulatedCluster as Cluster;

/// Deprecated names for items of [`run`], kept for programs of earlier releases.
#[doc(hidden)]
pub mod play {
    #[deprecated(note = "renamed to `sim::run::ClusterRun`")]
    pub use crate::sim::run::ClusterRun as Play;
    pub use crate::sim::run::{Compacted, Ending, Error, Round};
}

/// The deprecated name of [`FastRun`], kept for programs of earlier releases.
#[doc(hidden)]
pub mod trial {
    #[deprecated(note = "renamed to `sim::run::FastRun`")]
    pub use crate::sim::run::FastRun as Trial;
}
