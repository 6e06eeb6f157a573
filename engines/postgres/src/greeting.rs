//! The first query of a connection. It identifies the server and the backend, and makes the server
//! give up on a silent connection when the client does.

use crate::backend::{self, Backend, STARTED};
use crate::sql;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, Error};

const SERVER: &str = "(extract(epoch from pg_postmaster_start_time()) * 1e6)::bigint, \
    current_setting('transaction_read_only')::boolean";

/// The maximum number of TCP keepalive probes that Linux accepts.
const PROBES_MAX: u128 = 127;

/// What the first query of a connection has found out about its server and its server process.
pub(crate) struct Greeting {
    /// The start time of the server in microseconds since the Unix epoch, which identifies it.
    pub(crate) server: Option<u64>,
    pub(crate) is_read_only: bool,
    pub(crate) backend: Backend,
}

impl Greeting {
    /// Sends the first query of a connection, which identifies the server and sets its TCP
    /// keepalives. `sets_user_timeout` is whether the server gets the `tcp_user_timeout` of `host`
    /// too.
    pub(crate) async fn exchange(
        client: &Client,
        host: &Config,
        sets_user_timeout: bool,
    ) -> Result<Self, Error> {
        let pid = backend::announced_pid(&client.cancel_token()).await;
        let pid = pid.unwrap_or_default();
        let is_dedicated = format!("pg_backend_pid() = {pid}");

        let settings = socket_settings(host, sets_user_timeout);
        let names = sql::array(settings.iter().map(|(name, _)| name));
        let values = sql::array(
            settings
                .iter()
                .map(|(_, value)| value.min(&(i32::MAX as u128))),
        );
        let configure = format!(
            "select set_config(name, wanted, false) from pg_settings \
             join unnest({names}::text[], {values}::text[]) given (name, wanted) using (name) \
             where {is_dedicated} and source = 'default'"
        );
        // After SET ROLE, only the role that logged in sees the start of its backend.
        let identify = format!(
            "select set_config('role', 'none', true) where {is_dedicated}; select {SERVER}, \
             (select {STARTED} from pg_stat_get_activity(pg_backend_pid()) where {is_dedicated})"
        );

        // A hardened server may withhold the settings, or the activity too.
        let mut answer = client
            .simple_query(&format!("{configure}; {identify}"))
            .await;
        for query in [identify, format!("select {SERVER}")] {
            let code = answer.as_ref().err().and_then(Error::code);
            if code == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
                answer = client.simple_query(&query).await;
            }
        }
        let row = sql::rows(answer?).pop();
        let number = |column| row.as_ref()?.number(column);
        Ok(Self {
            server: number(0),
            is_read_only: row.as_ref().is_some_and(|row| row.is_true(1)),
            backend: match number(2) {
                Some(started) => Backend::Dedicated { pid, started },
                None => Backend::pooled(),
            },
        })
    }
}

/// Returns the client's TCP timeout and keepalive settings, with the names and units of the
/// matching server settings.
fn socket_settings(host: &Config, sets_user_timeout: bool) -> Vec<(&'static str, u128)> {
    let user_timeout = host.get_tcp_user_timeout();
    let mut settings = Vec::new();
    let mut add = |name, value: Option<u128>| settings.extend(value.map(|value| (name, value)));
    if sets_user_timeout {
        add(
            "tcp_user_timeout",
            user_timeout.map(|time| time.as_millis()),
        );
    }
    if host.get_keepalives() {
        let idle = host.get_keepalives_idle();
        let interval = host.get_keepalives_interval();
        let probes_until_timeout = || {
            let time = user_timeout?.checked_sub(idle)?.as_millis();
            Some(time.div_ceil(interval?.as_millis()).clamp(1, PROBES_MAX))
        };
        let probes = host.get_keepalives_retries().map(u128::from);
        add("tcp_keepalives_idle", Some(idle.as_secs().into()));
        add(
            "tcp_keepalives_interval",
            interval.map(|time| time.as_secs().into()),
        );
        add("tcp_keepalives_count", probes.or_else(probes_until_timeout));
    }
    settings
}
