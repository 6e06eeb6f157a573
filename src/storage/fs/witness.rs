//! Witnesses: empty files that a process keeps locked until it exits
//! ([Failover](crate::guide::failures#failover)).
//!
//! A witness is identified by the text `NAME BOOT_ID DEVICE INODE`. The kernel reuses neither
//! number while the file is open, so no copy of a live process's witness has the same id.

use super::read_kernel_file;
use crate::clock::UnixTime;
use crate::ids::LogId;
use rustix::fs::{AtFlags, Dir, FlockOperation, Mode, OFlags, Timespec, Timestamps, UTIME_NOW};
use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

/// The file systems on which a live process cannot lose its lock, by their `statfs` magic numbers.
/// On NFS, SMB and FUSE, a server or a daemon can drop it.
const LOCAL_FILE_SYSTEMS: [u32; 6] = [
    0x0102_1994, // tmpfs
    0x0000_ef53, // ext2, ext3 and ext4
    0x5846_5342, // XFS
    0x9123_683e, // Btrfs
    0x2fc1_2fc1, // ZFS
    0x794c_7630, // overlayfs
];

/// The number of hexadecimal digits in each part of a witness file's name, which is the log's ID, a
/// hyphen and a random number.
const NAME_PART_DIGITS: usize = 32;

/// An open directory of witness files, which processes keep locked until they exit. Its owner, mode
/// and file system have been checked.
#[derive(Debug)]
pub(crate) struct WitnessDir {
    directory: File,
    identity: &'static Identity,
}

/// A witness file, which a process keeps locked until it exits, as it was when it was examined.
#[derive(Debug)]
pub(crate) struct Witness {
    pub(crate) id: String,
    /// Whether the file's lock is free, which proves that its process has exited. This never
    /// changes back.
    pub(crate) has_exited: bool,
    /// The time since the file's modification time was last updated.
    pub(crate) age: Duration,
}

/// The boot ID of this machine, and the user ID of this process.
#[derive(Debug)]
struct Identity {
    boot_id: String,
    user: u32,
}

impl WitnessDir {
    /// Returns the default witness directory, `deedbook-UID` in the temporary directory, or `None`
    /// if there is no temporary directory or the user is unknown.
    pub(crate) fn default_path() -> Option<PathBuf> {
        let name = format!("deedbook-{}", Identity::get()?.user);
        let parent = std::env::temp_dir();
        parent.is_dir().then(|| parent.join(name))
    }

