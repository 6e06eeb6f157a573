//! HTTP clients that increment a counter, and check that no increment is lost or repeated.

use crate::sleep;
use deedbook::BrokerId;
use deedbook::clock::{BootClock, Clock, Tick};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

/// One counter of a service: `POST PATH` increments it, and returns the new value. Dropping this
/// stops its clients.
pub struct Counter {
    pub path: String,
    history: Arc<Mutex<History>>,
}

/// What the clients of one counter have seen.
#[derive(Default)]
struct History {
    values: BTreeSet<u64>,
    /// When each successful request was sent.
    sent_at: Vec<Tick>,
    /// Requests that are in flight, or that failed and may have taken effect.
    in_doubt: u64,
    last_broker: Option<BrokerId>,
    last_success: Option<Tick>,
    longest_pause: Duration,
    violations: Vec<String>,
}

impl History {
    fn highest(&self) -> u64 {
        self.values.last().copied().unwrap_or(0)
    }

    fn current_pause(&self) -> Duration {
        self.last_success
            .map_or(Duration::ZERO, |last| BootClock.now().since(last))
    }
}

impl Counter {
    pub fn new(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            history: Arc::default(),
        }
    }

    /// Returns the broker that last incremented this counter, or `None` before the first increment.
    pub fn broker(&self) -> Option<BrokerId> {
        self.history.lock().last_broker.clone()
    }

    /// Describes each value that was returned twice, or after a higher one.
    pub fn violations(&self) -> Vec<String> {
        self.history.lock().violations.clone()
    }

    /// The values that the storage may have now.
    pub fn possible_values(&self) -> RangeInclusive<u64> {
        let history = self.history.lock();
        history.highest()..=history.sent_at.len() as u64 + history.in_doubt
    }

    /// The longest time between two increments since the last call.
    pub fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.history.lock().longest_pause)
    }

    /// Starts a client that waits for `pace` after each increment. It follows redirects only to
    /// `brokers`, so with a single one it keeps asking a broker that may be a stale owner.
    pub fn add_client(&self, brokers: &[BrokerId], pace: Duration) {
        let client = Client {
            path: self.path.clone(),
            connections: BTreeMap::new(),
        };
        let brokers = brokers.to_vec();
        let history = Arc::downgrade(&self.history);
        thread::spawn(move || client.run(&brokers, pace, &history));
    }

    pub(super) fn increments_since(&self, start: Tick) -> usize {
        let history = self.history.lock();
        let newest_first = history.sent_at.iter().rev();
        newest_first.take_while(|sent| **sent > start).count()
    }
}

struct Client {
    path: String,
    connections: BTreeMap<BrokerId, Connection>,
}

impl Client {
    fn run(mut self, brokers: &[BrokerId], pace: Duration, history: &Weak<Mutex<History>>) {
        let mut round_robin = brokers.iter().cycle().cloned();
        let mut broker = round_robin.next().unwrap();
        while let Some(history) = history.upgrade() {
            let delay = match self.increment(&broker, &history) {
                Ok(Response::Value(_)) => pace,
                _ if brokers.len() == 1 => pace * 20,
                Ok(Response::Redirect(next)) if next != broker && brokers.contains(&next) => {
                    broker = next;
                    Duration::ZERO
                }
                _ => {
                    broker = round_robin.next().unwrap();
                    // This backoff adds at most 1 % to a measured pause.
                    let backoff = history.lock().current_pause() / 100;
                    backoff.max(Duration::from_millis(1))
                }
            };
            // Clients that slept with a strong reference would keep each other running.
            drop(history);
            sleep(delay);
        }
    }

    fn increment(&mut self, broker: &BrokerId, history: &Mutex<History>) -> io::Result<Response> {
        let mut connection = match self.connections.remove(broker) {
            Some(connection) => connection,
            None => Connection::open(broker)?,
        };
        let sent_at = BootClock.now();
        let highest_before = history.lock().highest();
        history.lock().in_doubt += 1;
        let response = connection.post(&self.path)?;
        self.connections.insert(broker.clone(), connection);

        let mut history = history.lock();
        history.in_doubt -= 1;
        if let Response::Value(value) = response {
            let is_new = history.values.insert(value);
            if !is_new || value <= highest_before {
                let violation = format!("{}: {broker} returned the stale value {value}", self.path);
                history.violations.push(violation);
            }
            history.sent_at.push(sent_at);
            history.longest_pause = history.longest_pause.max(history.current_pause());
            history.last_success = Some(BootClock.now());
            history.last_broker = Some(broker.clone());
        }
        Ok(response)
    }
}

/// A response with a definite outcome. After any other, the request may have taken effect.
#[derive(Debug, PartialEq, Eq)]
pub enum Response {
    Value(u64),
    Redirect(BrokerId),
    Unavailable,
}

/// A persistent HTTP connection to a broker.
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn open(broker: &BrokerId) -> io::Result<Self> {
        Ok(Self(BufReader::new(TcpStream::connect(broker.as_str())?)))
    }

    pub fn post(&mut self, path: &str) -> io::Result<Response> {
        let request = format!("POST {path} HTTP/1.1\r\nhost: broker\r\n\r\n");
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if self.0.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let header = |name| {
            head.lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
        };
        let mut body = vec![0; header("content-length: ").parse().unwrap()];
        self.0.read_exact(&mut body)?;
        let body = String::from_utf8(body).unwrap();
        match head.split(' ').nth(1) {
            Some("200") => Ok(Response::Value(body.trim().parse().unwrap())),
            Some("307") => {
                let (broker, _) = header("location: http://").split_once('/').unwrap();
                Ok(Response::Redirect(broker.parse().unwrap()))
            }
            Some("503") => Ok(Response::Unavailable),
            _ => Err(io::Error::other(body)),
        }
    }
}
