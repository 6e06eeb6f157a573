//! The connection to etcd: which server gets a request, how long it may take, and which threads do
//! the work.

use crate::credentials::{Credentials, redacted_address};
use crate::fault::Fault;
use crate::options::Options;
use crate::server::{Login, Server};
use crate::tls::TlsFault;
use deedbook::pending::{self, Pending};
use etcd_client::{Client, Error, GetOptions, GetResponse, KvClient, Txn, TxnOp, TxnResponse};
use std::fmt;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use tokio::time::{sleep, timeout};

/// The pause between two attempts, to spare servers without a leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The timeout of a large request, as a multiple of the normal one.
const LARGE_REQUEST_FACTOR: u32 = 10;

/// How many attempts with different servers fit into a session's TTL.
const ATTEMPTS_PER_TTL: u32 = 4;

/// The maximum number of doublings of an attempt's timeout.
const DOUBLINGS_MAX: usize = 8;

/// The servers of an etcd cluster. One of them is the current one, which gets requests first.
///
/// There is one client for each server. A single client that balances over all of them would keep
/// asking a stopped server as long as the connection to it lives.
pub(crate) struct Connection {
    servers: Vec<Server>,
    /// The index of the current server.
    current: AtomicUsize,
    options: Options,
    address: PathBuf,
    handle: Handle,
    /// Present if the connection has its own threads.
    _runtime: Option<OwnedRuntime>,
}

/// How the attempts of one request have failed so far.
#[derive(Clone, Copy, Debug, Default)]
struct AttemptHistory {
    /// Whether an attempt got no response. It may have taken effect.
    had_no_response: bool,
    /// The last error that a server returned.
    last_error: Option<Fault>,
    /// How many more attempts ended with a broken connection than with a plain timeout.
    broken_surplus: u32,
}

impl AttemptHistory {
    /// Records an attempt without a response, with its likely cause. A cause that was seen
    /// repeatedly is kept despite an attempt without one.
    fn record_no_response(&mut self, cause: Option<TlsFault>) {
        self.had_no_response = true;
        self.broken_surplus = self
            .broken_surplus
            .saturating_add_signed(if cause.is_some() { 1 } else { -1 });
        let keeps_cause = cause.is_none() && self.broken_surplus > 0;
        if !keeps_cause && !matches!(self.last_error, Some(Fault::Tls(_))) {
            self.last_error = cause.map(Fault::Broken);
        }
    }

    fn into_fault(self) -> Fault {
        match self.last_error {
            Some(Fault::Broken(cause)) => Fault::Tls(cause),
            last_error => last_error.unwrap_or(Fault::NoAnswer),
        }
    }

    /// The fault of a write. After an attempt without a response the outcome is unknown, whatever
    /// later attempts returned.
    fn into_write_fault(self) -> Fault {
        if self.had_no_response {
            Fault::NoAnswer
        } else {
            self.into_fault()
        }
    }
}

/// A runtime that can be dropped anywhere, even on one of its own threads.
struct OwnedRuntime(Option<Runtime>);

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Link").field(&self.address).finish()
    }
}

