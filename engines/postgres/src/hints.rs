//! Wakes idle readers with `NOTIFY`, so that they need not wait for their next poll.
//!
//! A notification is only a hint: it carries no data, and may be lost. `NOTIFY` holds a server-wide
//! lock during its commit, so it has a transaction of its own that does not wait for the disk.

use crate::sql;
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::{LogId, Position};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_postgres::{Client, Config};

/// The minimum time between two records for the log to count as quiet. Writers notify the readers
/// of a quiet log. Readers of a busier log poll often enough without that.
const QUIET: Duration = Duration::from_millis(40);

/// The maximum number of notifications that all brokers together send after a quiet period: enough
/// for a few handovers. Each makes every broker poll.
const BURST_MAX: u32 = 16;

/// Counters that show new writes to the log. A reader polls at once when either changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// The highest position that this process has written.
    pub(crate) written: Position,
    /// The number of notifications from other processes.
    pub(crate) notifications: u64,
}

/// Tracks the `NOTIFY` messages that tell the readers of one log to poll, and limits their rate.
#[derive(Debug)]
pub(crate) struct Hints {
    pub(crate) activity: watch::Sender<Activity>,
    channel: String,
    /// The random payload of this process's messages, by which this process recognises its own
    /// notifications.
    sender: String,
    /// Guards the number of notifications since the log was last quiet. It is `None`, and no
    /// notifications are sent, until this process registers a session.
    burst: Mutex<Option<Burst>>,
    is_due: Notify,
    /// The position of the newest membership record that this process has read or written.
    newest_member: AtomicU64,
}

/// The number of notifications since the log was last quiet.
#[derive(Debug, Default)]
struct Burst {
    changed_at: Tick,
    notifications: u32,
}

impl Burst {
    /// Records that the log has grown, and resets the count of notifications if it was quiet
    /// before.
    ///
    /// The time since the last change is divided by the number of new `records`. Otherwise a slow
    /// poll would make a busy log seem quiet, and its notifications would slow the server down
    /// further. The jump of positions after a restart counts as records too, so one handover can go
    /// without notifications.
    fn note_change(&mut self, now: Tick, records: u64) {
        if now.since(self.changed_at).div_duration_f64(QUIET) >= records as f64 {
            self.notifications = 0;
        }
        self.changed_at = now;
    }

    const fn note_notification(&mut self) {
        self.notifications = self.notifications.saturating_add(1);
    }

    const fn allows_more(&self) -> bool {
        self.notifications < BURST_MAX
    }
}

impl Hints {
    pub(crate) fn new(log: LogId) -> Arc<Self> {
        Arc::new(Self {
            activity: watch::Sender::default(),
            channel: format!("deedbook_{:032x}", log.get()),
            sender: sql::unique().to_string(),
            burst: Mutex::default(),
            is_due: Notify::new(),
            newest_member: AtomicU64::new(0),
        })
    }

    /// Runs `LISTEN` on a new connection, unless it leads to a pooler.
    pub(crate) async fn listen(
        &self,
        client: &Client,
        host: &Config,
    ) -> Result<(), tokio_postgres::Error> {
        let is_direct = format!("select 1 {}", sql::if_direct(host));
        if sql::rows(client.simple_query(&is_direct).await?).is_empty() {
            return Ok(());
        }
        client
            .batch_execute(&format!("listen {}", self.channel))
            .await
    }

    /// Lets this process send notifications from now on. They use the heartbeat connection, which
    /// also listens for those of other processes, so the first one opens it if necessary.
    pub(crate) fn enable(&self) {
        *self.burst.lock() = Some(Burst::default());
    }

    /// Records that a read or write has found the log longer by this many records.
    pub(crate) fn note_change(&self, records: u64) {
        if let Some(burst) = &mut *self.burst.lock() {
            burst.note_change(BootClock.now(), records);
        }
    }

    pub(crate) fn note_written(&self, position: Position) {
        self.activity
            .send_modify(|activity| activity.written = position.max(activity.written));
        if self.burst.lock().as_ref().is_some_and(Burst::allows_more) {
            self.is_due.notify_one();
        }
    }

    pub(crate) fn note_member(&self, position: Position) {
        self.newest_member
            .fetch_max(position.get(), Ordering::Relaxed);
    }

    /// Returns whether this process has seen a membership record after `position`, in which case a
    /// member list that ends at `position` is outdated.
    pub(crate) fn has_member_after(&self, position: Position) -> bool {
        self.newest_member.load(Ordering::Relaxed) > position.get()
    }

    pub(crate) fn receive(&self, payload: &str) {
        if payload != self.sender {
            self.count_notification();
            self.activity
                .send_modify(|activity| activity.notifications += 1);
        }
    }

    fn count_notification(&self) {
        if let Some(burst) = &mut *self.burst.lock() {
            burst.note_notification();
        }
    }

    /// Waits until a notification is due, and returns the SQL that sends it. The SQL runs on the
    /// heartbeat connection, so it waits only 50 ms for the server's `NOTIFY` lock, which a commit
    /// of the application can hold.
    pub(crate) async fn next_notification(&self) -> String {
        self.is_due.notified().await;
        self.count_notification();
        format!(
            "set local synchronous_commit = off; set local lock_timeout = 50; notify {}, '{}'",
            self.channel, self.sender
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 100 writes, this far apart, send a notification. The log grows by
    /// `records` with each.
    fn announced(gap: Duration, records: u64) -> usize {
        let mut burst = Burst::default();
        let write = |number: &u32| {
            burst.note_change(Tick::ZERO.after(gap * *number), records);
            let is_sent = burst.allows_more();
            burst.note_notification();
            is_sent
        };
        (0..100).filter(write).count()
    }

    #[test]
    fn busy_log_notifies_only_for_its_first_writes() {
        assert_eq!(announced(QUIET / 2, 1), BURST_MAX as usize);
        assert_eq!(announced(QUIET, 1), 100);
    }

    #[test]
    fn busy_log_does_not_seem_quiet_to_a_slow_reader() {
        assert_eq!(announced(QUIET * 3, 10), BURST_MAX as usize);
    }
}
