//! Logs on a server, by the scheme of their address.
//!
//! - `postgres://user@host/database?schema=name`; also anything else that `psql` takes.
//! - `etcd://host:port,host:port/prefix/`, if the command has the feature `etcd`. User and
//!   certificates come from the variables of `etcdctl`: `ETCDCTL_USER` (`name` or `name:password`),
//!   `ETCDCTL_PASSWORD`, `ETCDCTL_CACERT`, `ETCDCTL_CERT` and `ETCDCTL_KEY`.

mod inspected;
mod postgres;

pub(crate) use inspected::{Inspected, Server, WriteRefusal};
pub(crate) use postgres::schema_sql;

use crate::Error;
use deedbook::channel::Cluster;
use deedbook::ids::Position;
use deedbook::log::{EventLog, MemberLog, ReadError, SnapshotError};
use deedbook::{snapshot, table};
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for a log on a server.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

enum Engine {
    Etcd,
    Postgres,
}

impl Engine {
    fn from_address(address: &Path) -> Result<Self, Error> {
        match address.to_str().and_then(scheme).unwrap_or_default() {
            "etcd" | "etcds" => Ok(Self::Etcd),
            "postgres" | "postgresql" => Ok(Self::Postgres),
            other => Err(Error::UnknownScheme {
                scheme: other.to_owned(),
            }),
        }
    }
}

fn scheme(text: &str) -> Option<&str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+-.:".contains(c);
    let (scheme, _) = text.split_once("://")?;
    let is_scheme = scheme.starts_with(char::is_alphabetic) && scheme.chars().all(is_allowed);
    is_scheme.then_some(scheme)
}

/// Whether a path is an address, of a known engine or not, and so never a directory.
pub(crate) fn is_address(path: &Path) -> bool {
    path.to_str().and_then(scheme).is_some()
}

/// Fails if a path that must be a directory is an address.
pub(crate) fn require_directory(path: &Path) -> Result<(), Error> {
    if !is_address(path) {
        return Ok(());
    }
    Engine::from_address(path)?;
    let address = path.to_owned();
    Err(Error::OnlyFiles { address })
}

/// Removes the password from an argument that is an address, however it is spelled, so that no
/// output can show it. An address that cannot be parsed is an error that does not repeat it.
pub(crate) fn without_password(argument: OsString) -> Result<OsString, Error> {
    let text = argument.to_string_lossy();
    let is_flag = |name: &str| {
        name.starts_with("--") && name.chars().all(|c| c.is_ascii_alphabetic() || c == '-')
    };
    let flag = text.split_once('=').filter(|(name, _)| is_flag(name));
    let (flag, value) = text.split_at(flag.map_or(0, |(name, _)| name.len() + 1));
    let mut lower = value.to_ascii_lowercase();
    for (spelled, plain) in [(" =", "="), ("%3a", ":"), ("%2f", "/")] {
        lower = lower.replace(spelled, plain);
    }
    // An existing path may look like a connection string, such as `service=orders/log`.
    if !is_address(Path::new(value)) && !may_hold_password(&lower) && Path::new(value).exists() {
        return Ok(argument);
    }
    if is_for_postgres(&lower) {
        return Ok(format!("{flag}{}", postgres::redact(value)?).into());
    }
    let is_quoted_url = lower.contains("://") && lower.trim_start().starts_with(['"', '\'']);
    if !is_quoted_url && !may_hold_password(&lower) {
        return Ok(argument);
    }
    if scheme(value).is_some()
        && let Engine::Etcd = Engine::from_address(Path::new(value))?
    {
        return Err(Error::PasswordInEtcdAddress);
    }
    Err(Error::MalformedAddress)
}

/// Whether lower-case text has a PostgreSQL URL, a `key=value` connection string or a call of psql.
fn is_for_postgres(text: &str) -> bool {
    let schemes = ["postgres:/", "postgresql:/", "postgres+", "postgresql+"];
    let is_url = text.contains(":/") && schemes.iter().any(|scheme| text.contains(scheme));
    let keys = ["host=", "hostaddr=", "dbname=", "service="];
    let mut words = text.split(|c: char| c.is_whitespace() || matches!(c, '"' | '\''));
    let is_call = text.trim_start().starts_with("psql -");
    is_url || is_call || words.any(|word| keys.iter().any(|key| word.starts_with(key)))
}

