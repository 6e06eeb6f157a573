//! Opens connections: finds the right host, and logs in with the current credentials.

use crate::address::{Address, Target};
use crate::backend::Backend;
use crate::cancel::Canceller;
use crate::error::{Error, code};
use crate::greeting::Greeting;
use crate::hints::Hints;
use crate::options::{Options, PasswordSource};
use crate::primary::{Primary, SILENCE};
use crate::reaper::Reaper;
use crate::{passfile, sql};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_postgres::config::{Host, LoadBalanceHosts, SslMode};
use tokio_postgres::{AsyncMessage, Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

/// How long a host may be silent before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(250);

/// How long an existing connection stays open after a new primary is detected. A pooler may have
/// redirected the connection to the new primary, in which case its transaction can still finish.
const GRACE: Duration = Duration::from_millis(250);

/// Connects to one address, on the runtime of the caller.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) address: Address,
    pub(crate) timeout: Duration,
    pub(crate) primary: Arc<Primary>,
    pub(crate) reaper: Arc<Reaper>,
    password: Option<PasswordSource>,
    only_reads: bool,
    /// Whether the server gets the `tcp_user_timeout` of the address.
    sets_user_timeout: bool,
    /// The index of the host that was reached last, which is tried first.
    preferred: Arc<AtomicUsize>,
    /// How many connections this connector has opened.
    logins: Arc<AtomicU64>,
    /// Lets only one caller of `next_login` try to connect at a time.
    login_turn: Arc<tokio::sync::Mutex<()>>,
    cancel_permits: Arc<Semaphore>,
    /// The receiver of `NOTIFY` messages about the log; `None` if these connections do not
    /// `LISTEN`.
    hints: Option<Arc<Hints>>,
}

/// An open connection.
pub(crate) struct Open {
    pub(crate) client: Client,
    pub(crate) backend: Backend,
    reaper: Arc<Reaper>,
    /// The connection is trusted for reuse while this equals [`Primary::generation`], which changes
    /// at every sign of a switchover.
    pub(crate) generation: AtomicU64,
    /// The tasks that drive the connection. Dropping them closes the socket, even if the server
    /// does not answer.
    _tasks: JoinSet<()>,
    pub(crate) canceller: Canceller,
    /// Whether the fencing check is a prepared statement on this connection. `None` before the
    /// connection's first fenced transaction.
    pub(crate) has_guard: Mutex<Option<bool>>,
}

impl Open {
    /// Marks the connection as unreliable, so that it is reused only if no replacement can be
    /// opened.
    pub(crate) fn mark_suspect(&self) {
        self.generation.store(u64::MAX, Ordering::Release);
    }

    pub(crate) fn is_current(&self, primary: &Primary) -> bool {
        self.generation.load(Ordering::Acquire) == primary.generation()
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.reaper.note_closed(self.backend);
    }
}

impl Connector {
    pub(crate) fn new(address: Address, options: &Options) -> Arc<Self> {
        Arc::new(Self {
            primary: Primary::of(&address),
            address,
            timeout: options.timeout,
            password: options.password.clone(),
            reaper: Arc::default(),
            only_reads: options.only_reads,
            sets_user_timeout: true,
            preferred: Arc::default(),
            logins: Arc::default(),
            login_turn: Arc::default(),
            cancel_permits: Arc::new(Semaphore::new(options.connections)),
            hints: None,
        })
    }

    /// Returns a connector for the application's own statements, which sets `tcp_user_timeout` on
    /// the server only if the address asks for it. The application may pause while it reads a large
    /// result, and that timeout would disconnect it.
    pub(crate) fn for_application(&self) -> Arc<Self> {
        Arc::new(Self {
            sets_user_timeout: self.address.has_user_timeout,
            ..self.clone()
        })
    }

    pub(crate) fn listening(&self, hints: &Arc<Hints>) -> Arc<Self> {
        Arc::new(Self {
            hints: Some(Arc::clone(hints)),
            ..self.clone()
        })
    }

    pub(crate) fn refused(&self, kind: ErrorKind, message: &str) -> Error {
        Error::refused(&self.address, kind, message)
    }

