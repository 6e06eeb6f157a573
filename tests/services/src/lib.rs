//! The parts of the release check that need no server: what a seed means, and how runs are judged.

mod outcome;
mod random;
mod scenario;
pub mod verdict;

pub use outcome::{Figure, Message, Outcome};
pub use random::Random;
pub use scenario::{Cache, Event, Scenario};
