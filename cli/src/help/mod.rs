//! The reference texts that `--help` prints after the flags of a subcommand.
//!
//! Short descriptions are doc comments on the subcommand. Text with lists or examples, and text that
//! subcommands share, is in the files here. Write each paragraph on one line, because clap wraps it
//! to the terminal.
//!
//! Do not edit `keys.txt`. The library's `tests/defaults.rs` generates it from the doc comments of
//! the settings.

pub(crate) const BALANCE: &str = include_str!("balance.txt");
pub(crate) const CHANGES: &str =
    concat!(include_str!("names.txt"), "\n", include_str!("changes.txt"));
pub(crate) const NAMES: &str = include_str!("names.txt");
pub(crate) const PLAN: &str = concat!(include_str!("plan.txt"), "\n", include_str!("keys.txt"));
pub(crate) const SIMULATE: &str = include_str!("simulate.txt");
pub(crate) const STATUS: &str = include_str!("status.txt");
pub(crate) const TUNE: &str = include_str!("tune.txt");
