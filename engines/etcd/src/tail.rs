//! Follows the log: reads the existing records at one revision, then watches for later ones.
//!
//! A watch alone is not enough: etcd's history can be compacted at any time, while the keys stay
//! until they are trimmed. So whenever a watch ends, breaks off or stops, the reader looks for all
//! records behind the last one that it has.

use crate::fault::Fault;
use crate::place::{End, Place};
use deedbook::clock::{Clock, Tick};
use deedbook::ids::Position;
use deedbook::log::sealed::unseal;
use deedbook::log::{ReadError, Tail, TailItem};
use etcd_client::{KeyValue, WatchFilterType, WatchOptions, WatchResponse, WatchStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The most bytes of encoded records in the queue to the reader.
const BYTES_AHEAD_MAX: u32 = 16 << 20;

/// What an item costs beside its encoded record.
const ITEM_BYTES: u32 = 512;

/// How many records are complete at once while the reader catches up.
const COMPLETE_MAX: usize = 32;

/// How long a reader may stall before its watch ends. Otherwise what comes meanwhile would
/// fill its connection, which others use too.
const STANDSTILL_MAX: Duration = Duration::from_secs(1);

/// If a watch is silent for this long, the server is asked for a progress notification.
const SILENCE: Duration = Duration::from_millis(500);

/// After this many requests without an answer another server is used.
const SILENCES_MAX: u32 = 3;

/// An item, and its permit in the queue until it is read.
type QueuedItem = (Result<TailItem, ReadError>, Option<OwnedSemaphorePermit>);

/// A reader of the log.
#[derive(Debug)]
pub(crate) struct EtcdTail {
    items: Receiver<QueuedItem>,
    live_at: Arc<AtomicU64>,
    follower: JoinHandle<()>,
    /// The error that ended it.
    failure: Option<ReadError>,
}

impl EtcdTail {
    /// Reads from a position on.
    ///
    /// # Errors
    ///
    /// Why the log cannot be read from there, or that no server answers.
    pub(crate) fn open(place: Place, clock: Arc<dyn Clock>) -> Result<Self, ReadError> {
        let checked = place.clone();
        let checked = place.link.run(async move {
            let found = checked.check().await;
            found.map(drop).map_err(|end| end.error(&checked))
        });
        checked.wait().unwrap_or(Err(ReadError::Closed))?;
        let live_at = Arc::new(AtomicU64::new(clock.now().nanos()));
        let (sender, items) = mpsc::channel();
        let handle = place.link.handle().clone();
        let follower = Follower {
            place,
            items: sender,
            room: Arc::new(Semaphore::new(BYTES_AHEAD_MAX as usize)),
            live_at: Arc::clone(&live_at),
            clock,
            has_reported: false,
        };
        Ok(Self {
            items,
            live_at,
            follower: handle.spawn(follower.run()),
            failure: None,
        })
    }

    fn take(&mut self, queued: Option<QueuedItem>) -> Result<Option<TailItem>, ReadError> {
        match queued {
            None => Ok(None),
            Some((Ok(item), _)) => Ok(Some(item)),
            // etcd cannot be reached at the moment. The follower keeps trying.
            Some((Err(error @ ReadError::Unavailable { .. }), _)) => Err(error),
            Some((Err(error), _)) => {
                self.failure = Some(error.clone());
                Err(error)
            }
        }
    }

    /// The error that ended it, or that the threads of the connection are gone.
    fn ended(&self) -> ReadError {
        self.failure.clone().unwrap_or(ReadError::Closed)
    }
}

impl Tail for EtcdTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        match self.items.try_recv() {
            Ok(queued) => self.take(Some(queued)),
            Err(TryRecvError::Empty) if self.failure.is_none() => Ok(None),
            Err(_) => Err(self.ended()),
        }
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        match self.items.recv_timeout(limit) {
            Ok(queued) => self.take(Some(queued)),
            Err(RecvTimeoutError::Timeout) if self.failure.is_none() => Ok(None),
            Err(_) => Err(self.ended()),
        }
    }

    fn live_at(&self) -> Tick {
        Tick::from_nanos(self.live_at.load(Ordering::Acquire))
    }
}

impl Drop for EtcdTail {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

/// Fills the queue of a reader.
struct Follower {
    place: Place,
    items: Sender<QueuedItem>,
    room: Arc<Semaphore>,
    live_at: Arc<AtomicU64>,
    clock: Arc<dyn Clock>,
    /// Whether the reader was told that it has caught up, and got nothing since.
    has_reported: bool,
}

impl Follower {
    async fn run(mut self) {
        loop {
            match self.follow().await {
                // The watch has ended, or etcd has compacted what was to be read: look again.
                Ok(()) | Err(End::Fault(Fault::NoAnswer | Fault::Compacted)) => {}
                Err(End::Dropped) => return,
                Err(end) => {
                    let error = end.error(&self.place);
                    let is_passing = matches!(error, ReadError::Unavailable { .. });
                    // If the reader is gone, the error does not matter.
                    let sent = self.items.send((Err(error), None));
                    if !is_passing || sent.is_err() {
                        return;
                    }
                }
            }
            sleep(SILENCE / 10).await;
        }
    }

