//! Three processes of `examples/counter.rs`, and clients that record every acknowledged increment.

#[path = "../../examples/counter.rs"]
mod service;

use crate::server::{PATIENCE, Postgres, Process, eventually, free_port, options, pass, until};
use deedbook::channel::{Channel, Cluster};
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::{BundleId, Cuts, key_of};
use deedbook::registry::GuestRegistry;
use parking_lot::Mutex;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

const NAMES: [&str; 3] = ["/apples", "/pears", "/plums"];

/// With `BROKER` set, this test program is the example.
#[test]
#[ignore = "started by the other tests"]
fn service_process() {
    if std::env::var_os("BROKER").is_some() {
        service::main().unwrap();
    }
}

/// What the clients know of one counter.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// Each acknowledged value, and when and from which process it came.
    pub(crate) acknowledged: Vec<(u64, Tick, usize)>,
    /// Requests that are in flight, or that failed and may have counted.
    in_doubt: u64,
}

fn post(mut connection: TcpStream, name: &str) -> io::Result<String> {
    let request = format!("POST {name} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
    connection.write_all(request.as_bytes())?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Increments one counter at one process, whoever owns it, until the ledger is dropped.
fn client(ledger: &Weak<Mutex<Ledger>>, name: &str, (index, address): (usize, &str)) {
    // The faults are aimed at the first counter. The others only have to stay correct.
    let pace = Duration::from_millis(if name == NAMES[0] { 2 } else { 20 });
    while let Some(ledger) = ledger.upgrade() {
        let mut pause = pace * 20;
        if let Ok(connection) = TcpStream::connect(address) {
            ledger.lock().in_doubt += 1;
            let answer = post(connection, name).unwrap_or_default();
            let mut ledger = ledger.lock();
            match (
                answer.split(' ').nth(1),
                answer.lines().last().map(str::parse),
            ) {
                (Some("200"), Some(Ok(value))) => {
                    ledger.acknowledged.push((value, BootClock.now(), index));
                    ledger.in_doubt -= 1;
                    pause = pace;
                }
                (Some("307" | "503"), _) => ledger.in_doubt -= 1,
                _ => {}
            }
        }
        drop(ledger);
        pass(pause);
    }
}

pub(crate) struct World {
    pub(crate) ledgers: [Arc<Mutex<Ledger>>; 3],
    pub(crate) operator: Channel,
    processes: [Option<Process>; 3],
    addresses: [String; 3],
    session_seconds: u64,
    pub(crate) server: Postgres,
    /// Another build of the example, to start instead of this one.
    pub(crate) program: Option<PathBuf>,
}

impl World {
    pub(crate) fn start(server: Postgres, session_seconds: u64) -> Self {
        Self::of_program(server, session_seconds, None)
    }

    pub(crate) fn of_program(
        server: Postgres,
        session_seconds: u64,
        program: Option<PathBuf>,
    ) -> Self {
        let options = options().session_ttl(Duration::from_secs(session_seconds));
        let cluster = server.connect(if program.is_some() {
            options.existing()
        } else {
            options
        });
        let guest = Arc::new(GuestRegistry::new(cluster.registry()));
        let guest = Cluster::on(cluster.log(), guest, Arc::new(BootClock));
        let mut world = Self {
            ledgers: Default::default(),
            operator: Channel::join(guest, "operator".parse().unwrap())
                .start()
                .unwrap(),
            processes: Default::default(),
            addresses: [(); 3].map(|()| format!("127.0.0.1:{}", free_port())),
            session_seconds,
            server,
            program,
        };
        (0..3).for_each(|index| world.run(index));
        for (name, ledger) in NAMES.into_iter().zip(&world.ledgers) {
            // Two clients for each process, so that requests wait for each other in the owner.
            for (index, address) in world.addresses.iter().enumerate().cycle().take(6) {
                let (ledger, address) = (Arc::downgrade(ledger), address.clone());
                thread::spawn(move || client(&ledger, name, (index, &address)));
            }
        }
        world.progress();
        world
    }

    pub(crate) fn run(&mut self, index: usize) {
        let mut command = Command::new(
            self.program
                .clone()
                .unwrap_or(std::env::current_exe().unwrap()),
        );
        command.args([
            "--exact",
            "counter::service_process",
            "--ignored",
            "--nocapture",
        ]);
        command
            .env("DATABASE_URL", self.server.url())
            .stdout(Stdio::null());
        command.env("BROKER", &self.addresses[index]);
        command.env("SESSION_SECONDS", self.session_seconds.to_string());
        self.processes[index] = Some(eventually("the service listens", || {
            // It exits if it loses its session while it starts, as can happen on a busy machine.
            let mut process = Process(command.spawn().unwrap());
            let listens = || TcpStream::connect(&self.addresses[index]).is_ok();
            until("it starts", || {
                listens() || process.0.try_wait().unwrap().is_some()
            });
            listens().then_some(process)
        }));
    }

    pub(crate) fn end(&mut self, index: usize, signal: &str) {
        self.processes[index].take().unwrap().end(signal);
    }

    /// Waits until every counter has been incremented some more.
    pub(crate) fn progress(&self) {
        for ledger in &self.ledgers {
            let goal = ledger.lock().acknowledged.len() + 10;
            until("a counter grows", || {
                ledger.lock().acknowledged.len() >= goal
            });
        }
    }

    /// The process that incremented the first counter last.
    pub(crate) fn owner(&self) -> usize {
        self.ledgers[0].lock().acknowledged.last().unwrap().2
    }

    /// The bundle of the first counter.
    fn bundle(&self) -> BundleId {
        let (namespace, key) = ("shop/counters".parse().unwrap(), key_of(NAMES[0]));
        let locate = || {
            self.operator
                .locate_key(&namespace, key, PATIENCE)
                .wait_result()
                .ok()
        };
        eventually("the bundle is located", locate).bundle
    }

    fn transfer(&self, bundle: &BundleId, to: usize) {
        let destination = self.addresses[to].parse().unwrap();
        until("a transfer succeeds", || {
            let _ = self.operator.transfer(bundle, &destination).wait();
            let owner = self.operator.owner(bundle).wait_result();
            owner.is_ok_and(|owner| owner.broker.as_ref() == Some(&destination))
        });
    }

    fn split_and_merge(&self) {
        let parent = self.bundle();
        let cuts = Cuts::even(parent.range(), 2).unwrap();
        until("a split succeeds", || {
            let _ = self.operator.split(&parent, cuts.clone()).wait();
            self.bundle() != parent
        });
        self.progress();
        let children: Vec<_> = parent.children(&cuts).collect();
        let next = (self.owner() + 1) % 3;
        children.iter().for_each(|child| self.transfer(child, next));
        self.progress();
        let destination = self.addresses[next].parse().unwrap();
        until("a merge succeeds", || {
            // The balancer may have separated them, or a merge without an answer has succeeded.
            for child in &children {
                let _ = self.operator.transfer(child, &destination).wait();
            }
            let _ = self.operator.merge(&children[0], &children[1]).wait();
            self.bundle() == parent
        });
    }

    /// Stops the owner of the first counter until another process has taken over.
    fn pause_beyond_the_session(&self) {
        let (owner, address) = (self.owner(), |index: usize| self.addresses[index].parse());
        let process = self.processes[owner].as_ref().unwrap();
        process.signal("STOP");
        until("its session expires", || {
            let members = self.operator.members();
            members.session_of(&address(owner).unwrap()).is_none()
        });
        // Without the guard, the successor may wait for a row lock of the stopped process.
        let waits = "select count(*) from pg_stat_activity where wait_event = 'transactionid'";
        until("another process takes over", || {
            self.owner() != owner || self.server.admin(waits) != "0"
        });
        process.signal("CONT");
        self.progress();
    }

    /// Values that were acknowledged twice, or that the database has lost.
    pub(crate) fn violations(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (name, ledger) in NAMES.iter().zip(&self.ledgers) {
            let mut values: Vec<_> = ledger.lock().acknowledged.iter().map(|ack| ack.0).collect();
            values.sort_unstable();
            let twice = values.windows(2).filter(|pair| pair[0] == pair[1]);
            found.extend(twice.map(|pair| format!("{name}: {} twice", pair[0])));
            let read = format!("select value from counters where name = '{name}'");
            let stored: u64 = self.server.admin(&read).parse().unwrap();
            let ledger = ledger.lock();
            let most = ledger.acknowledged.len() as u64 + ledger.in_doubt;
            if !(*values.last().unwrap()..=most).contains(&stored) {
                found.push(format!(
                    "{name}: {stored} stored after {} values",
                    values.len()
                ));
            }
        }
        found
    }

    /// Goes through every kind of change and fault once.
    fn suffer(&mut self) {
        self.transfer(&self.bundle(), (self.owner() + 1) % 3);
        self.progress();
        self.split_and_merge();
        self.progress();
        self.pause_beyond_the_session();
        for index in 0..3 {
            self.end(index, "TERM");
            self.run(index);
            self.progress();
        }
        let owner = self.owner();
        self.end(owner, "KILL");
        self.progress();
        self.run(owner);
        for stop in [Postgres::stop, Postgres::crash] {
            stop(&self.server);
            self.server.run();
            self.progress();
        }
    }
}

#[test]
fn guarded_increments_are_neither_lost_nor_duplicated() {
    let mut world = World::start(Postgres::start(), 3);
    world.suffer();
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn unguarded_increments_are_lost_or_duplicated() {
    let world = World::start(Postgres::start(), 3);
    world.server.admin(
        "create or replace function deedbook.guard(namespace text, first_key bigint,
         last_key bigint, fence bigint) returns void language sql as ''",
    );
    // It takes a request that is in flight when the process stops.
    let is_caught = (0..20).any(|_| {
        world.pause_beyond_the_session();
        !world.violations().is_empty()
    });
    assert!(is_caught);
}
