//! TCP proxies to servers, with injected faults.

use super::pass;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

/// How often an idle connection checks for faults.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Injects faults into all proxies that were created with it.
#[derive(Clone, Default)]
pub(crate) struct Proxies(Arc<State>);

#[derive(Default)]
struct State {
    holds_requests: AtomicBool,
    holds_responses: AtomicBool,
    /// How often all connections were broken.
    breaks: AtomicU64,
    /// How many bytes clients have sent.
    request_bytes: AtomicU64,
}

impl Proxies {
    /// Holds back all data, or releases it. Neither side gets an error.
    pub(crate) fn hold(&self, holds: bool) {
        self.0.holds_requests.store(holds, Ordering::Relaxed);
        self.hold_responses(holds);
    }

    /// The same for what servers send.
    pub(crate) fn hold_responses(&self, holds: bool) {
        self.0.holds_responses.store(holds, Ordering::Relaxed);
    }

    /// Breaks all connections. New ones work.
    pub(crate) fn break_all(&self) {
        self.0.breaks.fetch_add(1, Ordering::Relaxed);
    }

    /// How many bytes clients have sent.
    pub(crate) fn request_bytes(&self) -> u64 {
        self.0.request_bytes.load(Ordering::Relaxed)
    }

    /// Starts a proxy to a server. Returns the endpoint to use instead of the server's.
    pub(crate) fn start_proxy(&self, endpoint: &str) -> String {
        let server: SocketAddr = endpoint.split_once("://").unwrap().1.parse().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let lines = self.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                wait_while(&lines.0.holds_requests);
                let Ok(server) = TcpStream::connect(server) else {
                    continue;
                };
                let answers = (server.try_clone().unwrap(), client.try_clone().unwrap());
                let questions = lines.clone();
                thread::spawn(move || questions.forward(client, server, true));
                let lines = lines.clone();
                thread::spawn(move || lines.forward(answers.0, answers.1, false));
            }
        });
        format!("http://{address}")
    }

    /// Copies bytes in one direction until either side closes.
    fn forward(&self, mut from: TcpStream, mut to: TcpStream, is_request: bool) {
        let State {
            holds_requests,
            holds_responses,
            breaks,
            request_bytes,
        } = &*self.0;
        let holds = if is_request {
            holds_requests
        } else {
            holds_responses
        };
        let before = breaks.load(Ordering::Relaxed);
        let mut bytes = vec![0; 64 << 10];
        from.set_read_timeout(Some(POLL_INTERVAL)).unwrap();
        while breaks.load(Ordering::Relaxed) == before {
            let read = from.read(&mut bytes);
            wait_while(holds);
            match read {
                Ok(0) => break,
                Ok(count) => {
                    if is_request {
                        request_bytes.fetch_add(count as u64, Ordering::Relaxed);
                    }
                    if to.write_all(&bytes[..count]).is_err() {
                        break;
                    }
                }
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(_) => break,
            }
        }
        // Tells both sides that the connection is over.
        let _ = from.shutdown(Shutdown::Both);
        let _ = to.shutdown(Shutdown::Both);
    }
}

fn wait_while(holds: &AtomicBool) {
    while holds.load(Ordering::Relaxed) {
        pass(POLL_INTERVAL);
    }
}
