//! A [tower] layer that lets any broker of a [deedbook] cluster answer any HTTP request, so that a
//! service on axum, tonic or hyper can run behind an ordinary load balancer. That includes
//! WebSockets and gRPC.
//!
//! [`RoutingLayer`] runs each request on the broker that owns its topic, and never runs one twice.
//! It also provides the [readiness probe](RoutingLayer::readiness) and a
//! [graceful shutdown](RoutingLayer::shutdown).
//!
//! Start with [HTTP services](../deedbook/guide/http/index.html) in deedbook's guide.
//! [`forwarding`] has the timeouts and the rarer limits.
//!
//! # Examples
//!
//! ```no_run
#![doc = include_str!("../examples/carts.rs")]
//! ```
//!
//! # Features
//!
//! `axum` is on by default. It makes the layer work inside a nested router of axum 0.8, which hides
//! a part of the path. Programs that do not use axum can turn it off.
//!
//! Warnings and metrics go through the broker, with the features `tracing` and `metrics` of `deedbook`.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(missing_docs)]

mod body;
mod client;
mod connection;
mod failure;
mod forward;
mod grpc;
mod grpc_stream;
mod headers;
mod layer;
mod measure;
mod peers;
mod probes;
mod read_ahead;
mod replay;
mod responses;
mod service;
mod shutdown;
mod topic;
mod upgrade;
mod watchdog;

pub use body::Body;
pub use layer::RoutingLayer;
pub use service::RoutingService;
pub use shutdown::Shutdown;
pub use topic::topic_from_path;

/// Reference: what the layer forwards, its timeouts and its limits.
#[cfg(doc)]
#[doc = concat!("\n", include_str!("links.txt"), "\n", include_str!("../FORWARDING.md"))]
pub mod forwarding {}