    async fn follow(&mut self) -> Result<(), End> {
        self.wait_for_room().await?;
        let asked_at = self.clock.now();
        let found = self.place.look().await?;
        self.note_contact(asked_at);
        let mut records = found.records.into_iter();
        loop {
            let mut next: Vec<_> = records.by_ref().take(COMPLETE_MAX).collect();
            if next.is_empty() {
                break;
            }
            self.place.complete(&mut next).await?;
            for (position, kv) in next {
                self.pass_on(position, &kv).await?;
            }
        }
        let end = self.place.keys.position(found.revision).next();
        self.place.next = self.place.next.max(end);
        self.report_caught_up().await?;
        self.watch(found.revision).await
    }

    fn note_contact(&self, at: Tick) {
        self.live_at.fetch_max(at.nanos(), Ordering::AcqRel);
    }

    /// Waits until the reader has taken at least half of what is in its queue at most.
    async fn wait_for_room(&self) -> Result<(), End> {
        let half = self.room.acquire_many(BYTES_AHEAD_MAX / 2).await;
        half.map(drop).map_err(|_| End::Dropped)
    }

    async fn send(&mut self, item: TailItem, bytes: usize) -> Result<(), End> {
        let bytes = u32::try_from(bytes).unwrap_or(BYTES_AHEAD_MAX);
        let bytes = bytes.saturating_add(ITEM_BYTES).min(BYTES_AHEAD_MAX);
        let permit = Arc::clone(&self.room).acquire_many_owned(bytes).await;
        let queued = (Ok(item), Some(permit.map_err(|_| End::Dropped)?));
        self.items.send(queued).map_err(|_| End::Dropped)
    }

    async fn pass_on(&mut self, position: Position, kv: &KeyValue) -> Result<(), End> {
        if !self.place.pass(position, kv.key()).map_err(End::Read)? {
            return Ok(());
        }
        let payload = unseal(self.place.link.address(), position, kv.value()).map_err(End::Read)?;
        let item = TailItem::Payload { position, payload };
        self.send(item, kv.value().len()).await?;
        self.has_reported = false;
        Ok(())
    }

    /// Reports that everything was read, unless nothing has come since the last report.
    async fn report_caught_up(&mut self) -> Result<(), End> {
        if !self.has_reported {
            let next = self.place.next;
            self.send(TailItem::CaughtUp { next }, 0).await?;
            self.has_reported = true;
        }
        Ok(())
    }

    /// Passes on the records behind a revision until the watch ends.
    ///
    /// The watch begins at that revision, not behind it: newer servers do not report the progress
    /// of a watch that begins in the future.
    async fn watch(&mut self, revision: i64) -> Result<(), End> {
        let link = Arc::clone(&self.place.link);
        let (server, login) = link.login(link.options().attempt_timeout).await?;
        let options = WatchOptions::new()
            .with_prefix()
            .with_fragment()
            .with_filters([WatchFilterType::NoDelete])
            .with_start_revision(revision);
        let mut watcher = login
            .client
            .watch_client()
            .max_decoding_message_size(usize::MAX);
        let watching = watcher.watch(self.place.keys.log(""), Some(options));
        if let Ok(Ok(stream)) = timeout(link.options().attempt_timeout, watching).await
            && self.listen(stream).await?
        {
            return Ok(());
        }
        link.abandon(server, &login);
        Ok(())
    }

    /// Returns false if the server cannot be reached; true if the watch ended for another reason.
    async fn listen(&mut self, mut stream: WatchStream) -> Result<bool, End> {
        let mut silences = 0;
        let mut asked_at = self.clock.now();
        loop {
            if timeout(STANDSTILL_MAX, self.wait_for_room()).await.is_err() {
                return Ok(true);
            }
            match timeout(SILENCE, stream.message()).await {
                Ok(Ok(Some(response))) if response.canceled() => return Ok(true),
                Ok(Ok(Some(response))) => {
                    silences = 0;
                    if response.events().is_empty() {
                        self.note_contact(asked_at);
                    } else {
                        self.note_contact(self.clock.now());
                        self.take(&response).await?;
                    }
                }
                Ok(Ok(None) | Err(_)) => return Ok(false),
                Err(_) if silences == SILENCES_MAX => return Ok(false),
                Err(_) => {
                    silences += 1;
                    asked_at = self.clock.now();
                    let asked = stream.request_progress().await;
                    if asked.is_err() {
                        return Ok(false);
                    }
                }
            }
        }
    }

    async fn take(&mut self, response: &WatchResponse) -> Result<(), End> {
        for kv in response.events().iter().filter_map(etcd_client::Event::kv) {
            let position = self.place.keys.position(kv.create_revision());
            self.pass_on(position, kv).await?;
        }
        self.report_caught_up().await
    }
}
