//! Planned moves between live brokers, whichever command or plan starts them.
//!
//! - `pace`: how many moves run at once, and how a deadline raises that number.
//! - `pace_under_load`: pacing lets a write-back service flush through a small connection pool.
//! - `prepare`: the next owner runs `prepare` while the current one serves.

mod pace;
mod pace_under_load;
mod prepare;

use super::scene;
