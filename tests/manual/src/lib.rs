//! Tests the examples in the manual's pages on the engines.
//!
//! The engines cannot include those pages themselves, because their packages do not contain them.

#[cfg(doctest)]
#[doc = include_str!("../../../docs/etcd.md")]
struct Etcd;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/postgres.md")]
struct Postgres;
