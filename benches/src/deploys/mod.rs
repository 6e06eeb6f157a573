//! Takes generated clusters through a deploy, a crash or a change of size, and measures how even
//! their true load is afterwards. It runs in virtual time, and a seed always gives the same result.
//!
//! The protocol, the log, the registry, the meter, the reading of reports, the placement and the
//! balancer are the library's, with default settings. `world` replaces the threads of a channel.
//! `scene` models base load, startup, `acquire`, noise and unequal costs of messages; their ranges
//! are assumptions. There is no throttling, and no bundle is split.

mod process;
mod rng;
mod rollout;
mod run;
mod scene;
mod short_lived;
mod store;
mod traffic;
mod world;

pub use run::{Figures, run};
pub use scene::{Event, Options, Scene};
pub use traffic::Traces;
