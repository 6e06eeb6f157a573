//! Consumers that stop reading stay within the broker's memory limit.

use super::curl::{self, retry};
use super::process::{Running, any_port, example_command, port_of};
use deedbook_test_support::{TIMEOUT, loopback, output, until};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

/// How much the broker's memory may grow: its limit of 64 MiB, one read of 16 MiB, and 1 MiB of
/// buffers for each connection.
const GROWTH_MIB_MAX: usize = 64 + 16 + CONSUMERS;
const CONSUMERS: usize = 16;

fn resident_mib(process: u32) -> usize {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let (_, rest) = status.split_once("VmRSS:").unwrap();
    let kib: usize = rest.split_whitespace().next().unwrap().parse().unwrap();
    kib / 1024
}

fn is_idle(process: u32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{process}/task")).unwrap();
    threads.all(|thread| {
        let status = fs::read_to_string(thread.unwrap().path().join("status"));
        status.is_ok_and(|status| status.contains("(sleeping)"))
    })
}

/// Reads a topic up to its first large message.
fn stalled_consumer(port: u16) -> TcpStream {
    let mut stream = TcpStream::connect(loopback(port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
        .write_all(b"GET /topics/orders HTTP/1.0\r\n\r\n")
        .unwrap();
    let mut lines = BufReader::new(&stream).lines();
    assert!(lines.any(|line| line.unwrap().contains("large")));
    stream
}

#[test]
fn stalled_consumers_stay_within_the_memory_limit() {
    // The allocator keeps freed memory for each thread.
    let mut command = example_command(&[&any_port()]);
    let mut running = Running::spawn(command.env("TOKIO_WORKER_THREADS", "1"));
    let [broker, _, _] = running.urls();
    let topic = retry(&format!("{broker}/topics/orders"), &[]).url;
    // The small messages let each queue grow to its largest size.
    for body in ["small".to_owned(), "large".repeat(13_000)] {
        output(curl::command().args(["--fail", "-d", &body, &format!("{topic}?[1-600]")]));
    }

    let process = running.process.id();
    let before = resident_mib(process);
    let _consumers = [(); CONSUMERS].map(|()| stalled_consumer(port_of(&topic)));
    until("all queues are full", || is_idle(process));
    let growth = resident_mib(process).saturating_sub(before);
    println!("the process has grown by {growth} MiB");
    assert!(growth <= GROWTH_MIB_MAX);
}
