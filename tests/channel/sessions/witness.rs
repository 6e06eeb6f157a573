//! What counts as proof that a process has exited. The tests play the other process: they create its
//! witness, and register its session. `engines/postgres/tests/failover` has real broker processes.
//!
//! A broker examines all witnesses before it registers, so it has decided once it is ready.

use deedbook::clock::ManualClock;
use deedbook::ids::{Holder, LogId};
use deedbook::log::{MemoryLog, SessionEnd};
use deedbook::registry::{GuestRegistry, LogRegistry, Registration, Registry};
use deedbook::{Channel, Cluster};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;

const TTL: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(60);
const LOG: LogId = LogId::new(0xa);
const OTHER_LOG: LogId = LogId::new(0xb);

/// The fields of the `witness` line in a session's metadata.
#[derive(Clone)]
struct Witness {
    name: String,
    boot_id: String,
    device: u64,
    inode: u64,
}

struct Host {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    directory: TempDir,
}

impl Host {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::default());
        let log = Arc::new(MemoryLog::new(LOG, clock.clone()));
        let registry = Arc::new(LogRegistry::new(log.clone(), clock.clone(), TTL));
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(&directory, Permissions::from_mode(0o700)).unwrap();
        Self {
            cluster: Cluster::on(log, registry, clock.clone()),
            clock,
            directory,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn file_count(&self) -> usize {
        fs::read_dir(&self.directory).unwrap().count()
    }

    fn has_expired(&self, holder: &Holder) -> bool {
        let members = self.cluster.registry().members().unwrap();
        !members.is_alive(holder.session) && members.end_of(holder) == SessionEnd::Expired
    }

    /// Creates the file that an exited process leaves behind.
    fn unlocked_witness(&self, log: LogId) -> Witness {
        self.unlocked_file(&format!("{log}-{}", LogId::random()))
    }

    fn unlocked_file(&self, name: &str) -> Witness {
        let file = File::create(self.path(name)).unwrap().metadata().unwrap();
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
        Witness {
            name: name.to_owned(),
            boot_id: boot_id.trim().to_owned(),
            device: file.dev(),
            inode: file.ino(),
        }
    }

    fn register(&self, broker: &str, witness: &Witness) -> Holder {
        register(&**self.cluster.registry(), broker, witness)
    }

    fn start_in(&self, directory: &Path) -> Channel {
        let builder = Channel::join(self.cluster.clone(), "observer".parse().unwrap());
        let broker = builder.witness_dir(Some(directory.into())).start().unwrap();
        assert!(broker.wait_ready(TIMEOUT));
        broker
    }

    /// Starts and closes a broker, which examines the witnesses of this host when it starts.
    fn examine(&self) {
        let broker = self.start_in(self.directory.path());
        assert_eq!(broker.status().problems, [""; 0]);
        broker.close(TIMEOUT).wait().unwrap();
    }
}

fn register(registry: &dyn Registry, broker: &str, witness: &Witness) -> Holder {
    let Witness {
        name,
        boot_id,
        device,
        inode,
    } = witness;
    let text = format!("version 1\nwitness {name} {boot_id} {device} {inode}");
    let broker = broker.parse().unwrap();
    let session = registry.register_with_metadata(&broker, Registration::default(), &text);
    Holder::new(broker, session.unwrap())
}

#[test]
fn only_the_same_file_in_the_same_boot_is_proof() {
    let host = Host::new();
    let witness = host.unlocked_witness(LOG);
    let register_changed = |broker, change: fn(&mut Witness)| {
        let mut witness = witness.clone();
        change(&mut witness);
        host.register(broker, &witness)
    };
    let in_doubt = [
        register_changed("other-boot", |it| {
            it.boot_id = "00000000-0000-4000-8000-000000000000".into();
        }),
        register_changed("other-device", |it| it.device += 1),
        register_changed("other-inode", |it| it.inode += 1),
        register_changed("path", |it| it.name.insert_str(0, "./")),
        register_changed("no-name", |it| it.name.clear()),
    ];
    let dead = host.register("dead", &witness);

    host.examine();
    assert!(host.has_expired(&dead));
    for holder in in_doubt {
        assert!(!host.has_expired(&holder), "{holder:?}");
    }
}

#[test]
fn symbolic_link_is_no_proof() {
    let host = Host::new();
    let witness = host.unlocked_witness(LOG);
    fs::rename(host.path(&witness.name), host.path("moved")).unwrap();
    symlink("moved", host.path(&witness.name)).unwrap();
    let holder = host.register("linked", &witness);
    host.examine();
    assert!(!host.has_expired(&holder));
}

#[test]
fn forked_child_delays_the_proof_until_it_exits() {
    let host = Host::new();
    let witness = host.unlocked_witness(LOG);
    let file = File::open(host.path(&witness.name)).unwrap();
    file.lock().unwrap();
    // The child inherits the descriptor, as after `fork`, and this process closes its own.
    let mut child = Command::new("cat")
        .stdin(Stdio::piped())
        .stdout(file)
        .spawn()
        .unwrap();
    let parent = host.register("parent", &witness);
    host.examine();
    assert!(!host.has_expired(&parent));

    child.wait().unwrap();
    // A child of another test may hold a copy until it calls `exec`.
    File::open(host.path(&witness.name))
        .unwrap()
        .lock_shared()
        .unwrap();
    host.examine();
    assert!(host.has_expired(&parent));
}

