//! Adds paths to I/O errors.

use super::Error;
use std::io;
use std::path::Path;

impl Error {
    /// Adds the path to the error of a read.
    pub(crate) fn reading(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| {
            let path = path.to_owned();
            Self::Unreadable { path, source }
        }
    }

    /// Adds the path to the error of a write.
    pub(crate) fn writing(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| {
            let path = path.to_owned();
            Self::Unwritable { path, source }
        }
    }
}