    /// Opens the directory, and creates it first if necessary.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        match Self::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                DirBuilder::new().recursive(true).mode(0o700).create(path)?;
                Self::open(path)
            }
            opened => opened,
        }
    }

    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let unsuitable = |reason: &str| Err(io::Error::other(reason));
        let Some(identity) = Identity::get() else {
            return unsuitable("the boot id or the user id cannot be read from /proc");
        };

        // With a trailing slash, the kernel would follow a link despite `NOFOLLOW`.
        let path = path.components().as_path();
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = match rustix::fs::open(path, flags, Mode::empty()) {
            Err(_) if path.is_symlink() => return unsuitable("it is a symbolic link"),
            opened => File::from(opened?),
        };

        let metadata = directory.metadata()?;
        if metadata.uid() != identity.user {
            return unsuitable("it belongs to another user");
        }
        if metadata.mode() & 0o077 != 0 {
            return unsuitable("its mode must be 0700");
        }
        // The width and the sign of this field depend on the architecture.
        let file_system = rustix::fs::fstatfs(&directory)?.f_type as u32;
        if !LOCAL_FILE_SYSTEMS.contains(&file_system) {
            return unsuitable("its file system must be tmpfs, ext4, XFS, Btrfs, ZFS or overlayfs");
        }
        Ok(Self {
            directory,
            identity,
        })
    }

    /// Returns the witness file with the ID `id`, or `None` if this directory does not hold that
    /// exact file, as for a process on another host.
    pub(crate) fn find(&self, id: &str) -> Option<Witness> {
        // The members on other hosts cost no system call.
        if !id.contains(&self.identity.boot_id) {
            return None;
        }
        self.examine(name_of(id)).filter(|found| found.id == id)
    }

    /// Returns all readable witness files in the directory, whichever log they belong to.
    pub(crate) fn list(&self) -> Vec<Witness> {
        let entries = Dir::read_from(&self.directory).into_iter().flatten();
        entries
            .map_while(Result::ok)
            .filter_map(|entry| self.examine(entry.file_name().to_str().ok()?))
            .collect()
    }

    /// Creates a witness that stays locked until this process exits. Returns its id.
    pub(crate) fn add(&self, log: LogId) -> io::Result<String> {
        let name = format!("{log}-{}", LogId::random());
        // The file gets its name only when it is locked. Otherwise another process could find it
        // unlocked, and take this one for dead.
        let draft = format!("{name}.new");
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
        let mode = Mode::RUSR | Mode::WUSR;
        let file = File::from(rustix::fs::openat(&self.directory, &draft, flags, mode)?);
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        rustix::fs::renameat(&self.directory, &draft, &self.directory, &name)?;
        let id = self.id_of(&name, &file.metadata()?);

        // The application's requests and tasks can outlive any value of ours, so only the kernel
        // may close this file.
        std::mem::forget(file);
        Ok(id)
    }

    /// Hard-links this process's witness file under a new name for another log. Returns the new
    /// witness ID, or `None` if linking fails.
    pub(crate) fn link(&self, own: &Witness, log: LogId) -> Option<String> {
        let directory = &self.directory;
        let (old_name, file) = own.id.split_once(' ')?;
        let name = format!("{log}-{}", LogId::random());
        rustix::fs::linkat(directory, old_name, directory, &name, AtFlags::empty()).ok()?;
        Some(format!("{name} {file}"))
    }

    /// Makes a witness look recently used, so that cleaners of old files leave it alone.
    pub(crate) fn touch(&self, witness: &Witness) {
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_NOW,
        };
        let times = Timestamps {
            last_access: now,
            last_modification: now,
        };
        let name = name_of(&witness.id);
        let _ = rustix::fs::utimensat(&self.directory, name, &times, AtFlags::SYMLINK_NOFOLLOW);
    }

    /// Removes a witness file. Errors are ignored, because another process may have removed it
    /// first.
    pub(crate) fn remove(&self, witness: &Witness) {
        let _ = rustix::fs::unlinkat(&self.directory, name_of(&witness.id), AtFlags::empty());
    }

    fn examine(&self, name: &str) -> Option<Witness> {
        if !is_witness_name(name) {
            return None;
        }
        // Opening a FIFO would block.
        let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&self.directory, name, flags, Mode::empty());
        let file = File::from(file.ok()?);
        let metadata = file.metadata().ok().filter(std::fs::Metadata::is_file)?;
        let touched_at = UnixTime::new(metadata.mtime().try_into().unwrap_or(0));
        Some(Witness {
            id: self.id_of(name, &metadata),
            // The lock is shared, so that two observers do not take each other for the owner.
            has_exited: rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared).is_ok(),
            age: UnixTime::now().since(touched_at),
        })
    }

    fn id_of(&self, name: &str, file: &std::fs::Metadata) -> String {
        let boot_id = &self.identity.boot_id;
        format!("{name} {boot_id} {} {}", file.dev(), file.ino())
    }
}

impl Witness {
    pub(crate) fn belongs_to(&self, log: LogId) -> bool {
        self.id.starts_with(&log.to_string())
    }
}

impl Identity {
    fn get() -> Option<&'static Self> {
        static IDENTITY: OnceLock<Option<Identity>> = OnceLock::new();
        IDENTITY.get_or_init(Self::read).as_ref()
    }

    fn read() -> Option<Self> {
        let boot_id = read_kernel_file(Path::new("/proc/sys/kernel/random/boot_id"))?;
        let status = read_kernel_file(Path::new("/proc/self/status"))?;
        let users = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
        Some(Self {
            boot_id: boot_id.split_whitespace().next()?.to_owned(),
            // The last of the four ids is the one that owns new files.
            user: users.split_whitespace().last()?.parse().ok()?,
        })
    }
}

fn name_of(id: &str) -> &str {
    id.split(' ').next().unwrap_or(id)
}

/// Returns whether `name` has the exact form of a witness file's name. Names come from the
/// registry, and must not lead out of the directory. The exact form also keeps the cleanup away
/// from the user's own files.
fn is_witness_name(name: &str) -> bool {
    let is_number = |part: &str| {
        part.len() == NAME_PART_DIGITS && part.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    name.split_once('-')
        .is_some_and(|(log, random)| is_number(log) && is_number(random))
}
