//! A client for each topic, which measures the time between two responses.

use crate::servers::pass;
use deedbook::BrokerId;
use deedbook::clock::{BootClock, Clock, Tick};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long a client waits after an answer. Every measured pause includes this.
const PACE: Duration = Duration::from_millis(5);

/// How long it waits at least when it was not served. Later it waits a hundredth of the pause.
const RETRY: Duration = Duration::from_millis(1);

/// What a client has seen.
#[derive(Clone, Debug)]
pub(crate) struct ClientStats {
    /// The broker of the last answer.
    pub(crate) broker: Option<BrokerId>,
    /// When the request for that answer was sent.
    pub(crate) requested_at: Tick,
    /// The longest time between two answers.
    pub(crate) pause: Duration,
    /// How often a count was no higher than the one before.
    pub(crate) lost_counts: u64,
}

/// Requests one topic repeatedly, until it is dropped.
pub(crate) struct Client(Arc<Mutex<ClientStats>>);

impl Client {
    pub(crate) fn start(path: String, brokers: Vec<BrokerId>) -> Self {
        let seen = Arc::new(Mutex::new(ClientStats {
            broker: None,
            requested_at: BootClock.now(),
            pause: Duration::ZERO,
            lost_counts: 0,
        }));
        let shared = Arc::downgrade(&seen);
        std::thread::spawn(move || request_loop(&path, &brokers, &shared));
        Self(seen)
    }

    pub(crate) fn seen(&self) -> ClientStats {
        self.0.lock().clone()
    }

    pub(crate) fn reset_pause(&self) {
        self.0.lock().pause = Duration::ZERO;
    }
}

fn request_loop(path: &str, brokers: &[BrokerId], seen: &Weak<Mutex<ClientStats>>) {
    let mut connections = Connections::default();
    let mut in_turn = brokers.iter().cycle().cloned();
    let mut broker = in_turn.next().unwrap();
    let (mut answered_at, mut last_count) = (BootClock.now(), 0);
    while let Some(seen) = seen.upgrade() {
        let requested_at = BootClock.now();
        let answer = connections.get(&broker, path);
        let now = BootClock.now();
        let pause = now.since(answered_at);
        match answer {
            Ok(Answer::Count(count)) => {
                let mut seen = seen.lock();
                (seen.broker, seen.requested_at) = (Some(broker.clone()), requested_at);
                seen.pause = seen.pause.max(pause);
                seen.lost_counts += u64::from(count <= last_count);
                drop(seen);
                (answered_at, last_count) = (now, count);
                pass(PACE);
            }
            Ok(Answer::Redirect(next)) if next != broker => broker = next,
            Ok(_) | Err(_) => {
                broker = in_turn.next().unwrap();
                pass(RETRY.max(pause / 100));
            }
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Count(u64),
    Redirect(BrokerId),
    Unavailable,
}

/// HTTP connections that stay open.
#[derive(Default)]
pub(crate) struct Connections(BTreeMap<BrokerId, BufReader<TcpStream>>);

impl Connections {
    pub(crate) fn get(&mut self, broker: &BrokerId, path: &str) -> io::Result<Answer> {
        let mut connection = match self.0.remove(broker) {
            Some(connection) => connection,
            None => BufReader::new(TcpStream::connect(broker.as_str())?),
        };
        let request = format!("GET {path} HTTP/1.1\r\nhost: {broker}\r\n\r\n");
        connection.get_ref().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if connection.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let header = |name| head.lines().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("content-length: ").unwrap().parse().unwrap()];
        connection.read_exact(&mut body)?;
        self.0.insert(broker.clone(), connection);
        Ok(if head.starts_with("HTTP/1.1 200") {
            Answer::Count(str::from_utf8(&body).unwrap().trim().parse().unwrap())
        } else if let Some(target) = header("location: http://") {
            Answer::Redirect(target.strip_suffix(path).unwrap().parse().unwrap())
        } else {
            Answer::Unavailable
        })
    }
}
