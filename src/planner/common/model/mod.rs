//! The estimate of lasting load, in any number of dimensions.
//!
//! Reports become [`Dimension`]s, in which the [`Estimator`] follows every bundle. `payback` and
//! `greedy` try moves on the resulting [`Model`]. The other safe strategies read it as a
//! [`LastingLoad`], and so do splits and merges. `avg` cannot plan on the `Model`: its settings and
//! its plans are in units of traffic, and it promises a gain whether CPU follows messages or bytes.

mod amounts;
mod average_traffic;
mod background;
mod cluster;
mod dimension;
mod estimator;
mod footprint;
mod lasting;
mod level;
mod node;
mod noise;
mod observer;
mod scaling;
mod scoring;
mod series;
mod shortfall;
mod trend;

pub(in crate::planner) use amounts::{Activity, Amounts};
pub(crate) use average_traffic::AverageTraffic;
pub(in crate::planner) use background::BURST_MEMORY;
pub(in crate::planner) use cluster::{Model, Step};
pub(in crate::planner) use dimension::{Dimension, Report};
pub(crate) use estimator::Estimator;
pub(crate) use footprint::Footprint;
pub(in crate::planner) use lasting::LastingLoad;
pub(in crate::planner) use level::Smoothing;
pub(in crate::planner) use node::{Item, Node};
pub(in crate::planner) use observer::Observer;
pub(in crate::planner) use scoring::{Scoring, substitute_metric};
pub(in crate::planner) use series::INFERENCE_FACTOR_MAX;
