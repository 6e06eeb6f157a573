//! The thread that notices when another process on this host exits.

use super::host::Host;
use crate::clock::{BootClock, Clock};
use crate::log::Members;
use crate::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use crate::sync::recv_with_timeout;
use crate::sync::thread::{self, JoinHandle};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How often the witness files of other processes on this host are checked for a released lock.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often this process updates the modification time of its own witness file.
const TOUCH_INTERVAL: Duration = Duration::from_secs(3600);

/// A handle to the thread that polls the witness files of other processes. Dropping it ends the
/// thread.
#[derive(Debug)]
pub(super) struct Watcher {
    messages: Sender<Message>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
enum Message {
    /// Replaces the watched witness files with those that have these IDs.
    Watch(Vec<String>),
    Stop,
}

impl Watcher {
    pub(super) fn start(host: Arc<Host>) -> io::Result<Self> {
        let (messages, receiver) = mpsc::channel();
        let builder = thread::Builder::new().name("deedbook-witness".to_owned());
        let thread = Some(builder.spawn(move || run(&host, &receiver))?);
        Ok(Self { messages, thread })
    }

    /// Tells the watcher's thread to watch the witness files of these members instead of the
    /// previous ones. It watches none while the list has an expired session.
    pub(super) fn watch(&self, members: &Members) {
        let ids = if members.has_expired_session() {
            // No session is ended early while another has just expired, so there is nothing to
            // watch.
            Vec::new()
        } else {
            members.witnesses().map(|(_, id)| id.to_owned()).collect()
        };
        let _ = self.messages.send(Message::Watch(ids));
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // The thread holds the registry, and with it the log, which the application may reopen.
        let _ = self.messages.send(Message::Stop);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Runs the watcher's loop, which expires the sessions of exited processes until it is stopped.
/// Processes exit and files age in real time, so this does not use the cluster's clock.
fn run(host: &Host, messages: &Receiver<Message>) {
    let mut watched = Vec::new();
    let mut touch_at = BootClock.now().after(TOUCH_INTERVAL);
    loop {
        let timeout = if watched.is_empty() {
            touch_at.since(BootClock.now())
        } else {
            POLL_INTERVAL
        };
        match recv_with_timeout(messages, timeout) {
            Ok(Message::Watch(ids)) => watched = ids,
            Ok(Message::Stop) | Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {}
        }

        let neighbours = host.neighbours(&watched);
        if neighbours.iter().any(|witness| witness.has_exited) {
            // After a failure, the broker's next member list brings the witness back. So a registry
            // that is in trouble does not get a retry with every poll.
            let _ = host.expire_exited();
        }
        let alive = neighbours.into_iter().filter(|it| !it.has_exited);
        watched = alive.map(|witness| witness.id).collect();

        if BootClock.now() >= touch_at {
            host.touch_own_witnesses();
            touch_at = BootClock.now().after(TOUCH_INTERVAL);
        }
    }
}
