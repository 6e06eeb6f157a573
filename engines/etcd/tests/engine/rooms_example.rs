//! Two servers of `examples/rooms.rs` and a gateway, as processes.

#[path = "../../examples/gateway.rs"]
mod gateway;
#[path = "../../examples/rooms.rs"]
mod service;

use deedbook::ids::key_of;
use deedbook::{Channel, Namespace};
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::{
    Process, TIMEOUT, child_test, eventually, free_address, required_env, until_within,
};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Stdio;

/// Runs one of the two examples.
#[test]
#[ignore = "started by the other test"]
fn service_process() {
    match required_env("NAME").as_str() {
        "gateway" => gateway::main().unwrap(),
        _ => service::main().unwrap(),
    }
}

struct Pod {
    process: Process,
    address: String,
}

impl Pod {
    fn start(etcd: &Etcd, name: &str, address: String) -> Self {
        let mut command = child_test("rooms_example::service_process");
        command
            .env("ETCD", &etcd.endpoints()[0])
            .env("SESSION_SECONDS", "3");
        command.env("NAME", name).env("LISTEN", &address);
        let process = Process::spawn(command.stdout(Stdio::null()));
        Self { process, address }
    }

    /// Connects to a room through this pod, and waits for its first answer.
    fn enter(&self, room: &str) -> BufReader<TcpStream> {
        let attempt = || -> io::Result<_> {
            let mut client = BufReader::new(TcpStream::connect(&self.address)?);
            client.get_ref().set_read_timeout(Some(TIMEOUT))?;
            write!(client.get_mut(), "{room}\nhello\n")?;
            let mut answer = String::new();
            client.read_line(&mut answer)?;
            Ok(answer.ends_with(" hello\n").then_some(client))
        };
        eventually("the room answers", || attempt().ok().flatten())
    }
}

#[test]
fn forwarded_clients_are_served_again_after_the_owner_hangs() {
    let etcd = Etcd::one();
    let names = ["pod-1", "pod-2", "gateway"];
    let pods = names.map(|name| Pod::start(&etcd, name, free_address()));
    let _direct = pods.each_ref().map(|pod| pod.enter("lobby"));
    let mut second_copy = Pod::start(&etcd, "pod-1", pods[0].address.clone());
    assert!(!second_copy.process.wait().unwrap().success());

    let operator = Channel::guest(etcd.connect(patient()), "operator".parse().unwrap());
    let operator = operator.start().unwrap();
    let rooms = Namespace::new("game/rooms").unwrap();
    let owner = operator
        .find_owner(&rooms, key_of("lobby"), TIMEOUT)
        .wait_result()
        .unwrap();
    let owner = pods
        .iter()
        .find(|pod| pod.address == owner.address())
        .unwrap();
    // One client comes through the gateway, and one through the other server.
    let entries = Vec::from_iter(pods.iter().filter(|pod| pod.address != owner.address));
    let mut clients = Vec::from_iter(entries.iter().map(|pod| pod.enter("lobby")));
    owner.process.signal("STOP");
    let outage = until_within("the clients are served again", TIMEOUT, || {
        for (client, entry) in clients.iter_mut().zip(&entries) {
            let closed = client.read_line(&mut String::new());
            assert_eq!(closed.unwrap(), 0, "the forwarder closes the connection");
            entry.enter("lobby");
        }
        true
    });
    println!("served again after {outage:.1?}, with sessions of 3 s");
}