/// Whether lower-case text has a password parameter or `user:password@`, with or without a scheme.
fn may_hold_password(text: &str) -> bool {
    let (rest, has_scheme) = text
        .split_once("://")
        .map_or((text, false), |(_, rest)| (rest, true));
    let has_login = rest.rsplit_once('@').is_some_and(|(login, server)| {
        let user = login.split_once(':').map(|(user, _)| user);
        let is_user = |user: &str| !user.contains('/') || user.contains("//");
        user.is_some_and(is_user) && (has_scheme || server.contains(['/', ':']))
    });
    has_login || text.contains("password=") || text.contains("pwd=")
}

/// Opens the log at an address for reading. Returns `None` if the path is not an address.
pub(crate) fn open(place: &Path) -> Result<Option<Arc<dyn EventLog>>, Error> {
    let open = || match Engine::from_address(place)? {
        Engine::Etcd => etcd::open(place),
        Engine::Postgres => postgres::open(place),
    };
    is_address(place).then(open).transpose()
}

/// Opens the cluster at an address for reading. Returns `None` if the path is not an address.
pub(crate) fn inspect(place: &Path) -> Result<Option<Inspected>, Error> {
    let inspect = || match Engine::from_address(place)? {
        Engine::Etcd => etcd::inspect(place),
        Engine::Postgres => postgres::inspect(place),
    };
    is_address(place).then(inspect).transpose()
}

/// Whether a read failed only because the log could not be reached, so that it may succeed later.
pub(crate) const fn is_unavailable(error: &Error) -> bool {
    matches!(
        error,
        Error::Table(
            table::Error::Log(ReadError::Unavailable { .. })
                | table::Error::Snapshot(snapshot::Error::Log(SnapshotError::Unavailable { .. }))
        )
    )
}

/// Opens the cluster at an address for joining. Returns `None` if the path is not an address.
pub(crate) fn join(place: &Path) -> Result<Option<Cluster>, Error> {
    let join = || match Engine::from_address(place)? {
        Engine::Etcd => etcd::join(place),
        Engine::Postgres => postgres::join(place),
    };
    is_address(place).then(join).transpose()
}

/// Creates a log at an address, for this process alone, with positions above `after`.
pub(crate) fn create(address: &Path, after: Position) -> Result<Arc<dyn MemberLog>, Error> {
    match Engine::from_address(address)? {
        Engine::Etcd => etcd::create(address, after),
        Engine::Postgres => postgres::create(address, after),
    }
}

#[cfg(not(feature = "etcd"))]
mod etcd {
    use super::{Arc, Cluster, Error, EventLog, Inspected, MemberLog, Path, Position};

    pub(super) fn inspect(address: &Path) -> Result<Inspected, Error> {
        let address = address.to_owned();
        Err(Error::NoEngine { address })
    }

    pub(super) fn join(address: &Path) -> Result<Cluster, Error> {
        let address = address.to_owned();
        Err(Error::NoEngine { address })
    }

    pub(super) fn open(address: &Path) -> Result<Arc<dyn EventLog>, Error> {
        let address = address.to_owned();
        Err(Error::NoEngine { address })
    }

    pub(super) fn create(address: &Path, _: Position) -> Result<Arc<dyn MemberLog>, Error> {
        let address = address.to_owned();
        Err(Error::NoEngine { address })
    }
}

#[cfg(feature = "etcd")]
mod etcd {
    use super::{Arc, Cluster, Duration, Error, EventLog, MemberLog, Path, Position, TIMEOUT};
    use super::{Inspected, Server, WriteRefusal};
    use deedbook::log::TailItem;
    use deedbook_etcd::internal::{Alarm, alarm};
    use deedbook_etcd::{Address, EtcdCluster, Options, Tls};
    use std::env::var;
    use std::io::ErrorKind;

    /// The time to live of sessions in a log that the command creates. A simulated cluster keeps
    /// its own leases, so those of etcd only have to outlast the run.
    const SESSION_TTL: Duration = Duration::from_secs(86_400);

