//! A section: the cases that are compared under one name.

use super::case::Case;
use std::path::PathBuf;

/// Cases that are compared under one name.
#[derive(Debug)]
pub struct Section {
    /// The section's name on the command line.
    pub name: &'static str,
    /// What the section measures, in a sentence.
    pub what: &'static str,
    /// Builds the section's cases.
    pub cases: fn(&Setting) -> Vec<Case>,
}

/// How much is measured, and where files are written.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Whether the run only shows that everything works.
    pub is_quick: bool,
    /// How often each subject is measured.
    pub rounds: usize,
    /// The directory for scratch directories.
    pub dir: PathBuf,
    /// Only cases whose names contain this text are measured.
    pub only: String,
    /// Where the section `open` keeps its stores for later runs, if anywhere.
    pub keep: Option<PathBuf>,
    /// The program `compare`, for measurements that need a new process.
    pub program: PathBuf,
}

/// How often each subject is measured by default.
pub const ROUNDS: usize = 7;

impl Setting {
    /// A full measurement, with files in the system's directory for temporary files.
    #[must_use]
    pub fn full() -> Self {
        Self {
            is_quick: false,
            rounds: ROUNDS,
            dir: std::env::temp_dir(),
            only: String::new(),
            keep: None,
            program: std::env::current_exe().unwrap(),
        }
    }

    /// One round with very little work, which shows that everything runs.
    #[must_use]
    pub fn quick() -> Self {
        Self {
            is_quick: true,
            rounds: 1,
            ..Self::full()
        }
    }

    /// The count for a full measurement, or for a quick one.
    #[must_use]
    pub const fn count(&self, full: usize, quick: usize) -> usize {
        if self.is_quick { quick } else { full }
    }

    /// A new directory, which is removed when the returned value is dropped.
    ///
    /// # Panics
    ///
    /// If it cannot be created.
    #[must_use]
    pub fn scratch(&self) -> tempfile::TempDir {
        tempfile::tempdir_in(&self.dir).unwrap()
    }
}
