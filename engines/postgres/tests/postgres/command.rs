//! The command `deedbook` with `postgres://` addresses.

use crate::brokers::{Brokers, LONG};
use crate::faults::append;
use crate::server::{PASSWORD, Postgres, connect, free_port, options, until};
use deedbook::testing::conformance::broker;
use deedbook_cli::Status;
use serde_json::Value;
use std::time::Duration;

/// Runs the command. Returns its status and all that it prints, which never has the password.
fn run(arguments: &[&str]) -> (Status, String) {
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let status = deedbook_cli::run(["deedbook"].iter().chain(arguments), &mut out, &mut err);
    let text = String::from_utf8([out, err].concat()).unwrap();
    assert!(!text.contains(PASSWORD), "{text}");
    (status, text)
}

#[track_caller]
fn succeeds(arguments: &[&str]) -> String {
    let (status, text) = run(arguments);
    assert_eq!(status, Status::Good, "{text}");
    text
}

#[test]
fn an_operator_inspects_and_steers_a_cluster() {
    let server = Postgres::start();
    let url = server.url();
    assert!(run(&["cluster", &url]).1.contains("holds no log"));
    let brokers = Brokers::start(&url, LONG);
    let bundle = brokers.bundles[0].to_string();
    let owner = brokers
        .channels
        .iter()
        .position(|at| at.owned().contains(&brokers.bundles[0]));
    let next = broker((owner.unwrap() as u64 + 1) % 3).to_string();
    succeeds(&["cluster", &url, "transfer", &bundle, "--to", &next]);
    assert!(succeeds(&["cluster", &url, "who", &bundle]).contains(&next));
    assert!(run(&["cluster", &url]).1.contains("broker-2:8080"));
    assert!(succeeds(&["log", "history", &url, &bundle]).contains(&next));
    succeeds(&["log", "verify", &url]);
    succeeds(&["log", "stat", &url]);
    assert!(run(&["log", "repair", &url]).1.contains("needs log files"));
    assert_eq!(
        run(&["cluster", "--no-such-flag", &url, &url]).0,
        Status::Unusable
    );
}

#[test]
fn the_status_of_a_cluster_without_a_live_broker_lists_none() {
    let server = Postgres::start();
    let cluster = server.connect(options().session_ttl(Duration::from_secs(1)));
    cluster.registry().register(&broker(1)).unwrap();
    let overdue = "select bool_or(overdue) from deedbook.members";
    until("the session is overdue", || server.admin(overdue) == "t");
    run(&["cluster", &server.url()]);
    assert!(cluster.registry().members().unwrap().sessions().is_empty());
}

#[test]
fn fences_keep_growing_across_copies() {
    let server = Postgres::start();
    let directory = tempfile::tempdir().unwrap();
    let files = directory.path().join("log").display().to_string();
    let brokers = Brokers::start(&server.url(), LONG);
    let highest = brokers.rotate().into_iter().max().unwrap();
    brokers.finish();

    // The destination is a schema that a migration has created.
    let url = format!("{}?schema=moved", server.url());
    server.script(&succeeds(&["log", "schema", &url]));
    succeeds(&["log", "copy", &server.url(), &files]);
    let copied: Value =
        serde_json::from_str(&succeeds(&["--json", "log", "copy", &files, &url])).unwrap();
    assert_eq!(copied["rows"], 4);
    assert!(
        run(&["log", "copy", &files, &url])
            .1
            .contains("already a log")
    );
    // The takeover from the owners in the copy waits for one TTL.
    assert!(
        Brokers::start(&url, Duration::from_secs(3))
            .settle()
            .iter()
            .all(|fence| *fence > highest)
    );
}

#[test]
fn a_copy_of_a_restored_schema_continues_above_the_fences_that_were_lost() {
    let (original, restored) = (Postgres::start(), Postgres::start());
    let brokers = Brokers::start(&original.url(), LONG);
    let dump = original.dump();
    let lost = brokers.rotate().into_iter().max().unwrap();
    brokers.finish();
    restored.script(&dump);

    // The first copy notices the restore, and the second one finds it noticed.
    for schema in ["first", "second"] {
        let url = format!("{}?schema={schema}", restored.url());
        succeeds(&["log", "copy", &restored.url(), &url]);
        let next = append(&connect(&url, options()), 1).unwrap().position;
        assert!(next.get() > lost.get(), "{next} after fence {lost}");
    }
}

#[test]
fn a_mistyped_address_is_an_error_that_does_not_show_its_password() {
    let directory = tempfile::tempdir().unwrap();
    let files = directory.path().join("log").display().to_string();
    succeeds(&["log", "generate", &files, "--changes", "10"]);
    let server = format!("127.0.0.1:{}", free_port());
    for address in [
        format!("postgres:/app:{PASSWORD}@{server}/db"),
        format!("postgres//app:{PASSWORD}@{server}/db"),
        format!("app:{PASSWORD}@{server}/db"),
        format!("\"postgres://app:{PASSWORD}@{server}/db"),
        format!("'mysql://app:{PASSWORD}@{server}/db'"),
        format!("etcd://app:{PASSWORD}@{server}/prefix/"),
        format!("Server={server};Password={PASSWORD}"),
        format!("Host={server};Username=app;Password={PASSWORD}"),
        format!("PGPASSWORD={PASSWORD} psql -h {server}"),
        format!("password = {PASSWORD}"),
    ] {
        let flag = format!("--above={address}");
        for arguments in [
            &["log", "copy", &files, &address][..],
            &["log", "copy", &files, &files, &flag],
            &["log", "stat", &files, &address],
        ] {
            let (status, text) = run(arguments);
            assert_eq!(status, Status::Unusable);
            assert!(
                text.contains("address:") || text.contains("address;"),
                "{text}"
            );
        }
    }
}

#[test]
fn an_unknown_scheme_is_an_error_and_creates_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let files = directory.path().join("log").display().to_string();
    succeeds(&["log", "generate", &files, "--changes", "10"]);
    let url = format!("mysql://app:{PASSWORD}@127.0.0.1/db");
    for arguments in [
        &["log", "copy", &files, &url][..],
        &["log", "copy", &url, &files],
        &["log", "backup", &files, &url],
        &["log", "generate", &url],
        &["log", "stat", &url],
        &["cluster", &url],
    ] {
        let (status, text) = run(arguments);
        assert_eq!(status, Status::Unusable);
        assert!(text.contains("unknown scheme mysql://"), "{text}");
    }
    assert!(!std::path::Path::new("mysql:").exists());
}
