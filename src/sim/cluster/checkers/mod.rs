//! The invariants of a cluster, one file each. A checker watches the events, and reports a
//! [`Violation`].

mod answers;
mod availability;
mod fences;
mod first_valid;
mod handovers;
mod history;
mod hooks;
mod horizon;
mod increments;
mod key_map;
mod leaders;
mod one_fold;
mod one_owner;
mod orphans;
mod outcomes;
mod overload;
mod reads;
mod registry_rate;
mod retries;
mod routes;
mod service;
mod violation;
mod whole;

pub(super) use answers::Answers;
pub(super) use availability::Availability;
pub(super) use fences::Fences;
pub(super) use first_valid::FirstValid;
pub(super) use handovers::{GroundTruth, Handovers};
pub(super) use history::History;
pub(super) use hooks::Hooks;
pub(super) use horizon::Horizon;
pub(super) use increments::{Increments, Key};
pub(super) use leaders::Leaders;
pub(super) use one_fold::OneFold;
pub(super) use one_owner::{check_closed, check_one_owner};
pub(super) use orphans::Orphans;
pub(super) use outcomes::{Outcomes, TrackedCommand};
pub(super) use overload::Overload;
pub(super) use reads::Reads;
pub(super) use registry_rate::RegistryRate;
pub(super) use retries::{Conditions, Retries, Work};
pub(super) use routes::check_routes;
pub use violation::Violation;
pub(super) use whole::check_whole;
