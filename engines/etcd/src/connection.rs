//! The connection to etcd: how requests are retried, and which threads do the work.

use crate::credentials::{Credentials, redacted_address};
use crate::fault::Fault;
use crate::identity::Identity;
use crate::link::Link;
use crate::login::{Login, Token};
use crate::options::Options;
use crate::servers::Servers;
use crate::tls::TlsFault;
use deedbook::internal::Failures;
use deedbook::pending::{self, Pending};
use etcd_client::{
    Client, Compare, Error, GetOptions, GetResponse, KvClient, Txn, TxnOp, TxnOpResponse,
    TxnResponse, WatchOptions, WatchStream,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::fmt;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::runtime::{Handle, Runtime};
use tokio::time::{sleep, timeout};

/// The timeout of a large request, as a multiple of the normal one.
const LARGE_REQUEST_FACTOR: u32 = 10;

/// The client of an etcd cluster.
pub(crate) struct Connection {
    servers: Arc<Servers>,
    login: Login,
    failures: Arc<Failures>,
    address: PathBuf,
    /// The log to which all transactions are tied, once it has been opened.
    identity: OnceLock<Identity>,
    /// Whether the last response to a transaction did not come from that log.
    is_log_lost: AtomicBool,
    handle: Handle,
    /// The runtime that the connection has started for itself; `None` if it uses the application's.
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
    /// Records an attempt that got no response. `cause` is the likely reason for a broken
    /// connection, or `None` for a timeout. A timeout does not erase an earlier cause while broken
    /// connections are in the majority.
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

    /// Returns the fault to report for a write. After an attempt without a response the outcome is
    /// unknown, whatever later attempts returned.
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
    /// Creates a connection that runs on its own runtime, with one thread.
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

    /// Creates a connection that runs on the given runtime.
    pub(crate) fn on(handle: Handle, mut endpoints: Vec<String>, mut options: Options) -> Self {
        for credentials in endpoints.iter_mut().filter_map(Credentials::take_from) {
            credentials.add_to(&mut options);
        }
        let failures = Arc::default();
        let servers = Arc::new(Servers::new(endpoints, options, Arc::clone(&failures)));
        let options = servers.options();
        let hosts: Vec<_> = servers.hosts().collect();
        let address = redacted_address(&options.prefix)
            .unwrap_or_else(|| format!("etcd://{}/{}", hosts.join(","), options.prefix));
        Self {
            login: Login::new(Arc::clone(&servers)),
            servers,
            failures,
            address: address.into(),
            identity: OnceLock::new(),
            is_log_lost: AtomicBool::new(false),
            handle,
            _runtime: None,
        }
    }

    /// Makes all later transactions fail unless the prefix holds this log.
    pub(crate) fn bind(&self, identity: Identity) {
        self.identity.get_or_init(|| identity);
    }

    pub(crate) fn options(&self) -> &Options {
        self.servers.options()
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Returns the failures of the engine's background work.
    pub(crate) fn failures(&self) -> &Arc<Failures> {
        &self.failures
    }

    /// Returns the cluster's address as error messages show it, without credentials.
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

    /// Sends a request like [`Connection::request`], with timeouts that are
    /// [`LARGE_REQUEST_FACTOR`] times as long.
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

    /// Sends a request, and retries on the next server until one responds or the timeout expires.
    /// All timeouts are multiplied by `timeout_factor`.
    ///
    /// An attempt that times out is not cancelled, and its response still counts. The server would
    /// do the work anyway, and slow servers would get the same request again and again.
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
            let mut overdue = FuturesUnordered::new();
            let mut untried = self.servers.count();
            for attempt in 0.. {
                let limit = self.servers.attempt_timeout(attempt) * timeout_factor;
                let mut timed_out = None;
                let next = async {
                    if attempt > 0 {
                        sleep(self.servers.retry_pause(attempt - 1)).await;
                    }
                    let token = self.login.token().await?;
                    let link = self.servers.current()?;
                    let mut sent = Box::pin(self.send(link.clone(), token.clone(), &request));
                    timeout(limit, &mut sent).await.unwrap_or_else(|_| {
                        self.servers.abandon(&link);
                        self.login.record_timeout(&token);
                        timed_out = Some(sent);
                        Err(Fault::NoAnswer)
                    })
                };
                let result = tokio::select! {
                    result = next => result,
                    Some(response) = first_success(&mut overdue) => Ok(response),
                };
                overdue.extend(timed_out);
                match result {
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
            }
            None
        };
        let response = timeout(self.options().timeout * timeout_factor, attempts).await;
        // The last attempt may still have been in flight.
        history.had_no_response |= response.is_err();
        response.ok().flatten().ok_or(history)
    }

    /// Sends a request once. Switches to the next server if the link fails, and logs in again if
    /// the auth token is stale.
    async fn send<T, F>(
        &self,
        link: Link,
        token: Token,
        request: impl FnOnce(Client) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let result = link.send(token.clone(), request).await;
        match result {
            Ok(_) => self.login.record_success(),
            Err(Fault::StaleToken) if self.options().user.is_none() => return Err(Fault::Denied),
            Err(Fault::StaleToken) => self.login.renew(&token),
            Err(fault) if fault.is_link_failure() => self.servers.abandon(&link),
            Err(_) => {}
        }
        result
    }

    /// Opens a watch, which stays on the returned link. It is not retried: after a failure, the
    /// caller must check again that the servers have the history that it knows.
    pub(crate) async fn watch(
        &self,
        key: &str,
        options: &WatchOptions,
    ) -> Result<(WatchStream, Link), Fault> {
        let open = |client: Client| async move {
            let mut watcher = client.watch_client().max_decoding_message_size(usize::MAX);
            watcher.watch(key, Some(options.clone())).await
        };
        let limit = self.servers.attempt_timeout(0);
        let token = timeout(limit, self.login.token()).await;
        let token = token.unwrap_or(Err(Fault::NoAnswer))?;
        let link = self.servers.current()?;
        match timeout(limit, self.send(link.clone(), token, open)).await {
            Ok(Ok(stream)) => Ok((stream, link)),
            _ => {
                self.servers.abandon(&link);
                Err(Fault::NoAnswer)
            }
        }
    }

    /// Sends a transaction that runs `ops` if all conditions in `when` hold, and otherwise the
    /// reads in `or_else`.
    pub(crate) async fn txn(
        &self,
        when: Vec<Compare>,
        ops: Vec<TxnOp>,
        or_else: Vec<TxnOp>,
    ) -> Result<TxnResponse, Fault> {
        // The guard would not keep the write out of a restored snapshot of etcd.
        if self.is_log_lost.load(Ordering::Relaxed) {
            self.check_log().await?;
        }
        let txn = &self.guarded(when, ops, or_else);
        let attempts = &AtomicU32::new(0);
        let send = |client| async move {
            attempts.fetch_add(1, Ordering::Relaxed);
            kv(client).txn(txn.clone()).await
        };
        let response = self.request_with_retries(1, send).await;
        let response = response.map_err(AttemptHistory::into_write_fault)?;
        // A restored snapshot passes the guard, and an earlier attempt may have reached a server
        // that has the log.
        let may_have_written = response.succeeded() || attempts.load(Ordering::Relaxed) > 1;
        match self.verified(response) {
            Err(_) if may_have_written => Err(Fault::NoAnswer),
            result => result,
        }
    }

    /// Sends a transaction that has no conditions of its own.
    pub(crate) async fn write(&self, ops: Vec<TxnOp>) -> Result<(), Fault> {
        self.txn(Vec::new(), ops, Vec::new()).await.map(drop)
    }

    /// Reads a few small keys at one revision: `gets` if all conditions in `when` hold, and
    /// otherwise `or_else`.
    pub(crate) async fn read_if(
        &self,
        when: Vec<Compare>,
        gets: Vec<TxnOp>,
        or_else: Vec<TxnOp>,
    ) -> Result<TxnResponse, Fault> {
        let txn = &self.guarded(when, gets, or_else);
        let send = |client| async move { kv(client).txn(txn.clone()).await };
        self.verified(self.request(send).await?)
    }

    /// Reads a few small keys at one revision.
    pub(crate) async fn read_txn<const N: usize>(
        &self,
        gets: [TxnOp; N],
    ) -> Result<TxnResponse, Fault> {
        self.read_if(Vec::new(), gets.into(), Vec::new()).await
    }

    /// Reads several keys of any size at one revision.
    pub(crate) async fn read_large_txn(&self, gets: Vec<TxnOp>) -> Result<TxnResponse, Fault> {
        let txn = &self.guarded(Vec::new(), gets, Vec::new());
        let send = |client| async move { kv(client).txn(txn.clone()).await };
        self.verified(self.large_request(send).await?)
    }

    /// Reads a few small keys.
    pub(crate) async fn get(&self, key: &str, options: &GetOptions) -> Result<GetResponse, Fault> {
        let get = TxnOp::get(key, Some(options.clone()));
        match self.read_txn([get]).await?.op_responses().pop() {
            Some(TxnOpResponse::Get(found)) => Ok(found),
            _ => Err(Fault::Unreadable),
        }
    }

    /// Fails unless the prefix still holds the connection's log.
    pub(crate) async fn check_log(&self) -> Result<(), Fault> {
        self.read_txn([]).await.map(drop)
    }

    /// Builds a transaction that is tied to the log. It does not nest the caller's transaction,
    /// because etcd does not count nested writes against its quota.
    fn guarded(&self, mut when: Vec<Compare>, ops: Vec<TxnOp>, mut or_else: Vec<TxnOp>) -> Txn {
        if let Some(identity) = self.identity.get() {
            when.push(identity.guard());
            or_else.push(identity.read());
        }
        Txn::new().when(when).and_then(ops).or_else(or_else)
    }

    fn verified(&self, response: TxnResponse) -> Result<TxnResponse, Fault> {
        let verified = self
            .identity
            .get()
            .map_or(Ok(()), |it| it.verify(&response));
        self.is_log_lost.store(verified.is_err(), Ordering::Relaxed);
        verified.map(|()| response)
    }

    /// Reads a range of keys that may be large, with the longer timeout of a large request. Unlike
    /// a transaction, whose response the client copies, this is not tied to the log.
    pub(crate) async fn list(&self, key: &str, options: &GetOptions) -> Result<GetResponse, Fault> {
        self.large_request(|client| async move { kv(client).get(key, Some(options.clone())).await })
            .await
    }
}

async fn first_success<T>(
    attempts: &mut FuturesUnordered<impl Future<Output = Result<T, Fault>>>,
) -> Option<T> {
    loop {
        if let Ok(response) = attempts.next().await? {
            return Some(response);
        }
    }
}

/// Returns a key-value client without a limit on the size of responses. Each request limits its own
/// response.
pub(crate) fn kv(client: Client) -> KvClient {
    client.kv_client().max_decoding_message_size(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::servers::RETRY_PAUSE;
    use deedbook_test_support::loopback;
    use std::net::TcpListener;
    use std::time::Duration;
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

    /// Returns how much virtual time a small request takes if the first of two servers hangs.
    async fn response_time(options: Options) -> Duration {
        let servers = [(); 2].map(|()| TcpListener::bind(loopback(0)).unwrap());
        let endpoint = |server: &TcpListener| format!("http://{}", server.local_addr().unwrap());
        let endpoints = servers.iter().map(endpoint).collect();
        let connection = &Connection::on(Handle::current(), endpoints, options);
        let began = Instant::now();
        let request = |_| async move {
            if connection.servers.current().unwrap().turn == 0 {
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
            let expected = Duration::from_millis(millis) + RETRY_PAUSE;
            assert_eq!(response_time(options).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn opening_a_watch_times_out_after_a_quarter_of_the_ttl() {
        let silent = TcpListener::bind(loopback(0)).unwrap();
        let endpoints = vec![format!("http://{}", silent.local_addr().unwrap())];
        let options = Options::default()
            .session_ttl(Duration::from_secs(4))
            .attempt_timeout(Duration::from_secs(60));
        let connection = Connection::on(Handle::current(), endpoints, options);
        let began = Instant::now();
        let opened = connection.watch("key", &WatchOptions::new()).await;
        assert_eq!(opened.err(), Some(Fault::NoAnswer));
        assert_eq!(began.elapsed(), Duration::from_secs(1));
    }
}
