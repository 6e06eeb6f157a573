//! `deedbook cluster ADDRESS watch`: the changes of a cluster as they come.

use super::top::pause;
use crate::commands::live::connection::Connection;
use crate::commands::live::history::ClusterHistory;
use crate::engine::is_unavailable;
use crate::interrupt;
use crate::moment::{Moment, clock};
use crate::printer::Printer;
use crate::text::{one_line, warn};
use crate::{Error, Status};
use clap::Args;
use std::sync::Arc;
use std::time::Duration;

/// How often to check for Ctrl-C.
const PAUSE: Duration = Duration::from_millis(200);

/// Print changes as they happen, one per line, until Ctrl-C
#[derive(Debug, Args)]
pub(super) struct Watch {
    /// Start with the retained changes since this time, such as 14:05, or 10m for ten minutes ago
    #[arg(long, value_name = "TIME")]
    since: Option<Moment>,
}

impl Watch {
    pub(super) fn run(
        &self,
        connection: &Connection,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        let interrupted = interrupt::flag();
        let mut history = ClusterHistory::new(Arc::clone(&connection.history));
        if let Some(members) = connection.members()? {
            history.set_members(&members);
        }
        history.catch_up_with(|event| match self.since {
            Some(Moment(since)) if event.time >= Some(since) => printer.print_line(&event),
            _ => Ok(()),
        })?;
        let first = history.times.first();
        if let Some(Moment(since)) = self.since
            && history.is_compacted
            && first.is_none_or(|first| first > since)
        {
            let start = first.map_or_else(|| "the last compaction".to_owned(), clock);
            warn(
                printer.err,
                &format!("the retained history starts at {start}"),
            );
        }
        let mut is_reachable = true;
        while !interrupted.is_set() {
            match history.next(PAUSE) {
                Err(error) if is_unavailable(&error) => {
                    if std::mem::take(&mut is_reachable) {
                        let cause = error.to_string();
                        let _ = writeln!(printer.err, "warning: {}; retrying", one_line(&cause));
                    }
                    pause(PAUSE);
                }
                events => {
                    is_reachable = true;
                    for event in events? {
                        printer.print_line(&event)?;
                    }
                }
            }
        }
        Ok(Status::Good)
    }
}
