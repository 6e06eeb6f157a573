//! What a broker reports to operators.
//!
//! - `cluster_state`: drains, signals and bundles without a broker.
//! - `problems`: failures of background work in `Status::problems`.

mod cluster_state;
mod problems;
