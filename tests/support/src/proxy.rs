//! A TCP proxy that injects network faults and latency, and counts traffic.

use crate::{loopback, sleep};
use deedbook::clock::{BootClock, Clock, Tick};
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

/// With this many chunks in flight in one direction, the proxy stops reading from the sender.
const CHUNKS_MAX: usize = 1_024;

const UNLIMITED: u64 = u64::MAX;

type Filter = Box<dyn Fn(&mut [u8]) -> ControlFlow<()> + Send>;

/// Forwards connections from one loopback port to another. Dropping it closes them.
///
/// A *request* is whatever a client sends, and a *response* whatever the server sends. Settings
/// also apply to connections that are already open.
pub struct Proxy {
    port: u16,
    shared: Arc<Shared>,
}

impl Proxy {
    pub fn start(server_port: u16) -> Self {
        let listener = TcpListener::bind(loopback(0)).unwrap();
        let proxy = Self {
            port: listener.local_addr().unwrap().port(),
            shared: Arc::default(),
        };
        proxy.redirect(server_port);
        proxy.hold(false);
        let shared = Arc::clone(&proxy.shared);
        thread::spawn(move || accept(&listener, &shared));
        proxy
    }

    /// The port that clients connect to.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns how many connections the proxy has accepted, including closed ones.
    pub fn connections(&self) -> usize {
        self.shared.state.lock().accepted
    }

    pub fn open_connections(&self) -> usize {
        self.shared.state.lock().open.len()
    }

    /// Returns how many bytes the proxy has forwarded to the server.
    pub fn request_bytes(&self) -> u64 {
        self.shared.state.lock().requests.forwarded
    }

    /// Returns how many bytes the proxy has forwarded to clients.
    pub fn response_bytes(&self) -> u64 {
        self.shared.state.lock().responses.forwarded
    }

    /// Delays data by half of `time` in each direction, without limiting throughput. A new
    /// connection takes one more round trip, for the TCP handshake.
    pub fn set_round_trip(&self, time: Duration) {
        self.shared.update(|state| state.round_trip = time);
    }

    /// Sends new connections to another server, like a load balancer. Open ones stay as they are.
    pub fn redirect(&self, server_port: u16) {
        self.shared.update(|state| state.server_port = server_port);
    }

    /// Starts or ends a network partition. Meanwhile neither side gets data or an error, even if
    /// the other exits.
    pub fn hold(&self, holds: bool) {
        self.hold_requests_after(if holds { 0 } else { UNLIMITED });
        self.hold_responses(holds);
    }

    /// Starts or ends a one-way partition, in which responses are held and requests are unaffected.
    pub fn hold_responses(&self, holds: bool) {
        let budget = if holds { 0 } else { UNLIMITED };
        self.shared.update(|state| state.responses.budget = budget);
    }

    /// Forwards this many more bytes of requests, and holds the rest until `hold(false)`.
    pub fn hold_requests_after(&self, bytes: u64) {
        self.shared.update(|state| state.requests.budget = bytes);
    }

    /// Lets `filter` change each chunk of a request, or close its connection by returning `Break`.
    pub fn filter_requests(&self, filter: impl Fn(&mut [u8]) -> ControlFlow<()> + Send + 'static) {
        self.shared
            .update(|state| state.requests.filter = Some(Box::new(filter)));
    }

    /// Silences the open connections, like a NAT that has lost its table: neither side ever gets
    /// data or an error on them again. New connections work.
    pub fn forget_all(&self) {
        self.shared.update(|state| state.forgotten = state.accepted);
    }

    /// Closes the open connections for the clients only, as when their TCP timeout expires. The
    /// server gets neither data nor an error, as after [`forget_all`](Self::forget_all).
    pub fn disconnect_clients(&self) {
        self.shared.update(|state| {
            state.forgotten = state.accepted;
            for sockets in state.open.values() {
                let _ = sockets.0[0].shutdown(Shutdown::Both);
            }
        });
    }

    /// Closes all connections. New ones work.
    pub fn disconnect_all(&self) {
        self.shared.update(|state| state.open.clear());
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // The listener's thread blocks in `accept`, so a connection has to wake it. It cannot exit
        // and give up the port before that, because it needs the lock.
        self.shared.update(|state| {
            state.is_stopped = true;
            state.open.clear();
            let _ = TcpStream::connect_timeout(&loopback(self.port), Duration::from_secs(1));
        });
    }
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }
}

#[derive(Default)]
struct State {
    server_port: u16,
    round_trip: Duration,
    requests: Flow,
    responses: Flow,
    accepted: usize,
    /// The connections up to this ID forward nothing.
    forgotten: usize,
    /// The open connections by ID. Removing one closes it.
    open: BTreeMap<usize, Sockets>,
    is_stopped: bool,
}

impl State {
    fn flow(&mut self, direction: Direction) -> &mut Flow {
        match direction {
            Direction::Request => &mut self.requests,
            Direction::Response => &mut self.responses,
        }
    }
}

/// One direction of all connections.
#[derive(Default)]
struct Flow {
    /// How many more bytes may pass.
    budget: u64,
    forwarded: u64,
    filter: Option<Filter>,
}

#[derive(Clone, Copy)]
enum Direction {
    Request,
    Response,
}

/// The sockets of a connection, the client's first. Dropping this also wakes the threads that are
/// blocked on them.
struct Sockets(Vec<Arc<TcpStream>>);

