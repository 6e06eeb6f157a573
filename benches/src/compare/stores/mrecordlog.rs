//! mrecordlog, the log of Quickwit.

use super::store::Store;
use mrecordlog::{MultiRecordLog, SyncPolicy};
use parking_lot::Mutex;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// A log in mrecordlog, which flushes to the operating system and never syncs.
pub(super) struct Log(Mutex<(Runtime, MultiRecordLog)>);

const QUEUE: &str = "queue";

impl Log {
    pub(super) fn open(dir: &Path) -> Self {
        let runtime = Builder::new_current_thread().build().unwrap();
        let seldom = SyncPolicy::OnDelay(Duration::from_secs(3600));
        let opened = runtime.block_on(MultiRecordLog::open_with_prefs(dir, seldom));
        let mut log = opened.unwrap();
        if !log.queue_exists(QUEUE) {
            runtime.block_on(log.create_queue(QUEUE)).unwrap();
        }
        Self(Mutex::new((runtime, log)))
    }
}

impl Store for Log {
    fn append(&self, _: usize, records: &[&[u8]]) {
        let (runtime, log) = &mut *self.0.lock();
        let records = records.iter().copied();
        runtime
            .block_on(log.append_records(QUEUE, None, records))
            .unwrap();
    }

    fn read(&self, take: &mut dyn FnMut(&[u8])) {
        let (_, log) = &*self.0.lock();
        let records = log.range(QUEUE, ..).unwrap();
        records.for_each(|(_, record)| take(&record));
    }
}
