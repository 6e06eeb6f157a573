//! Runs `examples/write_back.rs`, which the manual shows.

#[path = "../../examples/write_back.rs"]
mod example;

use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{child_test, output};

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
