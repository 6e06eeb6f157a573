//! A cluster in any number of dimensions, for strategies that use more than five resources.
//!
//! Reports become [`Dimension`]s, the [`Observer`] estimates the sustained load, and a strategy
//! tries moves on the resulting [`Model`].

mod cluster;
mod dimension;
mod estimator;
mod footprint;
mod level;
mod node;
mod observer;

pub(in crate::planner) use cluster::{Model, Step};
pub(in crate::planner) use dimension::{Dimension, Report};
pub(crate) use footprint::Footprint;
pub(in crate::planner) use level::Smoothing;
pub(in crate::planner) use node::{Item, Node};
pub(in crate::planner) use observer::Observer;
