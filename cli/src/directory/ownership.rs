//! The owner and mode of new files, so that a command that runs as root does not take a log away
//! from the service's user.

use super::log_files;
use crate::Error;
use std::fs::{self, File, Metadata};
use std::io;
use std::path::Path;

/// The metadata of an existing log, from which new files and directories take their owner and mode.
#[derive(Clone, Debug)]
#[cfg_attr(not(unix), expect(dead_code, reason = "files inherit their ACL"))]
pub(super) struct Ownership {
    directory: Metadata,
    /// The metadata of the newest segment, or `None` if the directory has no log yet.
    segment: Option<Metadata>,
}

impl Ownership {
    pub(super) fn of(directory: &Path) -> Result<Self, Error> {
        let names = log_files(directory)?;
        let segment = names.iter().rfind(|name| name.ends_with(".log"));
        Ok(Self {
            directory: fs::metadata(directory).map_err(Error::reading(directory))?,
            segment: segment.and_then(|name| fs::metadata(directory.join(name)).ok()),
        })
    }

    /// Creates a file that must not exist yet.
    pub(super) fn create_file(&self, path: &Path) -> io::Result<File> {
        let file = File::create_new(path)?;
        #[cfg(unix)]
        self.apply_to_file(&file)?;
        Ok(file)
    }

    /// Completes the creation of an empty file that still belongs to root, because a command was
    /// killed in `create_file`.
    #[cfg(unix)]
    pub(super) fn adopt_empty_file(&self, path: &Path) -> io::Result<()> {
        use rustix::fs::{Mode, OFlags, open};
        use std::os::unix::fs::MetadataExt;
        // A symbolic or hard link must not make this change the owner of a file outside the
        // directory.
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(open(path, flags, Mode::empty())?);
        let found = file.metadata()?;
        if found.is_file() && found.nlink() == 1 && found.len() == 0 && found.uid() == 0 {
            self.apply_to_file(&file)?;
        }
        Ok(())
    }

    #[cfg(unix)]
    fn apply_to_file(&self, file: &File) -> io::Result<()> {
        use std::os::unix::fs::MetadataExt;
        match &self.segment {
            // The log may be restored from a read-only backup.
            Some(segment) => set_owner_and_mode(file, segment, (segment.mode() & 0o666) | 0o600),
            // A volume may belong to root and admit the service by its group.
            None => {
                let mode = (file.metadata()?.mode() & 0o666) | (self.directory.mode() & 0o060);
                set_owner_and_mode(file, &self.directory, mode);
            }
        }
        Ok(())
    }

    /// Creates a directory that must not exist yet.
    pub(super) fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)?;
        #[cfg(unix)]
        {
            use rustix::fs::{Mode, OFlags, open};
            use std::os::unix::fs::MetadataExt;
            // Whoever may write the parent could have put a link here, to be given its target.
            let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let directory = File::from(open(path, flags, Mode::empty())?);
            let mode = (self.directory.mode() & 0o3777) | 0o700;
            set_owner_and_mode(&directory, &self.directory, mode);
        }
        Ok(())
    }
}

/// Gives a file the `mode`, and the owner and group of `model`, as far as this process may. Only
/// root can change the owner, others can choose among their own groups, and some file systems have
/// no owners at all.
#[cfg(unix)]
fn set_owner_and_mode(file: &File, model: &Metadata, mode: u32) {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
    let _ = fchown(file, None, Some(model.gid()));
    let _ = file.set_permissions(fs::Permissions::from_mode(mode));
    let _ = fchown(file, Some(model.uid()), None);
}