    impl Server for EtcdCluster {
        fn write_refusal(&self) -> Result<Option<WriteRefusal>, Error> {
            Ok(alarm(self)?.map(|alarm| match alarm {
                Alarm::NoSpace => WriteRefusal {
                    cause: "etcd has reached its quota (alarm NOSPACE)",
                    advice: "Compact and defragment etcd, and then run `etcdctl alarm disarm`. See \
                             \"Disk space\" in docs/etcd.md.",
                },
                Alarm::Corrupt => WriteRefusal {
                    cause: "etcd has found corrupt data (alarm CORRUPT)",
                    advice: "Replace the damaged server, and then run `etcdctl alarm disarm`.",
                },
            }))
        }
    }

    pub(super) fn inspect(address: &Path) -> Result<Inspected, Error> {
        let etcd = connect(address, Options::default().existing())?;
        Ok(Inspected {
            cluster: etcd.clone().into(),
            server: Box::new(etcd),
        })
    }

    pub(super) fn join(address: &Path) -> Result<Cluster, Error> {
        Ok(connect(address, Options::default().existing())?.into())
    }

    pub(super) fn open(address: &Path) -> Result<Arc<dyn EventLog>, Error> {
        Ok(connect(address, Options::default().existing())?.log())
    }

    pub(super) fn create(address: &Path, after: Position) -> Result<Arc<dyn MemberLog>, Error> {
        let options = Options::default().begin_after(after);
        let cluster = connect(address, options.session_ttl(SESSION_TTL))?;
        let log = cluster.log();
        let first = log.tail(Position::ZERO)?.next(TIMEOUT)?;
        let is_new = matches!(first, Some(TailItem::CaughtUp { next }) if next > after);
        if !is_new || log.snapshot()?.is_some() {
            let address = address.to_owned();
            return Err(Error::AddressInUse { address });
        }
        Ok(cluster.embedded_log())
    }

    fn connect(address: &Path, options: Options) -> Result<EtcdCluster, Error> {
        let address: Address = address.to_string_lossy().parse()?;
        let connected = address.connect(with_environment(options)?);
        connected.map_err(|error| match advice(&error) {
            Some(advice) => Error::NoCluster {
                reason: error.to_string(),
                advice,
            },
            None => error.into(),
        })
    }

    /// Returns advice for a failed connection, or `None` if there is nothing to add to the error.
    fn advice(error: &deedbook_etcd::Error) -> Option<&'static str> {
        use deedbook_etcd::Error as Cause;
        match error {
            Cause::NoLog { .. } => Some(
                "brokers create it: check that the prefix, the part after the last host, matches \
                 theirs",
            ),
            Cause::Unreachable { kind, .. } => match kind {
                ErrorKind::PermissionDenied => Some(
                    "set ETCDCTL_USER and ETCDCTL_PASSWORD to a user with read permission on the \
                     prefix",
                ),
                ErrorKind::ConnectionRefused => Some("start etcd there, or correct the address"),
                ErrorKind::TimedOut => {
                    Some("check the address, and that etcd is healthy (etcdctl endpoint health)")
                }
                _ => None,
            },
            _ => None,
        }
    }

    fn with_environment(mut options: Options) -> Result<Options, Error> {
        if let Ok(user) = var("ETCDCTL_USER") {
            let (name, password) = match (user.split_once(':'), var("ETCDCTL_PASSWORD")) {
                (_, Ok(password)) => (user.clone(), password),
                (Some((name, password)), _) => (name.to_owned(), password.to_owned()),
                (None, _) => (user.clone(), String::new()),
            };
            options = options.user(name, password);
        }
        let authority = file("ETCDCTL_CACERT")?;
        let identity = file("ETCDCTL_CERT")?.zip(file("ETCDCTL_KEY")?);
        if authority.is_none() && identity.is_none() {
            return Ok(options);
        }
        let mut tls = Tls::default();
        if let Some(authority) = authority {
            tls = tls.authority_file(authority);
        }
        if let Some((certificate, key)) = identity {
            tls = tls.identity_files(certificate, key);
        }
        Ok(options.tls(tls))
    }

    /// Returns the path in an environment variable, if it is set. Fails if the file cannot be
    /// opened, because the engine's error would not name it.
    fn file(name: &str) -> Result<Option<String>, Error> {
        let path = var(name).ok().filter(|path| !path.is_empty());
        if let Some(path) = &path {
            std::fs::File::open(path).map_err(Error::reading(path.as_ref()))?;
        }
        Ok(path)
    }
}
