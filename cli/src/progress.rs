//! Progress bars, and Ctrl-C, for long commands.

use crate::Error;
use crate::interrupt::{self, Flag};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::{self, IsTerminal};

/// A progress bar with this template. It is hidden unless standard error is a terminal.
pub(crate) fn progress(style: &str, length: u64) -> ProgressBar {
    let style = ProgressStyle::with_template(style);
    ProgressBar::new(length).with_style(style.expect("the templates are valid"))
}

/// A progress bar that also watches for Ctrl-C.
pub(crate) struct Tracker {
    bar: ProgressBar,
    interrupted: &'static Flag,
}

impl Tracker {
    /// Creates a tracker that counts records by their positions, up to `end`.
    pub(crate) fn records(end: u64) -> Self {
        Self::new(
            "{wide_bar} {human_pos} of {human_len} records, {eta} left",
            end,
        )
    }

    /// Creates a tracker for records that are being printed. Its bar is hidden if standard output
    /// is a terminal.
    pub(crate) fn printed_records(end: u64) -> Self {
        let tracker = Self::records(end);
        if io::stdout().is_terminal() {
            tracker.bar.set_draw_target(ProgressDrawTarget::hidden());
        }
        tracker
    }

    /// Creates a tracker that counts bytes, up to the given total.
    pub(crate) fn bytes(bytes: u64) -> Self {
        Self::new("{wide_bar} {bytes} of {total_bytes}, {eta} left", bytes)
    }

    fn new(style: &str, length: u64) -> Self {
        Self {
            bar: progress(style, length),
            interrupted: interrupt::flag(),
        }
    }

    /// Shows how much is done.
    ///
    /// # Errors
    ///
    /// [`Error::Interrupted`] after Ctrl-C.
    pub(crate) fn at(&self, done: u64) -> Result<(), Error> {
        self.bar.set_position(done);
        if self.interrupted.is_set() {
            return Err(Error::Interrupted);
        }
        Ok(())
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
