//! Plans which bundles should move, be split, or be placed on which broker, and says why.
//!
//! Pure: load goes in, a plan comes out. The planner knows no logs, sessions or time. The same
//! input and the same seed give the same plan, whatever the order of the input. Above it stand the
//! protocol, which places bundles that have no chosen broker, and the balancer, which carries plans
//! out.

pub mod avg;
mod candidates;
mod constraints;
mod context;
mod demand;
mod draft;
mod dry_run;
mod effect;
mod error;
mod explain;
mod findings;
pub mod global;
pub mod greedy;
mod guard;
mod kept_bundles;
mod legality;
mod load;
mod mode;
mod model;
pub mod overload;
pub mod payback;
mod placement;
mod plan;
mod profile;
mod projection;
mod reason;
mod rebalancer;
mod rules;
mod score;
mod seconds;
mod settings;
mod shedder;
mod smoother;
pub mod split;
mod strategy;
pub mod threshold;
mod traffic;
pub mod transfer;
mod two_modes;
pub mod uniform;
mod unsettled;

pub use constraints::{Allowed, Constraints, Version};
pub use context::{Budget, Context};
pub use dry_run::{DryRun, DryRunResult, compare};
pub use effect::Effect;
pub use error::Error;
pub use explain::{BundleOutcome, Cause};
pub use findings::{Findings, Headroom};
pub use load::{BrokerLoad, BundleLoad, ClusterLoad, Resource, ResourceKind, Smoothed};
pub use mode::Mode;
pub use placement::{
    AtRandom, ByPlan, Constrained, InTurn, LeastLoaded, LeastLongTermMessageRate,
    LeastReportedUsage, LeastResourceUsage, Placement, PlacementKind, RoundRobin, Shared, Sticky,
    UsageConfig,
};
pub use plan::{Amount, BrokerVerdict, Move, PairVerdict, Plan, Score, SearchVerdict, Unload};
pub use profile::{Labels, LoadReport, Metric, Profile, Profiles};
pub use reason::{DenyReason, Hits, KeepReason, Measure, StopReason, Trigger, Wanted};
pub use score::Weights;
pub(crate) use score::score;
pub use settings::Settings;
pub use shedder::{BoxedClone, Shedder};
pub use smoother::{Smoother, SmootherConfig};
pub use strategy::Strategy;
pub use traffic::Traffic;

#[deprecated(note = "renamed to `DryRun`")]
#[doc(hidden)]
pub use dry_run::DryRun as Rehearsal;
#[deprecated(note = "renamed to `DryRunResult`")]
#[doc(hidden)]
pub use dry_run::DryRunResult as Rehearsed;
#[deprecated(note = "renamed to `BundleOutcome`")]
#[doc(hidden)]
pub use explain::BundleOutcome as Fate;
#[deprecated(note = "renamed to `DenyReason`")]
#[doc(hidden)]
pub use reason::DenyReason as Barred;
#[deprecated(note = "renamed to `KeepReason`")]
#[doc(hidden)]
pub use reason::KeepReason as Kept;
#[deprecated(note = "renamed to `StopReason`")]
#[doc(hidden)]
pub use reason::StopReason as Stopped;
