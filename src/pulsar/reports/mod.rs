//! Load reports of Apache Pulsar's brokers, as load for the [planner](crate::planner).
//!
//! [`read`] reads one report, `LocalBrokerData` or the older `LoadReport`, from any self-describing
//! format. Brokers with the extensible load manager publish their load in two topics;
//! [`LoadTopics`] turns their messages into such reports. [`merge`] combines the reports of a
//! cluster. The result converts into a [`ClusterLoad`](crate::planner::ClusterLoad).
//!
//! Reports of real brokers lack fields, have unknown ones, hold `"NaN"` as text and name bundles
//! that have moved away. None of that is an error, and none of it is ignored silently: a [`Note`]
//! records what was omitted or repaired. All resulting numbers are finite and not negative.

mod cluster;
mod error;
mod load_report;
mod note;
mod number;
mod raw;
mod read;
#[cfg(test)]
mod tests;
mod to_planner;
mod topics;

pub use crate::planner::Traffic;
pub use cluster::{BROKERS_MAX, CLUSTER_BUNDLES_MAX, ClusterReports, merge};
pub use error::{Error, ReadError};
pub use load_report::{BundleStats, LoadReport, Resources, Usage};
pub use note::{Field, Issue, Note};
pub use raw::REPORT_BUNDLES_MAX;
pub use read::{Reading, read};
#[doc(hidden)]
pub use topics::LoadTopic;
pub use topics::{LoadTopics, PublishedLoad};

#[deprecated(note = "renamed to `ClusterReports`")]
#[doc(hidden)]
pub use cluster::ClusterReports as Cluster;
#[deprecated(note = "renamed to `Issue`")]
#[doc(hidden)]
pub use note::Issue as What;
