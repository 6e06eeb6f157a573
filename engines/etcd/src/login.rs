//! The token of the etcd user, which all requests share and all servers accept.
//!
//! A server takes tens of milliseconds of CPU time to check a password, even if the client has
//! stopped waiting. So a login runs in a task of its own, and outlives the request that needed it.

use crate::fault::Fault;
use crate::link::Link;
use crate::servers::Servers;
use deedbook::clock::{BootClock, Clock, Tick};
use etcd_client::Client;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::HeaderValue;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long to wait before retrying a password that was refused. Checking a wrong password costs
/// the server as much CPU time as checking a correct one.
const DENIED_LOGIN_BACKOFF: Duration = Duration::from_secs(3);

/// The pause before each probe of a server with a login in flight. Most logins take less.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout of a login, as a multiple of that of a request.
const TIMEOUT_FACTOR: u32 = 10;

/// An etcd auth token. It is `None` if no user is configured, or while authentication is disabled.
pub(crate) type Token = Option<HeaderValue>;

pub(crate) struct Login {
    servers: Arc<Servers>,
    /// Guards the latest login. Held to copy, update or replace it.
    latest: Mutex<Option<Latest>>,
}

struct Latest {
    /// The result of the login, or `None` while it is in flight. Dropping the last receiver ends
    /// the task.
    outcome: watch::Receiver<Option<Outcome>>,
    /// When requests with this token began to time out; `None` if none has since the last success.
    unanswered_since: Option<Tick>,
}

struct Outcome {
    token: Result<Token, Fault>,
    at: Tick,
}

impl Login {
    pub(crate) fn new(servers: Arc<Servers>) -> Self {
        let latest = Mutex::default();
        Self { servers, latest }
    }

    /// Returns the auth token of the latest login, starting one or waiting for it if necessary.
    pub(crate) async fn token(&self) -> Result<Token, Fault> {
        let Some(user) = &self.servers.options().user else {
            return Ok(None);
        };
        let mut outcome = {
            let mut latest = self.latest.lock();
            latest.take_if(|latest| latest.may_be_retried());
            let start = || Latest::start(Arc::clone(&self.servers), user.clone(), Duration::ZERO);
            latest.get_or_insert_with(start).outcome.clone()
        };
        match outcome.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(outcome)) => outcome.token.clone(),
            _ => Err(Fault::NoAnswer),
        }
    }

    /// Logs in again to replace a token that a server has refused, unless another request has done
    /// so.
    ///
    /// The login waits for that server for up to half a session's TTL before it tries another. The
    /// server has just answered, so it is probably only busy with the logins of all brokers, which
    /// would slow any other server as much.
    pub(crate) fn renew(&self, token: &Token) {
        let options = self.servers.options();
        let patience = options.timeout.min(options.session_ttl / 2);
        if let (Some(latest), Some(user)) = (&mut *self.latest.lock(), &options.user)
            && latest.has(token)
        {
            *latest = Latest::start(Arc::clone(&self.servers), user.clone(), patience);
        }
    }

    pub(crate) fn record_success(&self) {
        if let Some(latest) = &mut *self.latest.lock() {
            latest.unanswered_since = None;
        }
    }

    /// Records that a request with `token` has timed out. Discards the token once its requests have
    /// gone unanswered for longer than the login timeout. A server that was restored from a backup
    /// hangs on a token from after the backup, because it waits to reach the token's Raft index.
    pub(crate) fn record_timeout(&self, token: &Token) {
        let now = BootClock.now();
        let limit = self.servers.options().timeout * TIMEOUT_FACTOR;
        self.latest.lock().take_if(|latest| {
            latest.has(token) && now.since(*latest.unanswered_since.get_or_insert(now)) > limit
        });
    }
}

impl Latest {
    fn start(servers: Arc<Servers>, user: (String, String), patience: Duration) -> Self {
        let (sender, outcome) = watch::channel(None);
        tokio::spawn(async move {
            let token = tokio::select! {
                token = log_in(&servers, &user, patience) => token,
                () = sleep(servers.options().timeout * TIMEOUT_FACTOR) => Err(Fault::NoAnswer),
                () = sender.closed() => return,
            };
            let at = BootClock.now();
            sender.send_replace(Some(Outcome { token, at }));
        });
        Self {
            outcome,
            unanswered_since: None,
        }
    }

    fn has(&self, token: &Token) -> bool {
        let outcome = self.outcome.borrow();
        matches!(&*outcome, Some(outcome) if outcome.token.as_ref() == Ok(token))
    }

    fn may_be_retried(&self) -> bool {
        let outcome = self.outcome.borrow();
        outcome.as_ref().is_some_and(|outcome| match outcome.token {
            Ok(_) => false,
            Err(Fault::Denied) => BootClock.now().since(outcome.at) >= DENIED_LOGIN_BACKOFF,
            Err(_) => true,
        })
    }
}

/// Logs in at the current server, and also at the next one whenever a server answers nothing for
/// the attempt timeout, or for `patience` if that is longer. Returns the first answer, or the last
/// fault once no login is in flight.
async fn log_in(
    servers: &Servers,
    user: &(String, String),
    patience: Duration,
) -> Result<Token, Fault> {
    // Behind a single address, each connection may lead to another server.
    let server_of = |link: &Link| match servers.count() {
        1 => link.turn,
        count => link.turn % count,
    };
    let mut in_flight = FuturesUnordered::new();
    let mut busy = BTreeSet::new();
    let mut attempt = 0;
    loop {
        let link = servers.current()?;
        if busy.insert(server_of(&link)) {
            let link = link.clone();
            in_flight.push(async move { (authenticate(&link, user).await, link) });
        }
        let limit = servers.attempt_timeout(attempt).max(patience);
        tokio::select! {
            Some((token, link)) = in_flight.next() => match token {
                Err(fault) if fault.is_link_failure() => {
                    servers.abandon(&link);
                    busy.remove(&server_of(&link));
                    if busy.is_empty() {
                        return Err(fault);
                    }
                    sleep(servers.retry_pause(attempt)).await;
                }
                answer => return answer,
            },
            () = until_unresponsive(&link, limit) => {
                servers.abandon(&link);
                attempt += 1;
            }
        }
    }
}

async fn authenticate(link: &Link, user: &(String, String)) -> Result<Token, Fault> {
    let (name, password) = user.clone();
    let request = |client: Client| async move {
        match client.auth_client().authenticate(name, password).await {
            Err(error) if Fault::is_auth_disabled(&error) => Ok(None),
            response => response.map(Some),
        }
    };
    let Some(response) = link.send(None, request).await? else {
        return Ok(None);
    };
    let mut token = HeaderValue::from_str(response.token()).map_err(|_| Fault::Unreadable)?;
    token.set_sensitive(true);
    Ok(Some(token))
}

/// Probes a server repeatedly, and returns once the link fails or a probe takes longer than
/// `limit`. This tells a hung server from one that is busy checking passwords. A linearizable read
/// needs no token for that, because the server catches up with its leader before it refuses the
/// read.
async fn until_unresponsive(link: &Link, limit: Duration) {
    let read = |client: Client| async move { client.kv_client().get("health", None).await };
    loop {
        sleep(PROBE_INTERVAL).await;
        let response = timeout(limit, link.send(None, read)).await;
        let response = response.unwrap_or(Err(Fault::NoAnswer));
        if response.is_err_and(Fault::is_link_failure) {
            return;
        }
    }
}