    /// Awaits `call`. If the server is silent on all connections meanwhile, looks for a new primary
    /// in the background. Finding one closes the old connection, which ends the call.
    pub(crate) async fn watch<T>(self: &Arc<Self>, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        loop {
            if let Ok(answer) = timeout(SILENCE, &mut call).await {
                return answer;
            }
            let turn = Arc::clone(&self.primary.search).try_acquire_owned();
            if let (true, Ok(turn)) = (self.primary.is_silent(), turn) {
                let connector = Arc::clone(self);
                tokio::spawn(async move { drop((connector.connect().await, turn)) });
            }
        }
    }

    /// Returns when the server has accepted another login. Concurrent callers share their attempts.
    pub(crate) async fn next_login(self: &Arc<Self>) {
        let before = self.logins.load(Ordering::Relaxed);
        let _turn = self.login_turn.lock().await;
        while self.logins.load(Ordering::Relaxed) == before && self.connect().await.is_err() {
            sleep(SILENCE).await;
        }
    }

    pub(crate) async fn connect(self: &Arc<Self>) -> Result<Open, Error> {
        let open = self.connect_to_target().await?;
        if let Some(hints) = &self.hints {
            let listen = hints.listen(&open.client, &open.canceller.host);
            if !matches!(timeout(self.timeout, listen).await, Ok(Ok(()))) {
                // Polling works without it. A proxy may refuse by closing the connection, so this
                // one is not used.
                drop(open);
                return self.connect_to_target().await;
            }
        }
        Ok(open)
    }

    async fn connect_to_target(self: &Arc<Self>) -> Result<Open, Error> {
        let target = self.address.target;
        if self.address.hosts.len() == 1 || self.only_reads && target != Target::Any {
            return self.race(target).await;
        }
        match self.race(Target::Writable).await {
            Err(error) if self.only_reads && error.has_code(code::READ_ONLY) => {
                self.race(Target::Any).await
            }
            open => open,
        }
    }

    /// Tries the hosts in order, and takes the first connection that succeeds. An attempt that
    /// fails, or is still silent after its head start, lets the next one begin. As long as one host
    /// is silent, the others are tried again: one of them may be about to be promoted.
    async fn race(self: &Arc<Self>, target: Target) -> Result<Open, Error> {
        let mut failures = vec![self.refused(ErrorKind::TimedOut, "timed out while connecting")];
        let race = async {
            let tls = self.address.tls.connector()?;
            let hosts = self.hosts().await?;
            let head_start = HEAD_START.min(self.timeout / hosts.len() as u32);
            let mut waiting = hosts;
            let mut failed = Vec::new();
            let mut attempts = JoinSet::new();
            loop {
                if let Some((index, host)) = waiting.pop_front() {
                    let connector = Arc::clone(self);
                    let tls = tls.clone();
                    attempts.spawn(async move {
                        (connector.attempt(&host, tls, target).await, index, host)
                    });
                }
                match timeout(head_start, attempts.join_next()).await {
                    Ok(Some(Ok((Ok(open), index, _)))) => {
                        self.preferred.store(index, Ordering::Relaxed);
                        return Ok(Some(open));
                    }
                    Ok(Some(Ok((Err(error), index, host)))) => {
                        failed.extend(error.is_transient().then_some((index, host)));
                        failures.push(error);
                    }
                    Ok(None) => return Ok::<_, Error>(None),
                    _ => waiting.extend(failed.drain(..)),
                }
            }
        };
        if let Some(open) = timeout(self.timeout, race).await.unwrap_or(Ok(None))? {
            return Ok(open);
        }
        // What the primary said explains most, then what a standby said, then a closed port.
        failures.sort_by_key(|failure| failure.code().map(|code| code != code::READ_ONLY));
        Err(failures.swap_remove(failures.len() - 1))
    }

