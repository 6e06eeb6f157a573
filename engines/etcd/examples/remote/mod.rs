//! Serves the storage of the small broker on a socket, so that nodes in several processes share it.
//! `open LOWER UPPER FENCE` returns the counts in the range, `write KEY VALUE FENCE` returns `ok`
//! or `fenced`. Each request and each response is one line.

use crate::kv::{Fenced, Shared};
use deedbook::ids::{Fence, KeyRange};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

/// Answers requests as long as this process lives. Returns the address.
pub(crate) fn serve(storage: Arc<dyn Shared>) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let storage = Arc::clone(&storage);
            // A node that is gone needs no answer.
            thread::spawn(move || drop(answer(&connection, &*storage)));
        }
    });
    Ok(address)
}

/// Sends a line with a single write: several small writes would delay each other.
fn send(mut to: &TcpStream, line: &str) -> io::Result<()> {
    to.write_all(format!("{line}\n").as_bytes())
}

fn answer(connection: &TcpStream, storage: &dyn Shared) -> io::Result<()> {
    connection.set_nodelay(true)?;
    for line in BufReader::new(connection).lines() {
        let answer = reply(&line?, storage).ok_or(io::ErrorKind::InvalidData)?;
        send(connection, &answer)?;
    }
    Ok(())
}

fn reply(line: &str, storage: &dyn Shared) -> Option<String> {
    let mut words = line.split(' ');
    let request = words.next()?;
    let numbers: Option<Vec<u64>> = words.map(|word| word.parse().ok()).collect();
    let [first, second, fence] = numbers?.try_into().ok()?;
    let first = u32::try_from(first).ok()?;
    let fence = Fence::new(fence);
    if request == "write" {
        let written = storage.write(first, second, fence);
        return Some(if written.is_ok() { "ok" } else { "fenced" }.to_owned());
    }
    let range = KeyRange::new(first, u32::try_from(second).ok()?).ok()?;
    let counts = storage.open(range, fence).into_iter();
    let counts: Vec<_> = counts
        .map(|(key, count)| format!("{key} {count}"))
        .collect();
    Some(counts.join(" "))
}

/// A client of the storage, for a node in another process.
pub(crate) struct Remote {
    /// The connection to the storage, which stays locked from a request until its response.
    connection: Mutex<BufReader<TcpStream>>,
}

impl Remote {
    pub(crate) fn connect(address: SocketAddr) -> io::Result<Self> {
        let connection = TcpStream::connect(address)?;
        connection.set_nodelay(true)?;
        Ok(Self {
            connection: Mutex::new(BufReader::new(connection)),
        })
    }

    fn ask(&self, question: &str) -> io::Result<String> {
        let mut connection = self.connection.lock();
        send(connection.get_ref(), question)?;
        let mut answer = String::new();
        if connection.read_line(&mut answer)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(answer)
    }

    /// Sends a request, and returns the response. Exits the process on failure, because a node
    /// cannot work without the storage.
    fn must_ask(&self, question: &str) -> String {
        self.ask(question).unwrap_or_else(|error| {
            eprintln!("the storage is gone: {error}");
            std::process::exit(3)
        })
    }
}

impl Shared for Remote {
    fn open(&self, range: KeyRange, fence: Fence) -> BTreeMap<u32, u64> {
        let question = format!("open {} {} {fence}", range.lower(), range.upper());
        let answer = self.must_ask(&question);
        let numbers: Vec<u64> = answer.split_whitespace().flat_map(str::parse).collect();
        let pairs = numbers.chunks_exact(2).filter_map(|pair| match pair {
            [key, count] => Some((u32::try_from(*key).ok()?, *count)),
            _ => None,
        });
        pairs.collect()
    }

    fn write(&self, key: u32, value: u64, fence: Fence) -> Result<(), Fenced> {
        let answer = self.must_ask(&format!("write {key} {value} {fence}"));
        if answer.trim() == "ok" {
            Ok(())
        } else {
            Err(Fenced)
        }
    }
}
