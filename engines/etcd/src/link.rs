//! The connection to etcd: which server gets a request, how long it may take, and which threads do
//! the work.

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
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Requests that read or write much may take this many times longer than others.
const HEAVY: u32 = 10;

/// How many attempts with different servers fit into the time to live of a session.
const ATTEMPTS_IN_SESSION: u32 = 4;

/// How often the time for an attempt doubles at most.
const DOUBLINGS_MAX: usize = 8;

/// The servers of an etcd cluster. One of them is the current one, which gets requests first.
///
/// There is one client for each server. A single client that balances over all of them would keep
/// asking a stopped server as long as the connection to it lives.
pub(crate) struct Link {
    servers: Vec<Server>,
    /// The index of the current server.
    current: AtomicUsize,
    options: Options,
    address: PathBuf,
    handle: Handle,
    /// Present if the connection has its own threads.
    _runtime: Option<Threads>,
}

/// Why no server did what was asked.
#[derive(Clone, Copy, Debug, Default)]
struct Failure {
    /// Whether an attempt got no answer. It may have done its work.
    was_silent: bool,
    /// What a server said last.
    refusal: Option<Fault>,
    /// By how many the broken connections lead the other silent attempts.
    broken_lead: u32,
}

impl Failure {
    /// Notes that there was no answer, perhaps for this reason. A reason that came again and again
    /// outlasts an attempt without one.
    fn be_silent(&mut self, cause: Option<TlsFault>) {
        self.was_silent = true;
        self.broken_lead =
            self.broken_lead
                .saturating_add_signed(if cause.is_some() { 1 } else { -1 });
        let outlasts = cause.is_none() && self.broken_lead > 0;
        if !outlasts && !matches!(self.refusal, Some(Fault::Tls(_))) {
            self.refusal = cause.map(Fault::Broken);
        }
    }

    fn fault(self) -> Fault {
        match self.refusal {
            Some(Fault::Broken(cause)) => Fault::Tls(cause),
            refusal => refusal.unwrap_or(Fault::NoAnswer),
        }
    }

    /// A refusal says nothing about earlier attempts that got no answer.
    fn of_change(self) -> Fault {
        if self.was_silent {
            Fault::NoAnswer
        } else {
            self.fault()
        }
    }
}

/// A runtime that can be dropped anywhere, even on one of its own threads.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Link").field(&self.address).finish()
    }
}