impl Connection {
    /// A connection with its own thread.
    pub(crate) fn start(endpoints: Vec<String>, options: Options) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("deedbook-etcd")
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let mut connection = Self::on(handle, endpoints, options);
        connection._runtime = Some(OwnedRuntime(Some(runtime)));
        Ok(connection)
    }

    /// A connection that uses the threads of a given runtime.
    pub(crate) fn on(handle: Handle, mut endpoints: Vec<String>, mut options: Options) -> Self {
        for credentials in endpoints.iter_mut().filter_map(Credentials::take_from) {
            credentials.add_to(&mut options);
        }
        let servers: Vec<_> = endpoints.into_iter().map(Server::new).collect();
        let hosts: Vec<_> = servers.iter().map(Server::host).collect();
        let address = redacted_address(&options.prefix)
            .unwrap_or_else(|| format!("etcd://{}/{}", hosts.join(","), options.prefix));
        Self {
            servers,
            current: AtomicUsize::new(0),
            options,
            address: address.into(),
            handle,
            _runtime: None,
        }
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    /// The name of the cluster in errors.
    pub(crate) fn address(&self) -> &Path {
        &self.address
    }

    /// Runs `work` on the threads of the connection. The result can be waited for on any other
    /// thread.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Pending<T> {
        let (completer, pending) = pending::channel();
        self.handle
            .spawn(async move { completer.complete(work.await) });
        pending
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Sends a request to one server after another until one responds. An attempt without a
    /// response may have taken effect, so the request must be idempotent.
    pub(crate) async fn request<T, F>(&self, request: impl Fn(Client) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.request_with_retries(1, request)
            .await
            .map_err(AttemptHistory::into_fault)
    }

    /// Like [`Connection::request`], with a longer timeout.
    pub(crate) async fn large_request<T, F>(
        &self,
        request: impl Fn(Client) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.request_with_retries(LARGE_REQUEST_FACTOR, request)
            .await
            .map_err(AttemptHistory::into_fault)
    }

    async fn request_with_retries<T, F>(
        &self,
        timeout_factor: u32,
        request: impl Fn(Client) -> F,
    ) -> Result<T, AttemptHistory>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut history = AttemptHistory::default();
        let attempts = async {
            let mut untried = self.servers.len();
            for attempt in 0.. {
                let limit = self.attempt_timeout(attempt) * timeout_factor;
                match self.attempt(limit, &request).await {
                    Ok(response) => return Some(response),
                    Err(Fault::NoAnswer) => history.record_no_response(None),
                    Err(Fault::Broken(cause)) => history.record_no_response(Some(cause)),
                    Err(Fault::StaleToken) => {}
                    // Another server may have another certificate.
                    Err(fault @ Fault::Tls(_)) if untried > 1 => {
                        history.last_error = Some(fault);
                        untried -= 1;
                    }
                    Err(fault) => {
                        history.last_error = Some(fault);
                        break;
                    }
                }
                sleep(RETRY_INTERVAL).await;
            }
            None
        };
        let response = timeout(self.options.timeout * timeout_factor, attempts).await;
        response.ok().flatten().ok_or(history)
    }

    /// Sends a request to the current server. If it does not answer, the next one becomes current.
    async fn attempt<T, F>(
        &self,
        limit: Duration,
        request: impl Fn(Client) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let (index, login) = self.login(limit).await?;
        let server = self.servers.get(index).ok_or(Fault::InvalidRequest)?;
        let response = timeout(limit, request(login.client.clone())).await;
        let mut fault = match response {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => server.classify_error(&error, &self.options),
            Err(_) => Fault::NoAnswer,
        };
        if fault == Fault::StaleToken {
            let refreshed = timeout(limit, server.refresh_token(&login, &self.options)).await;
            let refreshed = refreshed.unwrap_or(Err(Fault::NoAnswer));
            fault = refreshed.err().unwrap_or(fault);
        }
        if matches!(fault, Fault::NoAnswer | Fault::Broken(_) | Fault::Tls(_)) {
            self.abandon(index, &login);
        }
        Err(fault)
    }

    /// How long to wait for one server. A session must survive a server that does not respond, so
    /// this is a small part of its TTL. It doubles after each round through all servers, because
    /// all of them may be slow.
    fn attempt_timeout(&self, attempt: usize) -> Duration {
        let limit = self.options.attempt_timeout;
        let limit = limit.min(self.options.session_ttl / ATTEMPTS_PER_TTL);
        let rounds = attempt / self.servers.len().max(1);
        limit * (1 << rounds.min(DOUBLINGS_MAX))
    }

    /// The login at the current server, and the server's index. If that fails, the next server
    /// becomes current.
    pub(crate) async fn login(&self, limit: Duration) -> Result<(usize, Login), Fault> {
        let index = self.current.load(Ordering::Relaxed);
        let server = self.servers.get(index).ok_or(Fault::InvalidRequest)?;
        let login = timeout(limit, server.login(&self.options)).await;
        let login = login.unwrap_or(Err(Fault::NoAnswer));
        if login.is_err() {
            self.switch_server_from(index);
        }
        Ok((index, login?))
    }

    /// Fails at once if no server listens at its port. A client would only keep trying.
    pub(crate) async fn check_ports(&self) -> Result<(), Fault> {
        for server in &self.servers {
            if !server.is_port_closed().await {
                return Ok(());
            }
        }
        Err(Fault::PortClosed)
    }

    /// Gives up a connection that does not answer, and makes the next server the current one.
    pub(crate) fn abandon(&self, index: usize, login: &Login) {
        if let Some(server) = self.servers.get(index) {
            server.abandon(login);
        }
        self.switch_server_from(index);
    }

    /// Makes the next server the current one.
    pub(crate) fn switch_server(&self) {
        self.switch_server_from(self.current.load(Ordering::Relaxed));
    }

    /// Makes the next server the current one, unless another request has done so already.
    fn switch_server_from(&self, index: usize) {
        let next = (index + 1) % self.servers.len().max(1);
        // If this fails, another request has already changed it.
        let _ = self
            .current
            .compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Sends a transaction that changes something.
    pub(crate) async fn txn(&self, txn: &Txn) -> Result<TxnResponse, Fault> {
        let send = |client| async move { kv(client).txn(txn.clone()).await };
        self.request_with_retries(1, send)
            .await
            .map_err(AttemptHistory::into_write_fault)
    }

    /// Reads a few small keys at one revision.
    pub(crate) async fn read_txn<const N: usize>(
        &self,
        gets: [TxnOp; N],
    ) -> Result<TxnResponse, Fault> {
        let txn = &Txn::new().and_then(gets);
        self.request(|client| async move { kv(client).txn(txn.clone()).await })
            .await
    }

    /// Reads several keys of any size at one revision.
    pub(crate) async fn read_large_txn(&self, gets: Vec<TxnOp>) -> Result<TxnResponse, Fault> {
        let txn = &Txn::new().and_then(gets);
        self.large_request(|client| async move { kv(client).txn(txn.clone()).await })
            .await
    }

    /// Reads a few small keys.
    pub(crate) async fn get(&self, key: &str, options: &GetOptions) -> Result<GetResponse, Fault> {
        self.request(|client| async move { kv(client).get(key, Some(options.clone())).await })
            .await
    }

    /// Reads any number of keys.
    pub(crate) async fn list(&self, key: &str, options: &GetOptions) -> Result<GetResponse, Fault> {
        self.large_request(|client| async move { kv(client).get(key, Some(options.clone())).await })
            .await
    }
}