    /// Returns the hosts in the order in which to try them, each with its index and its current
    /// password.
    async fn hosts(&self) -> Result<VecDeque<(usize, Config)>, Error> {
        let password = match &self.password {
            Some(source) => Some(source.fetch().await.map_err(|error| {
                let message = format!("cannot get the password: {error}");
                self.refused(ErrorKind::NotConnected, &message)
            })?),
            None => None,
        };
        let password = password.map(String::into_bytes);
        let password = password.or_else(|| self.address.password.clone());
        let file = self
            .address
            .passfile
            .as_ref()
            .filter(|_| password.is_none());
        let file = file.and_then(|path| std::fs::read(path).ok());
        let file = String::from_utf8_lossy(file.as_deref().unwrap_or_default());
        let mut hosts = Vec::from_iter(self.address.hosts.iter().cloned().enumerate());
        for (_, host) in &mut hosts {
            let found = || passfile::find(&file, host).map(String::into_bytes);
            if let Some(password) = password.clone().or_else(found) {
                host.password(password);
            }
            // A name may have several addresses, which the client tries in turn.
            host.connect_timeout(*host.get_connect_timeout().unwrap_or(&(self.timeout / 2)));
        }
        let preferred = self.preferred.load(Ordering::Relaxed);
        hosts.sort_by_cached_key(|(index, host)| match host.get_load_balance_hosts() {
            LoadBalanceHosts::Random => sql::unique(),
            _ => u64::from(*index != preferred),
        });
        Ok(hosts.into())
    }

    async fn attempt(
        &self,
        host: &Config,
        tls: MakeRustlsConnect,
        target: Target,
    ) -> Result<Open, Error> {
        let failed = |error| Error::of_connect(&self.address, &error);
        let (mode, fallback) = match host.get_hosts() {
            [Host::Tcp(_)] => self.address.tls.modes(),
            _ => (SslMode::Disable, None),
        };
        let connect = async |mode| host.clone().ssl_mode(mode).connect(tls.clone()).await;
        let (client, mut connection) = match (connect(mode).await, fallback) {
            (Err(error), Some(mode)) if is_about_tls(&error) => match connect(mode).await {
                Err(second) if is_about_tls(&second) => Err(error),
                connected => connected,
            },
            (connected, _) => connected,
        }
        .map_err(failed)?;
        let mut tasks = JoinSet::new();
        let hints = self.hints.clone();
        let driver = tasks.spawn(async move {
            // The client reports the error of its connection.
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                if let (AsyncMessage::Notification(notification), Some(hints)) = (message, &hints) {
                    hints.receive(notification.payload());
                }
            }
        });

        let greeting = Greeting::exchange(&client, host, self.sets_user_timeout);
        let Greeting {
            server,
            is_read_only,
            backend,
        } = greeting.await.map_err(failed)?;
        if target == Target::Writable && is_read_only {
            return Err(Error::read_only(&self.address));
        } else if target == Target::ReadOnly && !is_read_only {
            return Err(self.refused(ErrorKind::NotConnected, "the server is not read-only"));
        }
        let mut identities = self.primary.identity.subscribe();
        let own = server.filter(|_| !is_read_only);
        own.inspect(|own| self.primary.note_writable(*own));
        let own = own.unwrap_or_else(|| *identities.borrow());
        tasks.spawn(async move {
            if identities
                .wait_for(|identity| *identity != own)
                .await
                .is_ok()
            {
                sleep(GRACE).await;
                driver.abort();
            }
        });
        self.logins.fetch_add(1, Ordering::Relaxed);
        let token = client.cancel_token();
        let host = host.clone();
        Ok(Open {
            client,
            backend,
            reaper: Arc::clone(&self.reaper),
            generation: self.primary.generation().into(),
            _tasks: tasks,
            canceller: Canceller {
                token,
                host,
                tls,
                permits: Arc::clone(&self.cancel_permits),
            },
            has_guard: Mutex::default(),
        })
    }
}

/// Whether the handshake failed, or `pg_hba.conf` may want the opposite choice of TLS.
fn is_about_tls(error: &tokio_postgres::Error) -> bool {
    error.code().is_some_and(|code| code.code() == "28000") || error.to_string().contains("TLS")
}
