//! Apache Pulsar: its load reports, its ownership logs, and the rules of its ownership channel.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`reports`] | read what brokers report about their load, as load for the [planner](crate::planner) |
//! | [`ownership`] | read an ownership log, replay it, and write one |
//! | [`rules`] | decide which ownership records brokers accept |
//!
//! Nothing here opens a file or depends on a format: the caller passes a deserializer or a
//! serializer. No other module of the library needs this one.

pub mod ownership;
pub mod reports;
pub mod rules;
mod spelling;