impl Drop for Sockets {
    fn drop(&mut self) {
        for socket in &self.0 {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    for client in listener.incoming().flatten().map(Arc::new) {
        let mut state = shared.state.lock();
        if state.is_stopped {
            return;
        }
        state.accepted += 1;
        let connection = Connection {
            id: state.accepted,
            shared: Arc::clone(shared),
        };
        state
            .open
            .insert(connection.id, Sockets(vec![Arc::clone(&client)]));
        thread::spawn(move || {
            // The client learns of any error through the closed connection.
            let _ = connection.run(&client);
            connection.close();
        });
    }
}

struct Chunk {
    due: Tick,
    bytes: Vec<u8>,
}

struct Connection {
    id: usize,
    shared: Arc<Shared>,
}

impl Connection {
    fn run(&self, client: &TcpStream) -> io::Result<()> {
        let handshake = self.shared.state.lock().round_trip;
        sleep(handshake);
        self.take_budget(Direction::Request, 0)?;
        let port = self.shared.state.lock().server_port;
        let server = Arc::new(TcpStream::connect(loopback(port))?);
        match self.shared.state.lock().open.get_mut(&self.id) {
            Some(sockets) => sockets.0.push(Arc::clone(&server)),
            None => return Ok(()),
        }
        thread::scope(|scope| {
            scope.spawn(|| self.forward(Direction::Request, client, &server));
            self.forward(Direction::Response, &server, client);
        });
        Ok(())
    }

    /// Reads and writes on separate threads, so that the delays of successive chunks overlap.
    fn forward(&self, direction: Direction, from: &TcpStream, to: &TcpStream) {
        let (sender, receiver) = mpsc::sync_channel(CHUNKS_MAX);
        thread::scope(|scope| {
            scope.spawn(move || self.read(direction, from, &sender));
            let _ = self.write(direction, to, receiver);
            // During a partition, the end of a connection does not get through either.
            let _ = self.take_budget(direction, 0);
            self.close();
        });
    }

    fn read(&self, direction: Direction, mut from: &TcpStream, chunks: &SyncSender<Chunk>) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let mut bytes = buffer[..count].to_vec();
            let mut state = self.shared.state.lock();
            if let Some(filter) = &state.flow(direction).filter
                && filter(&mut bytes).is_break()
            {
                return;
            }
            let due = BootClock.now().after(state.round_trip / 2);
            drop(state);
            if chunks.send(Chunk { due, bytes }).is_err() {
                return;
            }
        }
    }

    fn write(
        &self,
        direction: Direction,
        mut to: &TcpStream,
        chunks: Receiver<Chunk>,
    ) -> io::Result<()> {
        to.set_nodelay(true)?;
        for chunk in chunks {
            sleep(chunk.due.since(BootClock.now()));
            let mut rest = chunk.bytes.as_slice();
            while !rest.is_empty() {
                let count = self.take_budget(direction, rest.len())?;
                to.write_all(&rest[..count])?;
                rest = &rest[count..];
            }
        }
        Ok(())
    }

    /// Waits while the direction is held, and returns how many of the wanted bytes may pass. They
    /// are counted before they are sent, so a test that has the response sees them in the count.
    fn take_budget(&self, direction: Direction, wanted: usize) -> io::Result<usize> {
        let mut state = self.shared.state.lock();
        while state.open.contains_key(&self.id) {
            let is_forgotten = self.id <= state.forgotten;
            let flow = state.flow(direction);
            if flow.budget > 0 && !is_forgotten {
                let count = flow.budget.min(wanted as u64);
                flow.budget -= count;
                flow.forwarded += count;
                return Ok(count as usize);
            }
            self.shared.changed.wait(&mut state);
        }
        Err(io::ErrorKind::ConnectionAborted.into())
    }

    fn close(&self) {
        self.shared
            .update(|state| drop(state.open.remove(&self.id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{TIMEOUT, until};

    /// A proxy in front of a server that echoes one connection.
    fn echo_proxy() -> Proxy {
        let listener = TcpListener::bind(loopback(0)).unwrap();
        let proxy = Proxy::start(listener.local_addr().unwrap().port());
        thread::spawn(move || {
            let (socket, _) = listener.accept().unwrap();
            io::copy(&mut &socket, &mut &socket)
        });
        proxy
    }

    fn send(proxy: &Proxy, request: &str) -> TcpStream {
        let mut client = TcpStream::connect(loopback(proxy.port())).unwrap();
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        client.write_all(request.as_bytes()).unwrap();
        client
    }

    fn receive(client: &TcpStream, bytes: u64) -> String {
        io::read_to_string(client.take(bytes)).unwrap()
    }

    #[test]
    fn held_bytes_arrive_later_and_are_counted_then() {
        let proxy = echo_proxy();
        proxy.hold_requests_after(2);
        let client = send(&proxy, "hello");
        assert_eq!(receive(&client, 2), "he");
        assert_eq!(proxy.request_bytes(), 2);
        proxy.hold(false);
        assert_eq!(receive(&client, 3), "llo");
        assert_eq!(proxy.response_bytes(), 5);

        assert_eq!(proxy.open_connections(), 1);
        drop(client);
        until("it is closed", || proxy.open_connections() == 0);
        assert_eq!(proxy.connections(), 1);
    }

    #[test]
    fn first_response_takes_at_least_two_round_trips() {
        let round_trip = Duration::from_millis(30);
        let proxy = echo_proxy();
        proxy.set_round_trip(round_trip);
        let start = BootClock.now();
        assert_eq!(receive(&send(&proxy, "a"), 1), "a");
        assert!(BootClock.now().since(start) >= 2 * round_trip);
    }

    #[test]
    fn disconnect_discards_held_responses() {
        let proxy = echo_proxy();
        proxy.hold_responses(true);
        let client = send(&proxy, "a");
        until("the request passes", || proxy.request_bytes() == 1);
        proxy.disconnect_all();
        assert_eq!(receive(&client, 1), "");
    }
}