impl Link {
    /// A connection with its own thread.
    pub(crate) fn start(endpoints: Vec<String>, options: Options) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("deedbook-etcd")
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let mut link = Self::on(handle, endpoints, options);
        link._runtime = Some(Threads(Some(runtime)));
        Ok(link)
    }

    /// A connection that uses the threads of a given runtime.
    pub(crate) fn on(handle: Handle, endpoints: Vec<String>, options: Options) -> Self {
        let servers: Vec<_> = endpoints.into_iter().map(Server::new).collect();
        let hosts: Vec<_> = servers.iter().map(Server::host).collect();
        let address = format!("etcd://{}/{}", hosts.join(","), options.prefix);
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

    /// Sends a request to one server after another until one answers. An attempt without an answer
    /// may have done its work, so the request must be idempotent.
    pub(crate) async fn ask<T, F>(&self, request: impl Fn(Client) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.ask_for(1, request).await.map_err(Failure::fault)
    }

    /// Like [`Link::ask`], for requests that read or write much.
    pub(crate) async fn ask_much<T, F>(&self, request: impl Fn(Client) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.ask_for(HEAVY, request).await.map_err(Failure::fault)
    }

    async fn ask_for<T, F>(
        &self,
        patience: u32,
        request: impl Fn(Client) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut failure = Failure::default();
        let attempts = async {
            let mut untried = self.servers.len();
            for attempt in 0.. {
                let limit = self.attempt_limit(attempt) * patience;
                match self.attempt(limit, &request).await {
                    Ok(answer) => return Some(answer),
                    Err(Fault::NoAnswer) => failure.be_silent(None),
                    Err(Fault::Broken(cause)) => failure.be_silent(Some(cause)),
                    Err(Fault::OldLogin) => {}
                    // Another server may have another certificate.
                    Err(fault @ Fault::Tls(_)) if untried > 1 => {
                        failure.refusal = Some(fault);
                        untried -= 1;
                    }
                    Err(fault) => {
                        failure.refusal = Some(fault);
                        break;
                    }
                }
                sleep(RETRY_PAUSE).await;
            }
            None
        };
        let answer = timeout(self.options.timeout * patience, attempts).await;
        answer.ok().flatten().ok_or(failure)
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
        let answer = timeout(limit, request(login.client.clone())).await;
        let mut fault = match answer {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => server.fault(&error, &self.options),
            Err(_) => Fault::NoAnswer,
        };
        if fault == Fault::OldLogin {
            let again = timeout(limit, server.log_in_again(&login, &self.options)).await;
            let again = again.unwrap_or(Err(Fault::NoAnswer));
            fault = again.err().unwrap_or(fault);
        }
        if matches!(fault, Fault::NoAnswer | Fault::Broken(_) | Fault::Tls(_)) {
            self.abandon(index, &login);
        }
        Err(fault)
    }

    /// How long to wait for one server. A session must survive a server that does not answer, so
    /// this is a small part of its time to live. It doubles after each round through all servers,
    /// because all of them may be slow.
    fn attempt_limit(&self, attempt: usize) -> Duration {
        let limit = self.options.attempt_timeout;
        let limit = limit.min(self.options.session_ttl / ATTEMPTS_IN_SESSION);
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
            self.turn_from(index);
        }
        Ok((index, login?))
    }

    /// Fails at once if no server listens at its port. A client would only keep trying.
    pub(crate) async fn check_ports(&self) -> Result<(), Fault> {
        for server in &self.servers {
            if !server.is_closed().await {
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
        self.turn_from(index);
    }

    /// Makes the next server the current one.
    pub(crate) fn turn(&self) {
        self.turn_from(self.current.load(Ordering::Relaxed));
    }

    /// Makes the next server the current one, unless another request has done so already.
    fn turn_from(&self, index: usize) {
        let next = (index + 1) % self.servers.len().max(1);
        // If this fails, another request has already changed it.
        let _ = self
            .current
            .compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Sends a transaction that changes something.
    pub(crate) async fn txn(&self, txn: &Txn) -> Result<TxnResponse, Fault> {
        let send = |client| async move { kv(client).txn(txn.clone()).await };
        self.ask_for(1, send).await.map_err(Failure::of_change)
    }

    /// Reads a few small keys at one revision.
    pub(crate) async fn look<const N: usize>(
        &self,
        gets: [TxnOp; N],
    ) -> Result<TxnResponse, Fault> {
        let txn = &Txn::new().and_then(gets);
        self.ask(|client| async move { kv(client).txn(txn.clone()).await })
            .await
    }

    /// Reads several keys of any size at one revision.
    pub(crate) async fn look_much(&self, gets: Vec<TxnOp>) -> Result<TxnResponse, Fault> {
        let txn = &Txn::new().and_then(gets);
        self.ask_much(|client| async move { kv(client).txn(txn.clone()).await })
            .await
    }

    /// Reads a few small keys.
    pub(crate) async fn get(&self, key: &str, options: &GetOptions) -> Result<GetResponse, Fault> {
        self.ask(|client| async move { kv(client).get(key, Some(options.clone())).await })
            .await
    }

    /// Reads any number of keys.
    pub(crate) async fn list(&self, key: &str, options: &GetOptions) -> Result<GetResponse, Fault> {
        self.ask_much(|client| async move { kv(client).get(key, Some(options.clone())).await })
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
    fn the_last_attempt_alone_does_not_decide_the_cause() {
        let after = |attempts: &[_]| {
            let mut failure = Failure::default();
            attempts.iter().for_each(|cause| failure.be_silent(*cause));
            failure.fault()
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
    async fn time_to_answer(options: Options) -> Duration {
        let servers = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let endpoint = |server: &TcpListener| format!("http://{}", server.local_addr().unwrap());
        let endpoints = servers.iter().map(endpoint).collect();
        let link = &Link::on(Handle::current(), endpoints, options);
        let began = Instant::now();
        let request = |_| async move {
            if link.current.load(Ordering::Relaxed) == 0 {
                std::future::pending::<()>().await;
            }
            Ok(began.elapsed())
        };
        link.ask(request).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_server_is_asked_after_a_second_or_a_quarter_of_the_session() {
        for (session_seconds, millis) in [(10, 1_000), (3, 750), (2, 500)] {
            let options = Options::default().session_ttl(Duration::from_secs(session_seconds));
            let expected = Duration::from_millis(millis) + RETRY_PAUSE;
            assert_eq!(time_to_answer(options).await, expected);
        }
    }
}
