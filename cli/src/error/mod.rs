//! Why a command failed.

mod path;

use crate::setting_keys::{split_keys, strategy_keys};
use crate::text::list;
use deedbook::channel::{CommandError, StartError};
use deedbook::ids::{BrokerId, BundleId, Namespace, Position};
use deedbook::log::file::{CopyError, OpenError};
use deedbook::log::{AppendError, ReadError, SnapshotError};
use deedbook::pending::Abandoned;
use deedbook::pulsar::reports;
use deedbook::{compactor, planner, registry, sim, snapshot, storage, table};

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a command failed. Each message is one line and says what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file or directory cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// Which one.
        path: PathBuf,
        /// The reason from the system.
        source: io::Error,
    },
    /// A strategy chooses no destinations, and there is no placement to choose them.
    #[error(
        "the {strategy} strategy in mode reference chooses no destinations; choose a placement \
         with --placement"
    )]
    NobodyPlaces {
        /// Which one.
        strategy: planner::Strategy,
    },
    /// The directory has no report.
    #[error(
        "there is no load report in {}; {}",
        path.display(),
        match folder {
            Some(directory) => format!("pass one of its subdirectories, such as {}", directory.display()),
            None => "save the load report of each broker there, one file for each".to_owned(),
        }
    )]
    NoReports {
        /// The directory.
        path: PathBuf,
        /// The first directory in it, if there is one.
        folder: Option<PathBuf>,
    },
    /// The directory has more reports than a cluster can have brokers.
    #[error("there are {count} reports in {}; a cluster may have at most {max} brokers", path.display())]
    TooManyReports {
        /// The directory.
        path: PathBuf,
        /// How many it has.
        count: usize,
        /// The limit.
        max: usize,
    },
    /// A file is too large.
    #[error(
        "{} is larger than {} MiB, the limit for such a file",
        path.display(),
        bytes_max >> 20
    )]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The limit.
        bytes_max: u64,
    },
    /// A file is no load report.
    #[error(
        "{} is not a load report: {reason}; fix the file, or move it out of the directory",
        path.display()
    )]
    NoReport {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// Of the two topics with the load of a cluster one is missing.
    #[error(
        "the load of the {what} is missing; save its topic too and pass both files: pulsar-client \
         consume {topic} --subscription-name deedbook --num-messages 0"
    )]
    TopicMissing {
        /// Whose load is missing.
        what: &'static str,
        /// The topic with it.
        topic: &'static str,
    },
    /// The load inputs are readable one by one, but unusable together.
    #[error("{0}")]
    NoLoadInput(String),
    /// The reports cannot be combined into a cluster.
    #[error(transparent)]
    Cluster(#[from] reports::Error),
    /// The settings of the planner are invalid.
    #[error(transparent)]
    Planner(#[from] planner::Error),
    /// A setting of a strategy is invalid.
    #[error("--set {key}={value}: {reason} ({strategy}){}", strategy_keys(reason, *strategy))]
    NoSetting {
        /// Which setting.
        key: String,
        /// The value.
        value: String,
        /// The strategy.
        strategy: planner::Strategy,
        /// The reason.
        reason: String,
    },
    /// A flag does not go with another one.
    #[error("{flag} {reason}")]
    Apart {
        /// The flag.
        flag: &'static str,
        /// Why not, and what to do.
        reason: &'static str,
    },
    /// A setting of splits is invalid.
    #[error("--set-split {key}={value}: {reason}{}", split_keys(reason))]
    NoSplitSetting {
        /// Which setting.
        key: String,
        /// The value.
        value: String,
        /// The reason.
        reason: String,
    },
    /// A file of constraints is invalid.
    #[error("{} is not a valid constraints file: {reason}", path.display())]
    NoConstraints {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A `broker.conf` is invalid.
    #[error("{} cannot be used as a broker.conf: {reason}", path.display())]
    NoBrokerConf {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// No report has this broker, bundle or topic.
    #[error("no report has {name}; --explain takes the full name of a broker, a bundle or a topic")]
    NothingToExplain {
        /// The name.
        name: String,
    },
    /// No report has this broker, but some have one that may be meant.
    #[error(
        "no report has {name}; --{flag} takes the full name, such as {}",
        list(fitting)
    )]
    NoSuchBroker {
        /// The flag that names it.
        flag: &'static str,
        /// The name.
        name: BrokerId,
        /// The brokers that may be meant.
        fitting: Vec<BrokerId>,
    },
    /// A file of profiles is invalid.
    #[error("{} is not a valid profiles file: {reason}", path.display())]
    NoProfiles {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A table of time, shard and load is invalid or ambiguous.
    #[error("{} cannot be used as a table of load: {reason}", path.display())]
    NoLoadTable {
        /// The file.
        path: PathBuf,
        /// The reason, with its line.
        reason: String,
    },
    /// A scenario file is invalid.
    #[error("{} is not a valid scenario: {reason}", path.display())]
    NoScenario {
        /// The file.
        path: PathBuf,
        /// The reason, in one line.
        reason: String,
    },
    /// The file for the page of a comparison is the scenario itself.
    #[error("--report would replace the scenario {}; choose another file", path.display())]
    ReportIsScenario {
        /// The file.
        path: PathBuf,
    },
    /// The file for the page of a comparison has something else in it.
    #[error(
        "--report would replace {}, which is not an HTML page; choose another file",
        path.display()
    )]
    ReportIsNoPage {
        /// The file.
        path: PathBuf,
    },
    /// The directory for a new log is not empty.
    #[error("{} is not empty; choose an empty or new directory", path.display())]
    FolderInUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory for a temporary log cannot be created.
    #[error("cannot create a temporary directory: {0}; choose one with --log")]
    Temporary(#[source] io::Error),
    /// A simulation failed.
    #[error(transparent)]
    Play(#[from] sim::run::Error),
    /// A scenario is invalid.
    #[error(transparent)]
    Scenario(#[from] sim::scenario::Error),
    /// A directory has no log.
    #[error("{} holds no log", path.display())]
    NoLog {
        /// The directory.
        path: PathBuf,
    },
    /// A log cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The directory of a log cannot be used.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// A record of a log cannot be read.
    #[error(transparent)]
    Record(#[from] ReadError),
    /// A log refuses an entry.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A snapshot of a log cannot be read or written.
    #[error(transparent)]
    LogSnapshot(#[from] SnapshotError),
    /// The content of a snapshot cannot be read or written.
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    /// A log cannot be copied.
    #[error(transparent)]
    Copy(#[from] CopyError),
    /// Ownership at this position can no longer be rebuilt.
    #[error("position {position} was trimmed; ownership is known from position {oldest} on")]
    TrimmedAway {
        /// The position.
        position: Position,
        /// The lowest position at which ownership is known.
        oldest: Position,
    },
    /// The records at this position were trimmed.
    #[error("position {position} was trimmed; the log begins at position {first}")]
    NotRetained {
        /// The position.
        position: Position,
        /// The first position that is retained.
        first: Position,
    },
    /// The log ends before this position.
    #[error("there is no position {position} yet; the log ends at position {last}")]
    NotWritten {
        /// The position.
        position: Position,
        /// The last position.
        last: Position,
    },
    /// An interrupted run left its temporary directory.
    #[error(
        "{} exists, left by an interrupted run; check it and remove it",
        path.display()
    )]
    InTheWay {
        /// The directory.
        path: PathBuf,
    },
    /// A log has neither its first records nor an intact snapshot.
    #[error("{gap}; no snapshot is intact, so restore a backup with `deedbook log restore`")]
    BeyondRepair {
        /// The records that are missing.
        gap: deedbook::log::ReadError,
    },
    /// The time does not bound the positions that a log may have issued since a backup.
    #[error(
        "position {end} of the log is ahead of this machine's clock, in microseconds, so a new log \
         could repeat fencing tokens; correct the clock, or pass --above with the highest position \
         that was ever issued"
    )]
    AheadOfClock {
        /// The position at which the log would continue.
        end: Position,
    },
    /// A file cannot be renamed.
    #[error("cannot rename {} to {}: {source}", from.display(), to.display())]
    Rename {
        /// Its old name.
        from: PathBuf,
        /// Its new name.
        to: PathBuf,
        /// The reason from the system.
        source: io::Error,
    },
    /// A command that needs the files of a log was given an address.
    #[error(
        "{} is not a directory, and this command needs log files; `deedbook log dump` and `log \
         history` read an address, and `log copy` copies the current ownership to or from one",
        address.display()
    )]
    OnlyFiles {
        /// The address.
        address: PathBuf,
    },
    /// This build has no support for etcd.
    #[error(
        "{} needs etcd support; install the command with the feature `etcd`",
        address.display()
    )]
    NoEngine {
        /// The address.
        address: PathBuf,
    },
    /// No engine handles addresses of this kind.
    #[error("unknown scheme {scheme}://; expected a directory, postgres://, etcd:// or etcds://")]
    UnknownScheme {
        /// The scheme.
        scheme: String,
    },
    /// An argument resembles a connection string. It is not repeated, as it may hold a password.
    #[error("invalid address; write it as postgres://USER:PASSWORD@HOST/DATABASE")]
    MalformedAddress,
    /// An etcd address has a password, which the command's output would repeat.
    #[error("invalid address; give etcd's user and password in ETCDCTL_USER and ETCDCTL_PASSWORD")]
    PasswordInEtcdAddress,
    /// PostgreSQL cannot be reached, or has no log there.
    #[error(transparent)]
    Postgres(#[from] deedbook_postgres::Error),
    /// The address for a new log has one already.
    #[error("there is already a log at {}; choose another prefix or schema", address.display())]
    AddressInUse {
        /// The address.
        address: PathBuf,
    },
    /// A command that changes a cluster was given a directory.
    #[error(
        "{} is a log directory, which can only be inspected, because one process owns it; \
         commands need a cluster on PostgreSQL or etcd",
        address.display()
    )]
    OnlyLook {
        /// The directory.
        address: PathBuf,
    },
    /// There is no cluster at an address, or it cannot be joined.
    #[error("{reason}; {advice}")]
    NoCluster {
        /// The reason.
        reason: String,
        /// What to do.
        advice: &'static str,
    },
    /// The page of a cluster is for this machine only.
    #[error(
        "{address} is reachable from other machines, and the page has no authentication; listen \
         on 127.0.0.1, and use ssh -L for remote access"
    )]
    NotLocal {
        /// The address.
        address: SocketAddr,
    },
    /// Nothing can be served at an address.
    #[error("cannot listen on {address}: {reason}; choose another port with --listen")]
    NoPort {
        /// The address.
        address: SocketAddr,
        /// The reason from the system.
        reason: String,
    },
    /// No broker reports its load.
    #[error(
        "no broker of {} reports its load; call `Channel::report` once a minute, or use \
         --strategy count",
        address.display()
    )]
    NoLoad {
        /// The cluster.
        address: PathBuf,
    },
    /// No live broker has this name.
    #[error("no broker {name} is alive; live brokers: {}", list(known))]
    NoMember {
        /// The name.
        name: BrokerId,
        /// The live brokers.
        known: Vec<BrokerId>,
    },
    /// There is no such namespace.
    #[error("there is no namespace {namespace}; known namespaces: {}", list(known))]
    NoNamespace {
        /// The name.
        namespace: Namespace,
        /// Some that exist.
        known: Vec<Namespace>,
    },
    /// There is no such job.
    #[error("there is no job {name}; --keep applies only to jobs")]
    NoJob {
        /// The name.
        name: Namespace,
    },
    /// A name that is to be deleted is ambiguous.
    #[error(
        "{name} is both a job and a namespace; pass --keep 0 to delete the job, or --namespace to \
         delete the namespace"
    )]
    JobAndNamespace {
        /// The name.
        name: Namespace,
    },
    /// A command about one bundle was given a name that matches several.
    #[error("{name} matches several bundles; choose one: {}", list(bundles))]
    SeveralBundles {
        /// The name.
        name: String,
        /// Some of them.
        bundles: Vec<BundleId>,
    },
    /// A command that changes a bundle was given a key range that no bundle has.
    #[error("there is no bundle {name}; did you mean {nearest}?")]
    InexactBundle {
        /// The name.
        name: BundleId,
        /// The bundle with the most similar name.
        nearest: BundleId,
    },
    /// A command that changes a bundle was given a name that may be a mistyped key range or key.
    #[error(
        "{name} is neither a bundle nor a key; did you mean {nearest}? For a topic of that name, \
         write persistent://{name}"
    )]
    MistypedBundle {
        /// The name.
        name: String,
        /// The bundle with the most similar name.
        nearest: BundleId,
    },
    /// A bundle has fewer keys than it should get parts.
    #[error("{bundle} has too few keys for {parts} parts; choose fewer")]
    TooSmall {
        /// The bundle.
        bundle: BundleId,
        /// How many parts were asked for.
        parts: u32,
    },
    /// The log has no history for this time.
    #[error(
        "the log has no history for {at}{}",
        match from {
            Some(from) => format!("; its history starts at {from}"),
            None => ": brokers of release 0.1.0 write no timestamps; \
                     see `deedbook log history`".to_owned(),
        }
    )]
    NoHistory {
        /// The time.
        at: String,
        /// The start of its history.
        from: Option<String>,
    },
    /// A user gives too many commands at once.
    #[error("{user} already has {max} commands running; wait for one to finish")]
    TooManyOperators {
        /// The user.
        user: String,
        /// The limit.
        max: u32,
    },
    /// The threads for taking part in a cluster cannot be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A command was not carried out.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// A wait ended because the connection did.
    #[error("the connection to the cluster was closed; check its status, and try again")]
    Disconnected(#[from] Abandoned),
    /// A log on etcd does not answer.
    #[error("the log is not responding; check that its servers are running")]
    Silent,
    /// An address is invalid.
    #[cfg(feature = "etcd")]
    #[error(transparent)]
    Address(#[from] deedbook_etcd::NotAnAddress),
    /// etcd cannot be reached, or has no log there.
    #[cfg(feature = "etcd")]
    #[error(transparent)]
    Etcd(#[from] deedbook_etcd::Error),
    /// The name of a broker is invalid.
    #[error(transparent)]
    Name(#[from] deedbook::ids::Error),
    /// The user pressed Ctrl-C.
    #[error("interrupted")]
    Interrupted,
    /// Ownership cannot be rebuilt from a log.
    #[error(transparent)]
    Table(#[from] table::Error),
    /// A log cannot be compacted.
    #[error(transparent)]
    Compact(#[from] compactor::Error),
    /// A file for an import has no events.
    #[error("{} has no events; check the command that wrote it", path.display())]
    NoEvents {
        /// The file.
        path: PathBuf,
    },
    /// The rules accept none of the events.
    #[error("the rules {rules} accept none of these events; choose others with --rules")]
    NothingAccepted {
        /// The rules.
        rules: deedbook::pulsar::ownership::RuleSet,
    },
    /// The events lack the compacted part of their topic.
    #[error("no log was written: {0}")]
    MissingHistory(String),
    /// The imported events cannot become a log.
    #[error("cannot create a log from these events: {0}; run without --out to see all problems")]
    Founding(#[from] deedbook::pulsar::ownership::ImportError),
    /// An entry of a new log was rejected.
    #[error("an entry of the new log was rejected: {0}")]
    Founded(#[source] deedbook::state::Rejection),
    /// A file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Unwritable {
        /// Which one.
        path: PathBuf,
        /// The reason from the system.
        source: io::Error,
    },
    /// The members of a log cannot be written.
    #[error(transparent)]
    Registry(#[from] registry::Error),
    /// Another process is the leader of the log.
    #[error("another process is the leader of this log; stop the broker that has it open")]
    NotLeading,
    /// The output cannot be written.
    #[error("cannot write the output: {0}")]
    Write(#[source] io::Error),
}
