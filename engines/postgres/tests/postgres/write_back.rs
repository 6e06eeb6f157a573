//! Runs `examples/write_back.rs`, which the manual shows.

#[path = "../../examples/write_back.rs"]
mod example;

use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{Process, child_test, output, until};
use std::io::Write;

#[test]
#[ignore = "a process that another test starts"]
fn example_process() {
    example::main().unwrap();
}

#[test]
fn example_flushes_each_visit_once_and_reports_a_failed_flush() {
    let server = Postgres::start();
    let mut example = child_test("write_back::example_process");
    example.env("DATABASE_URL", server.url());
    for expected in ["1", "2"] {
        output(&mut example);
        let stored = server.admin("select count from visits where page = 'home'");
        assert_eq!(stored, expected);
    }

    server.admin("alter table visits add check (count < 3)");
    let failed = example.output().unwrap();
    let errors = String::from_utf8_lossy(&failed.stderr);
    assert!(errors.contains("UncleanClose"), "{errors}");
}

const CREATE: &str = "create table visits (page text primary key, count bigint)";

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
