//! Joins a cluster as a guest, which sends commands and never owns bundles.

use super::health::Hooks;
use crate::Error;
use crate::commands::live::connection;
use crate::commands::live::members::{guest, guest_name};
use crate::engine::TIMEOUT;
use deedbook::channel::{Channel, Cluster};
use deedbook::clock::BootClock;
use deedbook::ids::BrokerId;
use deedbook::log::{AppendError, AppendRefused, Members};
use deedbook::registry::{self, GuestRegistry, Registry};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, process};

/// The maximum number of concurrent sessions per user. Each user reuses this many guest names,
/// because the name of every author stays in the log.
const SESSIONS_PER_USER_MAX: u32 = 64;

/// The maximum time to wait for the guest's session to end.
const CLOSE_MAX: Duration = Duration::from_secs(5);

/// The command's session in the cluster, which ends when this value is dropped.
pub(super) struct Guest {
    pub(super) channel: Channel,
    pub(super) cluster: Cluster,
}

impl Guest {
    /// Joins the cluster, and reads its log to the end.
    pub(super) fn join(address: &Path) -> Result<Self, Error> {
        let cluster = connection::join(address)?;
        let name = free_name(&cluster.registry().members()?)?;
        let registry = GuestRegistry::new(Arc::clone(cluster.registry()));
        let log = Arc::clone(cluster.log());
        let as_guest = Cluster::on(log, Arc::new(registry), Arc::new(BootClock));
        let channel = Channel::join(as_guest, name.clone())
            .witness_dir(None)
            .start()?;
        let guest = Self { channel, cluster };
        if guest.channel.wait_ready(TIMEOUT) {
            return Ok(guest);
        }
        let status = guest.channel.status();
        if let Some(error) = status.apply_error.or(status.read_error) {
            return Err(error.into());
        }
        // The channel keeps retrying, and does not report the cause.
        let refused = GuestRegistry::new(Arc::clone(guest.cluster.registry()))
            .register(&name)
            .err();
        Err(refused.map_or(Error::Silent, explain))
    }

    /// Reads the brokers' current reports about their hooks.
    pub(super) fn hooks(&self) -> Hooks {
        let reports = connection::health(&self.cluster, &self.channel.members());
        self.channel
            .read(|table| Hooks::from_reports(reports, table))
    }

    /// Checks that a broker is alive.
    pub(super) fn check_broker(&self, name: &BrokerId) -> Result<(), Error> {
        let members = self.channel.members();
        if members.session_of(name).is_some() {
            return Ok(());
        }
        let brokers = members.sessions().values().map(|info| info.broker.clone());
        Err(Error::NoMember {
            name: name.clone(),
            known: brokers.filter(|broker| guest(broker).is_none()).collect(),
        })
    }
}

/// Converts a failed registration to the command's error, with advice if a permission is missing.
fn explain(error: registry::Error) -> Error {
    let kind = match &error {
        registry::Error::Unavailable(AppendError::Refused(AppendRefused::Unavailable {
            kind,
            ..
        })) => Some(*kind),
        _ => None,
    };
    if kind != Some(ErrorKind::PermissionDenied) {
        return error.into();
    }
    Error::NoCluster {
        reason: error.to_string(),
        advice: "commands need write permission: on the schema on PostgreSQL, or below \
                 the prefix on etcd, in ETCDCTL_USER and ETCDCTL_PASSWORD",
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // If that fails, the session ends by itself.
        let _ = self.channel.close(CLOSE_MAX).wait_for(CLOSE_MAX);
    }
}

/// A name that no live session has, for this user on this machine.
fn free_name(members: &Members) -> Result<BrokerId, Error> {
    let user = user();
    let first = process::id();
    let names = (0..SESSIONS_PER_USER_MAX)
        .map(|next| guest_name(&user, first.wrapping_add(next) % SESSIONS_PER_USER_MAX));
    for name in names {
        let name = BrokerId::new(name)?;
        if members.session_of(&name).is_none() {
            return Ok(name);
        }
    }
    Err(Error::TooManyOperators {
        user,
        max: SESSIONS_PER_USER_MAX,
    })
}

/// Returns `USER@HOST`, or only the user if the host name is unknown.
fn user() -> String {
    let is_plain = |c: &char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
    let plain = |text: String| text.chars().filter(is_plain).take(64).collect::<String>();
    let named = |text: &String| !text.is_empty();
    let user = env::var("USER").or_else(|_| env::var("LOGNAME"));
    let host = fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let host = host.or_else(|| env::var("HOSTNAME").ok());
    let user = user
        .ok()
        .map(plain)
        .filter(named)
        .unwrap_or_else(|| "unknown".to_owned());
    match host.map(plain).filter(named) {
        Some(host) => format!("{user}@{host}"),
        None => user,
    }
}
