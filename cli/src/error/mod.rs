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
        /// The file or directory that cannot be read.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// A strategy chooses no destinations, and there is no placement to choose them.
    #[error(
        "the {strategy} strategy in mode reference chooses no destinations; choose a placement \
         with --placement"
    )]
    NobodyPlaces {
        /// The strategy that chooses no destinations.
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
        /// The directory that was searched for reports.
        path: PathBuf,
        /// The first subdirectory of `path`, if there is one.
        folder: Option<PathBuf>,
    },
    /// The directory has more reports than a cluster can have brokers.
    #[error("there are {count} reports in {}; a cluster may have at most {max} brokers", path.display())]
    TooManyReports {
        /// The directory with the reports.
        path: PathBuf,
        /// The number of files in the directory.
        count: usize,
        /// The maximum number of brokers in a cluster.
        max: usize,
    },
    /// A file is too large.
    #[error(
        "{} is larger than {} MiB, the limit for such a file",
        path.display(),
        bytes_max >> 20
    )]
    TooLarge {
        /// The file that exceeds the limit.
        path: PathBuf,
        /// The size limit that the file exceeds, in bytes.
        bytes_max: u64,
    },
    /// A file is not a valid load report.
    #[error(
        "{} is not a load report: {reason}; fix the file, or move it out of the directory",
        path.display()
    )]
    NoReport {
        /// The file that was read as a load report.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// One of the two topics in which Apache Pulsar publishes load is missing from the input.
    #[error(
        "the load of the {what} is missing; save its topic too and pass both files: pulsar-client \
         consume {topic} --subscription-name deedbook --num-messages 0"
    )]
    TopicMissing {
        /// Whose load is missing: `brokers` or `bundles`.
        what: &'static str,
        /// The name of the topic that has the missing load.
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
        /// The key that was given to `--set`.
        key: String,
        /// The value that was given for the key.
        value: String,
        /// The strategy whose setting was to change.
        strategy: planner::Strategy,
        /// Why the key or the value is invalid.
        reason: String,
    },
    /// A flag or subcommand cannot be used with the other arguments.
    #[error("{flag} {reason}")]
    Apart {
        /// The flag or subcommand that cannot be used.
        flag: &'static str,
        /// Why the combination is refused, and what to do instead.
        reason: &'static str,
    },
    /// A setting of splits is invalid.
    #[error("--set-split {key}={value}: {reason}{}", split_keys(reason))]
    NoSplitSetting {
        /// The key that was given to `--set-split`.
        key: String,
        /// The value that was given for the key.
        value: String,
        /// Why the key or the value is invalid.
        reason: String,
    },
    /// A file of constraints is invalid.
    #[error("{} is not a valid constraints file: {reason}", path.display())]
    NoConstraints {
        /// The file that was given to `--constraints`.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// A `broker.conf` is invalid.
    #[error("{} cannot be used as a broker.conf: {reason}", path.display())]
    NoBrokerConf {
        /// The file that was given to `--broker-conf`.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// No load report has the broker, bundle or topic that was given to `--explain`.
    #[error("no report has {name}; --explain takes the full name of a broker, a bundle or a topic")]
    NothingToExplain {
        /// The name that was given to `--explain`.
        name: String,
    },
    /// The named broker is not in the load reports, but brokers with similar names are.
    #[error(
        "no report has {name}; --{flag} takes the full name, such as {}",
        list(fitting)
    )]
    NoSuchBroker {
        /// The flag that names the broker, without its dashes.
        flag: &'static str,
        /// The name of the broker, as the user gave it.
        name: BrokerId,
        /// The reported brokers whose names are similar.
        fitting: Vec<BrokerId>,
    },
    /// A file of profiles is invalid.
    #[error("{} is not a valid profiles file: {reason}", path.display())]
    NoProfiles {
        /// The file that was given to `--profiles`.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// A table of time, shard and load is invalid or ambiguous.
    #[error("{} cannot be used as a table of load: {reason}", path.display())]
    NoLoadTable {
        /// The file with the table.
        path: PathBuf,
        /// What is wrong with the table, with the line number if there is one.
        reason: String,
    },
    /// A scenario file is invalid.
    #[error("{} is not a valid scenario: {reason}", path.display())]
    NoScenario {
        /// The file with the scenario.
        path: PathBuf,
        /// What is wrong with the scenario, in one line.
        reason: String,
    },
    /// The file for the page of a comparison is the scenario itself.
    #[error("--report would replace the scenario {}; choose another file", path.display())]
    ReportIsScenario {
        /// The file that was given to `--report`.
        path: PathBuf,
    },
    /// The file for the page of a comparison has something else in it.
    #[error(
        "--report would replace {}, which is not an HTML page; choose another file",
        path.display()
    )]
    ReportIsNoPage {
        /// The file that was given to `--report`.
        path: PathBuf,
    },
    /// The directory for a new log is not empty.
    #[error("{} is not empty; choose an empty or new directory", path.display())]
    FolderInUse {
        /// The directory that was chosen for the new log.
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
        /// The directory in which a log was expected.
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
    /// Ownership at the requested position can no longer be rebuilt, because the log was trimmed.
    #[error("position {position} was trimmed; ownership is known from position {oldest} on")]
    TrimmedAway {
        /// The requested position.
        position: Position,
        /// The lowest position at which ownership is known.
        oldest: Position,
    },
    /// The records at this position were trimmed.
    #[error("position {position} was trimmed; the log begins at position {first}")]
    NotRetained {
        /// The requested position.
        position: Position,
        /// The first position that is retained.
        first: Position,
    },
    /// The log ends before the requested position.
    #[error("there is no position {position} yet; the log ends at position {last}")]
    NotWritten {
        /// The requested position.
        position: Position,
        /// The position of the log's last record.
        last: Position,
    },
    /// An interrupted run left its temporary directory.
    #[error(
        "{} exists, left by an interrupted run; check it and remove it",
        path.display()
    )]
    InTheWay {
        /// The temporary directory that was left behind.
        path: PathBuf,
    },
    /// A log has neither its first records nor an intact snapshot.
    #[error("{gap}; no snapshot is intact, so restore a backup with `deedbook log restore`")]
    BeyondRepair {
        /// The records that are missing.
        gap: deedbook::log::ReadError,
    },
    /// A log's positions are ahead of the clock, so a new log that continues at the current time
    /// could repeat fencing tokens.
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
        /// The old path of the file.
        from: PathBuf,
        /// The new path of the file.
        to: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// A command that needs the files of a log was given an address.
    #[error(
        "{} is not a directory, and this command needs log files; `deedbook log dump` and `log \
         history` read an address, and `log copy` copies the current ownership to or from one",
        address.display()
    )]
    OnlyFiles {
        /// The address that was given in place of a directory.
        address: PathBuf,
    },
    /// This build has no support for etcd.
    #[error(
        "{} needs etcd support; install the command with the feature `etcd`",
        address.display()
    )]
    NoEngine {
        /// The address that needs etcd.
        address: PathBuf,
    },
    /// No engine handles addresses of this kind.
    #[error("unknown scheme {scheme}://; expected a directory, postgres://, etcd:// or etcds://")]
    UnknownScheme {
        /// The unknown scheme, without `://`.
        scheme: String,
    },
    /// An argument resembles a connection string, but is not a valid address. The message does not
    /// repeat it, because it may hold a password.
    #[error("invalid address; write it as postgres://USER:PASSWORD@HOST/DATABASE")]
    MalformedAddress,
    /// An etcd address has a password, which the command's output would repeat.
    #[error("invalid address; give etcd's user and password in ETCDCTL_USER and ETCDCTL_PASSWORD")]
    PasswordInEtcdAddress,
    /// PostgreSQL cannot be reached, or has no log there.
    #[error(transparent)]
    Postgres(#[from] deedbook_postgres::Error),
    /// There is already a log at the address that was chosen for a new one.
    #[error("there is already a log at {}; choose another prefix or schema", address.display())]
    AddressInUse {
        /// The address that already has a log.
        address: PathBuf,
    },
    /// A command that changes a cluster was given a directory.
    #[error(
        "{} is a log directory, which can only be inspected, because one process owns it; \
         commands need a cluster on PostgreSQL or etcd",
        address.display()
    )]
    OnlyLook {
        /// The directory that was given in place of an address.
        address: PathBuf,
    },
    /// There is no cluster at an address, or it cannot be joined.
    #[error("{reason}; {advice}")]
    NoCluster {
        /// Why connecting or joining failed.
        reason: String,
        /// What the user should do about the failure.
        advice: &'static str,
    },
    /// The status page was asked to listen on an address that is not a loopback address.
    #[error(
        "{address} is reachable from other machines, and the page has no authentication; listen \
         on 127.0.0.1, and use ssh -L for remote access"
    )]
    NotLocal {
        /// The address that was given to `--listen`.
        address: SocketAddr,
    },
    /// The status page cannot listen on its address.
    #[error("cannot listen on {address}: {reason}; choose another port with --listen")]
    NoPort {
        /// The address that was given to `--listen`.
        address: SocketAddr,
        /// The error from the operating system.
        reason: String,
    },
    /// No broker reports its load.
    #[error(
        "no broker of {} reports its load; call `Channel::report` once a minute, or use \
         --strategy count",
        address.display()
    )]
    NoLoad {
        /// The address of the cluster.
        address: PathBuf,
    },
    /// No live broker has this name.
    #[error("no broker {name} is alive; live brokers: {}", list(known))]
    NoMember {
        /// The name of the broker, as the user gave it.
        name: BrokerId,
        /// The live brokers.
        known: Vec<BrokerId>,
    },
    /// There is no such namespace.
    #[error("there is no namespace {namespace}; known namespaces: {}", list(known))]
    NoNamespace {
        /// The namespace that does not exist.
        namespace: Namespace,
        /// Some of the namespaces that exist.
        known: Vec<Namespace>,
    },
    /// There is no such job.
    #[error("there is no job {name}; --keep applies only to jobs")]
    NoJob {
        /// The name of the job that does not exist.
        name: Namespace,
    },
    /// A name that is to be deleted is ambiguous.
    #[error(
        "{name} is both a job and a namespace; pass --keep 0 to delete the job, or --namespace to \
         delete the namespace"
    )]
    JobAndNamespace {
        /// The name that both a job and a namespace have.
        name: Namespace,
    },
    /// A command about one bundle was given a name that matches several.
    #[error("{name} matches several bundles; choose one: {}", list(bundles))]
    SeveralBundles {
        /// The name that matches several bundles.
        name: String,
        /// Some of the matching bundles.
        bundles: Vec<BundleId>,
    },
    /// A command that changes a bundle was given a key range that no bundle has.
    #[error("there is no bundle {name}; did you mean {nearest}?")]
    InexactBundle {
        /// The name of the bundle that does not exist.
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
        /// The name as the user typed it.
        name: String,
        /// The bundle with the most similar name.
        nearest: BundleId,
    },
    /// A namespace has no partition with this number.
    #[error("there is no partition {name}: {reason}")]
    NoPartition {
        /// The namespace and the number, as in `shop/orders~fixed/7`.
        name: String,
        /// Which partitions exist, in words.
        reason: String,
    },
    /// A bundle has too few keys to be split into the requested number of parts.
    #[error("{bundle} has too few keys for {parts} parts; choose fewer")]
    TooSmall {
        /// The bundle that was to be split.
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
        /// The requested time, formatted for the message.
        at: String,
        /// When the retained history starts, or `None` if its entries have no timestamps.
        from: Option<String>,
    },
    /// A user is running too many commands on the cluster at the same time.
    #[error("{user} already has {max} commands running; wait for one to finish")]
    TooManyOperators {
        /// The user who runs the commands, usually as `USER@HOST`.
        user: String,
        /// The maximum number of concurrent commands of one user.
        max: u32,
    },
    /// The threads for taking part in a cluster cannot be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A command was not carried out.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The connection to the cluster was closed while the command waited for a result.
    #[error("the connection to the cluster was closed; check its status, and try again")]
    Disconnected(#[from] Abandoned),
    /// The log has not answered within the timeout.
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
    /// The name of a broker or a namespace is invalid, or the keys at which to cut a bundle are.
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
        /// The file that was to be imported.
        path: PathBuf,
    },
    /// The rules accept none of the events.
    #[error("the rules {rules} accept none of these events; choose others with --rules")]
    NothingAccepted {
        /// The rule set under which the events were replayed.
        rules: deedbook::pulsar::ownership::RuleSet,
    },
    /// No log was written, because the export is partial, or because the chosen rules give other
    /// owners than Apache Pulsar's.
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
        /// The file or directory that cannot be written.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// The registry of members cannot be read or changed.
    #[error(transparent)]
    Registry(#[from] registry::Error),
    /// Another process is the leader of the log.
    #[error("another process is the leader of this log; stop the broker that has it open")]
    NotLeading,
    /// The output cannot be written.
    #[error("cannot write the output: {0}")]
    Write(#[source] io::Error),
}
