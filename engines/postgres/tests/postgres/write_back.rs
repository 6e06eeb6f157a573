//! Runs `examples/write_back.rs`, which the manual shows.

#[path = "../../examples/write_back.rs"]
mod example;

use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{Process, child_test, output, until};
use std::fs::{self, File};
use std::io::Write;
use std::process::Stdio;

#[test]
#[ignore = "a process that another test starts"]
fn example_process() {
    example::main().unwrap();
}

#[test]
fn example_flushes_each_visit_once_and_refuses_a_late_one() {
    let server = Postgres::start();
    let mut example = child_test("write_back::example_process");
    example.env("DATABASE_URL", server.url());
    for expected in ["1", "2"] {
        let printed = output(&mut example);
        assert!(printed.contains("in time: 200"), "{printed}");
        assert!(printed.contains("too late: 503"), "{printed}");
        let stored = server.admin("select count from visits where page = 'home'");
        assert_eq!(stored, expected);
    }
}

const CREATE: &str = "create table visits (page text primary key, count bigint)";

/// Starts the example, which writes its errors to the server's file `errors`. Runs `fault` while the
/// flush is in progress, and then breaks all connections.
fn interrupt_flush(server: &Postgres, fault: impl FnOnce()) -> Process {
    server.script(CREATE);
    let _lock = server.hold("lock visits in share mode");
    let errors = File::create(server.path("errors")).unwrap();
    let mut command = child_test("write_back::example_process");
    command.env("DATABASE_URL", server.url());
    let example = Process::spawn(command.stdout(Stdio::null()).stderr(errors));
    until("the flush waits for the lock", || {
        server.connections("wait_event_type = 'Lock' and query like 'insert into visits%'") == 1
    });
    fault();
    server.drop_connections();
    example
}

fn errors(server: &Postgres) -> String {
    fs::read_to_string(server.path("errors")).unwrap()
}

#[test]
fn example_saves_its_cache_after_the_database_was_read_only() {
    let server = Postgres::start();
    let set_read_only = |value| server.set("default_transaction_read_only", value);
    let mut example = interrupt_flush(&server, || set_read_only("on"));
    // The attempts are a second apart.
    until("four attempts have been refused", || {
        assert!(!example.has_exited(), "{}", errors(&server));
        errors(&server).matches("read-only").count() >= 4
    });
    set_read_only("off");
    assert!(example.wait().unwrap().success(), "{}", errors(&server));
    assert_eq!(server.admin("select count from visits"), "1");
}

#[test]
fn example_gives_up_and_reports_a_flush_that_is_fenced() {
    let server = Postgres::start();
    let mut example = interrupt_flush(&server, || server.script("delete from deedbook.fences"));
    assert!(!example.wait().unwrap().success());
    let errors = errors(&server);
    assert!(errors.contains("UncleanClose"), "{errors}");
    let mut retries = errors.lines().filter(|line| line.contains("cannot flush"));
    assert!(!retries.any(|line| line.contains("Fenced")), "{errors}");
    assert_eq!(server.admin("select count(*) from visits"), "0");
}

#[test]
fn example_repeats_a_flush_whose_connection_breaks() {
    let server = Postgres::start();
    server.script(CREATE);
    server.script(
        "create sequence attempts;
         create function break_once() returns trigger language plpgsql as $$ begin
             perform pg_terminate_backend(pg_backend_pid()) where nextval('attempts') = 1;
             return new;
         end $$;
         create trigger break_once before insert on visits for each row execute function break_once()",
    );
    output(child_test("write_back::example_process").env("DATABASE_URL", server.url()));
    assert_eq!(server.admin("select count from visits"), "1");
    assert!(server.log().contains("terminating connection"));
}

#[test]
fn example_starts_while_another_process_creates_its_table() {
    let server = Postgres::start();
    let mut other = server.hold(&format!(
        "set role app; select pg_advisory_xact_lock(1); {CREATE}"
    ));
    let mut command = child_test("write_back::example_process");
    let mut example = Process::spawn(command.env("DATABASE_URL", server.url()));
    until("it waits", || {
        server.connections("wait_event_type = 'Lock'") == 1
    });
    writeln!(other.stdin.as_mut().unwrap(), "commit;").unwrap();
    assert!(example.wait().unwrap().success());
}
