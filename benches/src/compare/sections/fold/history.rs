//! A log with a history, to be read, compacted and copied.

use crate::compare::Setting;
use deedbook::log::EventLog;
use deedbook::log::file::{Durability, FileLog};
use deedbook_cli::history::{Shape, write_log};
use std::fs::File;
use std::hint::black_box;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use tempfile::TempDir;

/// The percentage of changes that are not valid.
pub(super) const INVALID_PERCENT: u8 = 30;

/// A log in a directory of its own.
pub(super) struct Log {
    pub(super) dir: TempDir,
    pub(super) entries: usize,
}

impl Log {
    pub(super) fn generate(setting: &Setting, bundles: usize, changes: usize) -> Rc<Self> {
        let dir = setting.scratch();
        let log = FileLog::builder(dir.path()).durability(Durability::Never);
        let log = log.open().unwrap();
        let shape = Shape {
            bundles: bundles as u64,
            changes: changes as u64,
            invalid_percent: INVALID_PERCENT,
            brokers: setting.count(1_000, 7) as u32,
            seed: 1,
        };
        let history = write_log(&log, shape, |_| true).unwrap();
        let entries = usize::try_from(history.accepted() + history.rejected()).unwrap();
        log.close();
        Rc::new(Self { dir, entries })
    }

    pub(super) fn copy(&self, setting: &Setting) -> Self {
        let dir = setting.scratch();
        for file in self.files("log") {
            std::fs::copy(&file, dir.path().join(file.file_name().unwrap())).unwrap();
        }
        Self {
            dir,
            entries: self.entries,
        }
    }

    pub(super) fn read(&self) -> Arc<dyn EventLog> {
        Arc::new(FileLog::open_read_only(self.dir.path()).unwrap())
    }

    /// Reads the segments and only checks them for damage.
    pub(super) fn checksum(&self) -> usize {
        self.checksum_of("log")
    }

    pub(super) fn checksum_of(&self, extension: &str) -> usize {
        for file in self.files(extension) {
            black_box(checksum(&file));
        }
        self.entries
    }

    pub(super) fn files(&self, extension: &str) -> Vec<PathBuf> {
        let found = std::fs::read_dir(self.dir.path()).unwrap();
        let paths = found.map(|file| file.unwrap().path());
        let is_wanted = |path: &PathBuf| path.extension().is_some_and(|ext| ext == extension);
        paths.filter(is_wanted).collect()
    }
}

/// The checksum of a whole file.
fn checksum(path: &Path) -> u32 {
    let mut file = File::open(path).unwrap();
    let mut buffer = vec![0; 256 << 10];
    let mut hasher = crc32fast::Hasher::new();
    loop {
        let count = file.read(&mut buffer).unwrap();
        if count == 0 {
            return hasher.finalize();
        }
        hasher.update(&buffer[..count]);
    }
}
