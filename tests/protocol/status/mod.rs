//! What a broker reports about itself.
//!
//! - `counters`: the counts of lookups, commands and hooks, and the list of pending takeovers.

mod counters;

use super::scene;
