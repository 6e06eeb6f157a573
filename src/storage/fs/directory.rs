//! The operations on the names in a directory.
//!
//! A rename or a changed link can give a path another meaning at any time, even just after a check.
//! So on Linux, a writer names its files relative to the descriptor that it has locked. On the
//! other systems, which are for development, it relies on the check alone.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

/// A directory, as resolved for one operation.
pub(super) struct Directory<'a> {
    pub(super) path: &'a Path,
    /// The descriptor of the locked directory. Only a writer has one.
    #[cfg_attr(
        not(target_os = "linux"),
        expect(dead_code, reason = "only the path is used")
    )]
    pub(super) descriptor: Option<Arc<fs::File>>,
}

/// How a file is opened.
#[derive(Clone, Copy)]
pub(super) enum OpenMode {
    Read,
    ReadWrite,
    /// Create the file for reading and writing. It must not exist yet.
    CreateNew,
    /// Open the file for writing, and create it if needed. An existing file keeps its content.
    WriteOrCreate,
}

impl Directory<'_> {
    pub(super) fn list(&self) -> io::Result<Vec<OsString>> {
        #[cfg(target_os = "linux")]
        if let Some(descriptor) = &self.descriptor {
            return relative::list(descriptor);
        }
        fs::read_dir(self.path)?
            .map(|entry| Ok(entry?.file_name()))
            .collect()
    }

    pub(super) fn open(&self, name: &str, mode: OpenMode) -> io::Result<fs::File> {
        #[cfg(target_os = "linux")]
        if let Some(descriptor) = &self.descriptor {
            return relative::open(descriptor, name, mode);
        }
        let mut options = fs::OpenOptions::new();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::ReadWrite => options.read(true).write(true),
            OpenMode::CreateNew => options.read(true).write(true).create_new(true),
            OpenMode::WriteOrCreate => options.write(true).create(true).truncate(false),
        };
        options.open(self.path.join(name))
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if let Some(descriptor) = &self.descriptor {
            return Ok(rustix::fs::renameat(descriptor, from, descriptor, to)?);
        }
        fs::rename(self.path.join(from), self.path.join(to))
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if let Some(descriptor) = &self.descriptor {
            use rustix::fs::{AtFlags, unlinkat};
            return Ok(unlinkat(descriptor, name, AtFlags::empty())?);
        }
        fs::remove_file(self.path.join(name))
    }
}

#[cfg(target_os = "linux")]
mod relative {
    use super::OpenMode;
    use rustix::fs::{Dir, Mode, OFlags, openat};
    use rustix::io::retry_on_intr;
    use std::ffi::{OsStr, OsString};
    use std::os::unix::ffi::OsStrExt;
    use std::{fs, io};

    pub(super) fn list(directory: &fs::File) -> io::Result<Vec<OsString>> {
        let mut names = Vec::new();
        // Threads that shared a descriptor would also share its position.
        for entry in Dir::new(open(directory, ".", OpenMode::Read)?)? {
            names.push(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned());
        }
        names.retain(|name| name != "." && name != "..");
        Ok(names)
    }

    pub(super) fn open(directory: &fs::File, name: &str, mode: OpenMode) -> io::Result<fs::File> {
        let flags = match mode {
            OpenMode::Read => OFlags::RDONLY,
            OpenMode::ReadWrite => OFlags::RDWR,
            OpenMode::CreateNew => OFlags::RDWR | OFlags::CREATE | OFlags::EXCL,
            OpenMode::WriteOrCreate => OFlags::WRONLY | OFlags::CREATE,
        };
        let permissions = Mode::from_raw_mode(0o666);
        let open = || openat(directory, name, flags | OFlags::CLOEXEC, permissions);
        Ok(retry_on_intr(open)?.into())
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn path_that_changes_after_its_check_is_not_followed() {
        let [locked, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let directory = Directory {
            path: other.path(),
            descriptor: Some(Arc::new(fs::File::open(&locked).unwrap())),
        };
        directory.open("a", OpenMode::CreateNew).unwrap();
        directory.open("b", OpenMode::WriteOrCreate).unwrap();
        directory.rename("a", "c").unwrap();
        directory.remove("b").unwrap();

        assert_eq!(directory.list().unwrap(), ["c"]);
        assert!(locked.path().join("c").exists());
        assert_eq!(fs::read_dir(&other).unwrap().count(), 0);
    }
}
