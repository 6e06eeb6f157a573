//! Two servers of `examples/rooms.rs` and a gateway, as processes.

#[path = "../../examples/gateway.rs"]
mod gateway;
#[path = "../../examples/rooms.rs"]
mod service;

use crate::servers::{Etcd, free_port, patient, signal, until};
use deedbook::ids::key_of;
use deedbook::{Channel, Namespace};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// With `LISTEN` set, this test program is the example.
#[test]
#[ignore = "started by the other test"]
fn be_the_service() {
    match std::env::var("NAME").as_deref() {
        _ if std::env::var_os("LISTEN").is_none() => {}
        Ok("gateway") => gateway::main().unwrap(),
        _ => service::main().unwrap(),
    }
}

struct Pod {
    process: Child,
    address: String,
}

impl Pod {
    fn start(etcd: &Etcd, name: &str, address: String) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "rooms_example::be_the_service", "--ignored"]);
        command
            .env("ETCD", &etcd.endpoints()[0])
            .env("SESSION_SECONDS", "3");
        command.env("NAME", name).env("LISTEN", &address);
        let process = command.stdout(Stdio::null()).spawn().unwrap();
        Self { process, address }
    }

    /// Connects to a room through this pod, and waits for its first answer.
    fn enter(&self, room: &str) -> BufReader<TcpStream> {
        let attempt = || -> io::Result<_> {
            let mut client = BufReader::new(TcpStream::connect(&self.address)?);
            client.get_ref().set_read_timeout(Some(PATIENCE))?;
            write!(client.get_mut(), "{room}\nhello\n")?;
            let mut answer = String::new();
            client.read_line(&mut answer)?;
            Ok(answer.ends_with(" hello\n").then_some(client))
        };
        let mut entered = None;
        until("the room answers", PATIENCE, || {
            entered = attempt().ok().flatten();
            entered.is_some()
        });
        entered.unwrap()
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn forwarded_clients_are_served_again_after_the_owner_hangs() {
    let (etcd, names) = (Etcd::one(), ["pod-1", "pod-2", "gateway"]);
    let pods = names.map(|name| Pod::start(&etcd, name, format!("127.0.0.1:{}", free_port())));
    let _direct = pods.each_ref().map(|pod| pod.enter("lobby"));
    let mut second_copy = Pod::start(&etcd, "pod-1", pods[0].address.clone());
    assert!(!second_copy.process.wait().unwrap().success());

    let operator = Channel::guest(etcd.connect(patient()), "operator".parse().unwrap());
    let (operator, rooms) = (
        operator.start().unwrap(),
        Namespace::new("game/rooms").unwrap(),
    );
    let owner = operator
        .find_owner(&rooms, key_of("lobby"), PATIENCE)
        .wait_result()
        .unwrap();
    let owner = pods
        .iter()
        .find(|pod| pod.address == owner.address())
        .unwrap();
    // One client comes through the gateway, and one through the other server.
    let entries = Vec::from_iter(pods.iter().filter(|pod| pod.address != owner.address));
    let mut clients = Vec::from_iter(entries.iter().map(|pod| pod.enter("lobby")));
    signal(owner.process.id(), "STOP");
    let outage = until("the clients are served again", PATIENCE, || {
        for (client, entry) in clients.iter_mut().zip(&entries) {
            let closed = client.read_line(&mut String::new());
            assert_eq!(closed.unwrap(), 0, "the forwarder closes the connection");
            entry.enter("lobby");
        }
        true
    });
    println!("served again after {outage:.1?}, with sessions of 3 s");
}