/// Allows responses of any size: each request limits its own response.
pub(crate) fn kv(client: Client) -> KvClient {
    client.kv_client().max_decoding_message_size(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use tokio::time::Instant;

    #[test]
    fn failure_cause_does_not_depend_on_the_last_attempt_alone() {
        let after = |attempts: &[_]| {
            let mut history = AttemptHistory::default();
            attempts
                .iter()
                .for_each(|cause| history.record_no_response(*cause));
            history.into_fault()
        };
        let broken = Some(TlsFault::ServerPlain);
        assert_eq!(
            after(&[broken, broken, None]),
            Fault::Tls(TlsFault::ServerPlain)
        );
        // A server that stops breaks one connection.
        assert_eq!(after(&[broken, None]), Fault::NoAnswer);
    }

    /// How much virtual time a small request takes if the first of two servers hangs.
    async fn response_time(options: Options) -> Duration {
        let servers = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let endpoint = |server: &TcpListener| format!("http://{}", server.local_addr().unwrap());
        let endpoints = servers.iter().map(endpoint).collect();
        let connection = &Connection::on(Handle::current(), endpoints, options);
        let began = Instant::now();
        let request = |_| async move {
            if connection.current.load(Ordering::Relaxed) == 0 {
                std::future::pending::<()>().await;
            }
            Ok(began.elapsed())
        };
        connection.request(request).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn attempt_times_out_after_a_second_or_a_quarter_of_the_ttl() {
        for (session_seconds, millis) in [(10, 1_000), (3, 750), (2, 500)] {
            let options = Options::default().session_ttl(Duration::from_secs(session_seconds));
            let expected = Duration::from_millis(millis) + RETRY_INTERVAL;
            assert_eq!(response_time(options).await, expected);
        }
    }
}
