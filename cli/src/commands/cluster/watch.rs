//! `deedbook cluster ADDRESS watch`: the changes of a cluster as they come.

use super::top::pause;
use crate::commands::live::connection::Connection;
use crate::commands::live::history::ClusterHistory;
use crate::engine::{TIMEOUT, is_unavailable};
use crate::interrupt;
use crate::moment::{Moment, clock};
use crate::printer::Printer;
use crate::text::warn;
use crate::{Error, Status};
use clap::Args;
use std::mem::replace;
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
        let mut progress = history.progress();
        // A reader on etcd retries without an error. Only the waits count, and not the time for which
        // the process is suspended or its output is blocked.
        let mut silence = Duration::ZERO;
        while !interrupted.is_set() {
            let failure = match history.next(PAUSE) {
                Err(error) if is_unavailable(&error) => {
                    pause(PAUSE);
                    Some(error)
                }
                events => {
                    for event in events? {
                        printer.print_line(&event)?;
                    }
                    silence += PAUSE;
                    if replace(&mut progress, history.progress()) != progress {
                        silence = Duration::ZERO;
                        if !replace(&mut is_reachable, true) {
                            let _ = writeln!(printer.err, "the log is responding again");
                        }
                    }
                    (silence >= TIMEOUT).then_some(Error::Silent)
                }
            };
            if let Some(cause) = failure
                && replace(&mut is_reachable, false)
            {
                warn(printer.err, &format!("{cause}; retrying"));
            }
        }
        Ok(Status::Good)
    }
}
