//! Which server of etcd gets the requests.

use crate::certificates::Certificates;
use crate::fault::Fault;
use crate::link::Link;
use crate::options::Options;
use deedbook::internal::Failures;
use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long to wait for a port to refuse a connection before assuming that a server listens there.
const PORT_CHECK_MAX: Duration = Duration::from_millis(250);

/// The initial timeout of an attempt is at most the session TTL divided by this number, so that
/// several servers can be tried before a session expires.
const ATTEMPTS_PER_TTL: u32 = 4;

/// The pause after a failed attempt, in the first round through all servers.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The upper limit of the retry backoff. A longer pause would delay heartbeats after an election.
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The maximum number of doublings of an attempt's timeout.
const DOUBLINGS_MAX: usize = 8;

/// The servers of an etcd cluster. All requests go to one of them until it fails, and then the next
/// one takes its turn. A client that balances over all of them would keep asking a stopped server
/// as long as the connection to it lives.
///
/// Each turn has a new connection, because the address may be a load balancer's. That sends new
/// connections to a healthy server, but leaves old ones where they are.
pub(crate) struct Servers {
    endpoints: Vec<String>,
    options: Options,
    certificates: Arc<Certificates>,
    turn: watch::Sender<Turn>,
}

#[derive(Default)]
struct Turn {
    number: usize,
    link: OnceLock<Result<Link, Fault>>,
}

impl Servers {
    pub(crate) fn new(endpoints: Vec<String>, options: Options, failures: Arc<Failures>) -> Self {
        let tls = options.tls.clone().unwrap_or_default();
        Self {
            endpoints,
            options,
            certificates: Arc::new(Certificates::new(tls, failures)),
            turn: watch::Sender::new(Turn::default()),
        }
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    pub(crate) fn count(&self) -> usize {
        self.endpoints.len()
    }

    /// Returns the host and port of each server.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.endpoints.iter().map(|endpoint| {
            let host = endpoint.split_once("://");
            host.map_or(endpoint.as_str(), |(_, host)| host)
        })
    }

    /// Fails if every server refuses a TCP connection. An ordinary request would keep retrying
    /// until its timeout instead.
    pub(crate) async fn check_ports(&self) -> Result<(), Fault> {
        for host in self.hosts() {
            match timeout(PORT_CHECK_MAX, TcpStream::connect(host)).await {
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
                _ => return Ok(()),
            }
        }
        Err(Fault::PortClosed)
    }

    /// Returns how long an attempt waits for one server. Before backoff, this is a small part of
    /// the session TTL, so that a session survives a silent server. It is also at most half of the
    /// request timeout, which leaves time to try another server.
    pub(crate) fn attempt_timeout(&self, attempt: usize) -> Duration {
        let limit = self.options.attempt_timeout.min(self.options.timeout / 2);
        limit.min(self.options.session_ttl / ATTEMPTS_PER_TTL) * self.backoff(attempt)
    }

    /// Returns the pause after a failed attempt. The next one can cost a server a TLS handshake.
    pub(crate) fn retry_pause(&self, attempt: usize) -> Duration {
        RETRY_PAUSE_MAX.min(RETRY_PAUSE * self.backoff(attempt))
    }

    /// Returns the backoff factor for an attempt. It doubles after each round through all servers,
    /// because all of them may be overloaded.
    fn backoff(&self, attempt: usize) -> u32 {
        1 << (attempt / self.count()).min(DOUBLINGS_MAX)
    }

    /// Waits until requests no longer use this link.
    pub(crate) async fn abandoned(&self, link: &Link) {
        let mut turns = self.turn.subscribe();
        // The sender outlives this call.
        let _ = turns.wait_for(|turn| turn.number != link.turn).await;
    }

    /// Returns the link to the current server. If its endpoint is invalid, the next one becomes
    /// current.
    pub(crate) fn current(&self) -> Result<Link, Fault> {
        let turn = self.turn.borrow();
        let number = turn.number;
        let open = || {
            let endpoint = self.endpoints.get(number % self.count());
            let endpoint = endpoint.expect("a remainder is a valid index");
            Link::new(number, endpoint, &self.options, &self.certificates)
        };
        let link = turn.link.get_or_init(open).clone();
        drop(turn);
        link.inspect_err(|_| self.end_turn(number))
    }

    /// Makes the next server the current one, unless the link was abandoned before. The requests
    /// and watches on the old link continue.
    pub(crate) fn abandon(&self, link: &Link) {
        self.end_turn(link.turn);
    }

    /// Makes the next server the current one.
    pub(crate) fn switch(&self) {
        let number = self.turn.borrow().number;
        self.end_turn(number);
    }

    fn end_turn(&self, number: usize) {
        self.turn.send_if_modified(|turn| {
            let is_current = turn.number == number;
            if is_current {
                turn.number = number.wrapping_add(1);
                turn.link.take();
            }
            is_current
        });
    }
}
