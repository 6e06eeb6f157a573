//! A watch on the log that must keep proving that it is current.
//!
//! A server reports the progress of a watch from its own state, even if it has stopped applying
//! changes. So a linearizable read regularly finds the revision of the cluster, and the watch has to
//! reach it.

use crate::connection::Connection;
use crate::fault::Fault;
use crate::keys::Keys;
use crate::link::Link;
use deedbook::clock::{Clock, Tick};
use etcd_client::{
    Event, GetOptions, KeyValue, ResponseHeader, WatchFilterType, WatchOptions, WatchResponse,
    WatchStream,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

/// The pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a check waits for the watch. The reader's time between two responses does not count.
const CATCH_UP_MAX: Duration = Duration::from_millis(1_500);

/// How often a check asks for progress. A server ignores that while it replays revisions.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) struct LogWatch {
    connection: Arc<Connection>,
    keys: Keys,
    clock: Arc<dyn Clock>,
    link: Link,
    stream: WatchStream,
    /// The revision of the last check, or else of the listing.
    revision: i64,
    /// The task that starts the next check. It is empty during a check.
    next_check: JoinSet<Result<Check, Fault>>,
    check: Option<Check>,
}

pub(crate) enum Watched {
    Records(WatchResponse),
    /// All records that existed at this time have been returned.
    CurrentAt(Tick),
}

struct Check {
    /// The revision of the cluster was no higher at `started_at`.
    revision: i64,
    started_at: Tick,
    time_left: Duration,
    progress_due: Instant,
    has_passed: bool,
}

impl LogWatch {
    /// The watch begins at this revision, not after it: newer servers do not report the progress of
    /// a watch that begins in the future.
    pub(crate) async fn open(
        connection: Arc<Connection>,
        keys: Keys,
        clock: Arc<dyn Clock>,
        revision: i64,
    ) -> Result<Self, Fault> {
        let options = WatchOptions::new()
            .with_prefix()
            .with_fragment()
            .with_filters([WatchFilterType::NoDelete])
            .with_start_revision(revision);
        let (stream, link) = connection.watch(&keys.log(""), &options).await?;
        let mut watch = Self {
            connection,
            keys,
            clock,
            link,
            stream,
            revision,
            next_check: JoinSet::new(),
            check: None,
        };
        watch.schedule_check();
        Ok(watch)
    }

    /// Returns `None` if the log must be listed again. Abandons a server that fails a check.
    pub(crate) async fn next(&mut self) -> Result<Option<Watched>, Fault> {
        loop {
            if let Some(check) = self.check.take_if(|check| check.has_passed) {
                self.revision = check.revision;
                self.schedule_check();
                return Ok(Some(Watched::CurrentAt(check.started_at)));
            }
            let response = match &mut self.check {
                Some(check) => check.receive(&mut self.stream).await,
                None => tokio::select! {
                    response = self.stream.message() => response.ok().flatten(),
                    Some(check) = self.next_check.join_next() => {
                        match check.unwrap_or(Err(Fault::NoAnswer)) {
                            // No other server is better, and a new listing would add to their load.
                            Err(Fault::NoAnswer) => self.schedule_check(),
                            // A listing finds out whether the server is stale, or was restored.
                            Ok(check) if check.revision < self.revision => return Ok(None),
                            check => self.check = Some(check?),
                        }
                        continue;
                    }
                },
            };
            match response {
                Some(response) if response.canceled() => return Ok(None),
                Some(response) if response.events().is_empty() => {}
                Some(response) => return Ok(Some(Watched::Records(response))),
                None => {
                    self.connection.servers().abandon(&self.link);
                    return Err(Fault::NoAnswer);
                }
            }
        }
    }

    fn schedule_check(&mut self) {
        let connection = Arc::clone(&self.connection);
        let clock = Arc::clone(&self.clock);
        let key = self.keys.key("id");
        self.next_check.spawn(async move {
            sleep(CHECK_INTERVAL).await;
            let started_at = clock.now();
            let count_only = GetOptions::new().with_count_only();
            let response = connection.get(&key, &count_only).await?;
            Ok(Check {
                revision: response.header().ok_or(Fault::Unreadable)?.revision(),
                started_at,
                time_left: CATCH_UP_MAX,
                progress_due: Instant::now(),
                has_passed: false,
            })
        });
    }
}

impl Check {
    /// The next response of the watch. `None` if the stream has ended, or the time has run out.
    async fn receive(&mut self, stream: &mut WatchStream) -> Option<WatchResponse> {
        while !self.time_left.is_zero() {
            let now = Instant::now();
            if now >= self.progress_due {
                self.progress_due = now + PROGRESS_INTERVAL;
                let request = timeout_at(self.progress_due, stream.request_progress());
                request.await.ok()?.ok()?;
            }
            let received = timeout_at(self.progress_due, stream.message()).await;
            // A timer that fires late is not the server's fault.
            let waited = now.elapsed().min(PROGRESS_INTERVAL);
            self.time_left = self.time_left.saturating_sub(waited);
            if let Ok(response) = received {
                let response = response.ok()??;
                self.has_passed = reached_revision(&response) >= Some(self.revision);
                return Some(response);
            }
        }
        None
    }
}

/// Except in a progress notification, the header can be ahead of the events that were sent.
fn reached_revision(response: &WatchResponse) -> Option<i64> {
    match response.events() {
        [] if !response.created() => response.header().map(ResponseHeader::revision),
        events => events
            .last()
            .and_then(Event::kv)
            .map(KeyValue::mod_revision),
    }
}
