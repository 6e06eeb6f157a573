//! The strategies, their names and their settings.

pub mod avg;
pub mod count;
pub mod global;
pub mod greedy;
pub(super) mod modular;
pub mod overload;
pub mod payback;
pub(super) mod seconds;
pub(super) mod settings;
pub(super) mod strategy;
pub mod threshold;
pub mod transfer;
mod two_modes;
pub mod uniform;
