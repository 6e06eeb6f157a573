//! Processes of `examples/outbox.rs` through deploys, crashes and pauses.

#[path = "../../examples/outbox.rs"]
mod worker;

use crate::server::{Postgres, Process, options, until};
use deedbook::clock::{BootClock, Clock};
use deedbook::{Channel, Cluster};
use std::process::{Command, Stdio};
use std::time::Duration;

const SESSION_SECONDS: u64 = 3;
const EVENTS_PER_PARTITION: u32 = 5;

/// With `WORKER` set, this test program is the example.
#[test]
#[ignore = "started by the other test"]
fn be_the_worker() {
    if std::env::var_os("WORKER").is_some() {
        worker::main().unwrap();
    }
}

struct Shop {
    operator: Channel,
    server: Postgres,
}

impl Shop {
    /// Starts a worker, and waits until it runs a partition.
    fn start(&self, name: &str, partitions: u32) -> Process {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([
            "--exact",
            "outbox::be_the_worker",
            "--ignored",
            "--nocapture",
        ]);
        command
            .env("DATABASE_URL", self.server.url())
            .env("WORKER", name);
        command.env("PARTITIONS", partitions.to_string());
        command.env("SESSION_SECONDS", SESSION_SECONDS.to_string());
        let process = Process(command.stdout(Stdio::null()).spawn().unwrap());
        let name = name.parse().unwrap();
        until("the worker joins", || {
            self.operator.members().session_of(&name).is_some()
        });
        process
    }

    fn wait_for_owner(&self, name: &str) {
        until("the worker owns a partition", || {
            self.operator
                .read(|table| table.holders().any(|holder| holder.broker.as_str() == name))
        });
    }

    fn produce(&self, partitions: u32) {
        let events = partitions * EVENTS_PER_PARTITION;
        self.server.admin(&format!(
            "insert into outbox (part) select n % {partitions} from generate_series(1, {events}) n"
        ));
    }

    /// Causes an event while workers are busy, and waits until every partition has run after it.
    fn survive<T>(&self, what: &str, partitions: u32, event: impl FnOnce() -> T) -> T {
        self.produce(partitions);
        let began = BootClock.now();
        let result = event();
        self.produce(partitions);
        until(what, || {
            self.server.admin("select count(*) from outbox").trim() == "0"
        });
        println!("{what}: {:.1?}", BootClock.now().since(began));
        result
    }
}

#[test]
fn outbox_events_are_delivered_exactly_once_through_deploys_and_faults() {
    let server = Postgres::start();
    let cluster = server.connect(options().session_ttl(Duration::from_secs(SESSION_SECONDS)));
    let operator = Channel::guest(Cluster::from(cluster), "operator".parse().unwrap());
    let shop = Shop {
        operator: operator.start().unwrap(),
        server,
    };

    let a = shop.start("a", 32);
    shop.wait_for_owner("a");
    let b = shop.survive("scale-out", 32, || shop.start("b", 32));
    shop.wait_for_owner("b");
    let c = shop.survive("first pod with 48", 32, || shop.start("c", 48));
    shop.survive("first pod with 32 leaves", 48, || a.end("TERM"));
    let d = shop.survive("second pod with 48", 48, || shop.start("d", 48));
    shop.survive("second pod with 32 leaves", 48, || b.end("TERM"));
    shop.wait_for_owner("d");
    shop.survive("SIGSTOP", 48, || c.signal("STOP"));
    shop.survive("SIGCONT", 48, || c.signal("CONT"));
    shop.survive("kill -9", 48, || d.end("KILL"));
    let e = shop.survive("replacement of the only pod", 48, || {
        c.signal("TERM");
        shop.start("e", 48)
    });
    let _f = shop.survive("full restart", 48, || {
        c.end("TERM");
        e.end("TERM");
        shop.start("f", 48)
    });

    let produced = 2 * EVENTS_PER_PARTITION * (2 * 32 + 8 * 48);
    let delivered = shop
        .server
        .admin("select count(*), count(distinct id) from delivered");
    assert_eq!(delivered.trim(), format!("{produced}|{produced}"));
}