#[test]
fn brake_lasts_six_ttls() {
    let host = Host::new();
    let first = host.register("first", &host.unlocked_witness(LOG));
    host.examine();
    assert!(host.has_expired(&first));

    let moment = Duration::from_secs(1);
    host.clock.advance(TTL * 6 - moment);
    let second = host.register("second", &host.unlocked_witness(LOG));
    host.examine();
    assert!(!host.has_expired(&second));

    host.clock.advance(moment);
    host.examine();
    assert!(host.has_expired(&second));
}

/// An ordinary expiry also suspends fast failover, which therefore stays off for as long as brokers
/// keep dying.
#[test]
fn lease_that_runs_out_applies_the_brake() {
    let host = Host::new();
    let lost = host.register("lost", &host.unlocked_witness(LOG));
    host.clock.advance(TTL);
    assert!(host.has_expired(&lost));

    let crashed = host.register("crashed", &host.unlocked_witness(LOG));
    host.examine();
    assert!(!host.has_expired(&crashed));
}

#[test]
fn guests_have_no_witness() {
    let host = Host::new();
    let builder = Channel::guest(host.cluster.clone(), "proxy".parse().unwrap());
    let proxy = builder.witness_dir(Some(host.path(""))).start().unwrap();
    assert!(proxy.wait_ready(TIMEOUT));
    assert_eq!(host.file_count(), 0);

    let registry = GuestRegistry::new(Arc::clone(host.cluster.registry()));
    let tool = register(&registry, "tool", &host.unlocked_witness(LOG));
    host.examine();
    assert!(!host.has_expired(&tool));
    registry.expire(tool.session).unwrap();
    assert!(host.has_expired(&tool));
}

#[test]
fn cleanup_removes_only_witnesses_that_nobody_needs() {
    let host = Host::new();
    let open_aged = |witness: &Witness| {
        let file = File::open(host.path(&witness.name)).unwrap();
        file.set_modified(UNIX_EPOCH).unwrap();
        file
    };
    let without_session = host.unlocked_witness(LOG);
    let of_other_log = host.unlocked_witness(OTHER_LOG);
    let abandoned = host.unlocked_witness(OTHER_LOG);
    open_aged(&abandoned);
    let of_user = host.unlocked_file("2024-01");
    open_aged(&of_user);
    let locked = host.unlocked_witness(LOG);
    let lock = open_aged(&locked);
    lock.lock().unwrap();

    host.examine();
    let exists = |witness: Witness| host.path(&witness.name).exists();
    assert_eq!([without_session, abandoned].map(exists), [false; 2]);
    assert_eq!([of_other_log, of_user, locked].map(exists), [true; 3]);
}

#[test]
fn process_reuses_its_witness_and_replaces_a_deleted_one() {
    let host = Host::new();
    host.examine();
    let entry = fs::read_dir(&host.directory).unwrap().next().unwrap();
    let witness = File::open(entry.unwrap().path()).unwrap();
    assert!(
        witness.try_lock_shared().is_err(),
        "the lock outlasts the broker"
    );

    witness.set_modified(UNIX_EPOCH).unwrap();
    host.examine();
    assert_eq!(host.file_count(), 1);
    assert!(witness.metadata().unwrap().mtime() > 0, "it was touched");

    fs::remove_dir_all(&host.directory).unwrap();
    host.examine();
    assert_eq!(host.file_count(), 1);
}

#[test]
fn unusable_directory_is_a_problem_that_names_the_cause() {
    let host = Host::new();
    fs::create_dir(host.path("shared")).unwrap();
    fs::set_permissions(host.path("shared"), Permissions::from_mode(0o755)).unwrap();
    symlink(".", host.path("link")).unwrap();
    File::create(host.path("file")).unwrap();
    fs::create_dir(host.path("foreign")).unwrap();
    // Only root can give a directory away. For other users, `/` is foreign.
    let foreign = match chown(host.path("foreign"), Some(4242), None) {
        Ok(()) => host.path("foreign"),
        Err(_) => PathBuf::from("/"),
    };

    for (directory, cause) in [
        (host.path("shared"), "mode must be 0700"),
        (host.path("link"), "symbolic link"),
        (host.path("link/"), "symbolic link"),
        (host.path("file/below"), "Not a directory"),
        (foreign, "another user"),
        // This directory is private to the user, but like NFS, procfs is not among the trusted file
        // systems.
        (PathBuf::from("/proc/self/fd"), "file system must be"),
    ] {
        let problems = host.start_in(&directory).status().problems.concat();
        assert!(problems.contains(directory.to_str().unwrap()), "{problems}");
        assert!(problems.contains(cause), "{problems}");
    }
}

#[test]
fn clusters_of_one_process_share_a_file_descriptor() {
    let host = Host::new();
    for log in (1..=5).map(LogId::new) {
        let log = Arc::new(MemoryLog::new(log, host.clock.clone()));
        let registry = Arc::new(LogRegistry::new(log.clone(), host.clock.clone(), TTL));
        let cluster = Cluster::on(log, registry, host.clock.clone());
        let builder = Channel::join(cluster, "a".parse().unwrap());
        let broker = builder.witness_dir(Some(host.path(""))).start().unwrap();
        assert!(broker.wait_ready(TIMEOUT));
    }

    assert_eq!(host.file_count(), 5);
    for entry in fs::read_dir(&host.directory).unwrap() {
        let file = File::open(entry.unwrap().path()).unwrap();
        assert_eq!(file.metadata().unwrap().nlink(), 5);
        assert!(file.try_lock_shared().is_err());
    }
}
