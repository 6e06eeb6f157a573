//! The HTTP service in `examples/tokio_axum.rs`: two processes give the same responses, and either
//! may leave at any time.

// The example's `main` is `pub(crate)` for this test.
#[path = "../../examples/tokio_axum.rs"]
mod service;

use deedbook_test_support::etcd::Etcd;
use deedbook_test_support::{Process, child_test, free_address, sleep, until};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The example's environment variable. If it is set, this test program runs the example.
const ADDRESS: &str = "BROKER";

const NAMES: [&str; 6] = ["apples", "pears", "plums", "figs", "limes", "dates"];

fn start(etcd: &Etcd) -> (Process, String) {
    let address = free_address();
    let mut command = child_test("axum_example::service_stays_available_when_a_process_leaves");
    command
        .env("ETCD", &etcd.endpoints()[0])
        .env(ADDRESS, &address);
    (Process::spawn(&mut command), address)
}

/// Sends one request, and returns the response with its headers.
fn http_get(address: &str, name: &str) -> io::Result<String> {
    let mut connection = TcpStream::connect(address)?;
    write!(
        connection,
        "GET /{name} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n"
    )?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Acts as a client: follows redirects, and retries while no broker serves. Returns the count and
/// the broker that served it.
fn count(first_address: &str, name: &str) -> (u64, String) {
    let mut address = first_address.to_owned();
    loop {
        let answer = http_get(&address, name).unwrap_or_default();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
        let target = head
            .lines()
            .find_map(|line| line.strip_prefix("location: http://"));
        if head.starts_with("HTTP/1.1 200") {
            return (body.trim().parse().unwrap(), address);
        } else if let Some((next, _)) = target.and_then(|target| target.split_once('/')) {
            address = next.to_owned();
        } else {
            // The broker that the client was sent to may have left.
            address = first_address.to_owned();
            sleep(Duration::from_millis(10));
        }
    }
}

#[test]
fn service_stays_available_when_a_process_leaves() {
    if std::env::var_os(ADDRESS).is_some() {
        return service::main().unwrap();
    }
    let etcd = Etcd::one();
    let (mut first, at_first) = start(&etcd);
    let (mut second, at_second) = start(&etcd);
    for name in NAMES {
        // The leader may move the bundle between two requests.
        until("both lead to one counter", || {
            let (counted, owner) = count(&at_first, name);
            count(&at_second, name) == (counted + 1, owner)
        });
    }
    first.signal("TERM");
    for name in NAMES.repeat(10) {
        count(&at_second, name);
    }
    assert!(first.wait().unwrap().success());
    for name in NAMES {
        assert_eq!(count(&at_second, name).1, at_second, "{name}");
    }
    second.signal("TERM");
    assert!(second.wait().unwrap().success());
}
