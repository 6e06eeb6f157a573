//! A cluster in any number of dimensions, for strategies that go by more than five resources.
//!
//! Reports become [`Dimension`]s, the [`Observer`] says which load will last, and a strategy tries
//! moves on the resulting [`Model`].

mod cluster;
mod dimension;
mod estimator;
mod level;
mod node;
mod observer;

pub(super) use cluster::{Model, Step};
pub(super) use dimension::{Dimension, Report};
pub(super) use level::Smoothing;
pub(super) use node::{Item, Node};
pub(super) use observer::Observer;
