//! Writes the result of an import as a new log.

use crate::Error;
use crate::commands::IMPORTER;
use crate::directory::{LogDirectory, check_writable};
use deedbook::clock::BootClock;
use deedbook::ids::{BrokerId, Holder, SessionToken};
use deedbook::log::file::{FileLog, FileLogBuilder};
use deedbook::log::{Append, AppendError, EventLog, Guard, Indeterminate};
use deedbook::pulsar::ownership::Import;
use deedbook::registry::{LogRegistry, Registry};
use deedbook::state;
use deedbook::table::{Reader, ReaderEvent};
use serde::Serialize;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The time to live of the sessions, which must outlast the import. No other process can open the
/// log meanwhile.
const SESSION: Duration = Duration::from_secs(24 * 3600);

/// How many appends are synced together.
const APPENDS_AT_ONCE: usize = 64;

/// The log that was written.
#[derive(Debug, Serialize)]
pub(super) struct Written {
    pub(super) log: String,
    pub(super) entries: u64,
    pub(super) namespaces: usize,
    pub(super) bundles: usize,
    /// The free bundles that fill gaps.
    pub(super) filled: Vec<String>,
    pub(super) digest: String,
}

/// The log that is being written.
struct Writer {
    log: Arc<FileLog>,
    reader: Reader,
    importer: Holder,
    sessions: BTreeMap<BrokerId, SessionToken>,
    entries: u64,
}

/// Writes a log into an empty directory. Each broker that holds bundles gets a session, which ends
/// with the import: when the broker opens the log, it takes its bundles over.
pub(super) fn write_log(directory: &Path, import: &Import) -> Result<Written, Error> {
    check_writable(directory)?;
    let log = Arc::new(FileLogBuilder::on(LogDirectory::create(directory)?).open()?);
    let registry = LogRegistry::new(log.clone(), Arc::new(BootClock), SESSION);
    let name = BrokerId::new(IMPORTER).map_err(|_| Error::NotLeading)?;
    let mut sessions = BTreeMap::new();
    // A second session under one name would end the first.
    for broker in import.holders().into_iter().chain([name.clone()]) {
        if let Entry::Vacant(place) = sessions.entry(broker) {
            let session = registry.register(place.key())?;
            place.insert(session);
        }
    }
    let importer = sessions.get(&name).copied().unwrap_or_default();
    let mut writer = Writer {
        reader: Reader::new(log.clone()),
        importer: Holder::new(name, importer),
        log,
        sessions,
        entries: 0,
    };
    while writer.write_round(import)? {}
    for &session in writer.sessions.values() {
        registry.leave(session)?;
    }
    let table = writer.reader.table();
    Ok(Written {
        log: directory.display().to_string(),
        entries: writer.entries,
        namespaces: import.namespace_count(),
        bundles: import.bundle_count(),
        filled: import.filled().iter().map(ToString::to_string).collect(),
        digest: table.digest().to_string(),
    })
}

impl Writer {
    /// Brings the table up to date, and appends the import's next batch of entries. Returns `false`
    /// if no entries were left.
    fn write_round(&mut self, import: &Import) -> Result<bool, Error> {
        self.read()?;
        let bodies = import.entries(self.reader.table(), &self.sessions);
        let is_more = !bodies.is_empty();
        let mut batch = Vec::new();
        for (author, body) in bodies {
            self.entries += 1;
            let session = author
                .and_then(|broker| Some(Holder::new(broker.clone(), *self.sessions.get(&broker)?)));
            let author = session.unwrap_or_else(|| self.importer.clone());
            let guard = Guard::Session(author.session);
            let entry = Arc::new(state::Entry {
                author,
                counter: self.entries,
                epoch: None,
                body,
            });
            batch.push(Append { entry, guard });
        }
        for part in batch.chunks(APPENDS_AT_ONCE) {
            let results = self.log.append_batch(part.to_vec()).wait();
            let results = results.map_err(|_| AppendError::from(Indeterminate::NoAnswer))?;
            results.iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(is_more)
    }

    fn read(&mut self) -> Result<(), Error> {
        while let Some(event) = self.reader.poll()? {
            match event {
                ReaderEvent::Applied { applied, .. } => {
                    applied.outcome.map_err(Error::Founded)?;
                }
                ReaderEvent::CaughtUp { .. } => break,
                ReaderEvent::Member { .. } | ReaderEvent::Jumped { .. } => {}
            }
        }
        Ok(())
    }
}
