//! Addresses, passwords, TLS, names, load reports, and the creation of the schema.

use crate::faults::append;
use crate::server::{PASSWORD, Postgres, connect, eventually, options, until};
use deedbook::planner::LoadReport;
use deedbook::testing::conformance::broker;
use deedbook::{BrokerId, BundleId};
use deedbook_postgres::{Address, Error, PostgresCluster};
use std::thread;
use std::time::Duration;

fn refusal(url: &str) -> String {
    let error = PostgresCluster::connect(url, options())
        .wait_result()
        .unwrap_err();
    format!("{error} {error:?}")
}

#[test]
fn invalid_addresses_are_explained_without_their_password() {
    for (url, advice) in [
        ("mysql://app:hunter2@127.0.0.1/db", "postgres://"),
        ("postgres://app:a@hunter2@127.0.0.1/db", "%40"),
        ("postgres://app:12/hunter2@127.0.0.1/db", "%2F"),
        ("postgres://127.0.0.1/db?password=a&hunter2=b", "unknown"),
        ("postgres://127.0.0.1/db&password=hunter2", "separate"),
        ("postgres://127.0.0.1?user=a;password=hunter2", "separate"),
        ("postgres://app:hunter2@/db", "host"),
        ("postgres://app:hunter2@127.0.0.1:port/db", "port"),
        (
            "postgres://app:hunter2@127.0.0.1/db?sslmode=yes",
            "verify-full",
        ),
        (
            "postgres://app:hunter2@127.0.0.1/db?schema=a%22;--",
            "lower-case",
        ),
        ("postgres://app:hunter2@127.0.0.1/db?schema=", "lower-case"),
    ] {
        let message = url.parse::<Address>().unwrap_err().to_string();
        assert!(
            message.contains(advice) && !message.contains("hunter2"),
            "{message}"
        );
    }
    let address: Address = "postgres://127.0.0.1/db?password=hunter2&user=app"
        .parse()
        .unwrap();
    assert_eq!(address.to_string(), "postgres://127.0.0.1/db?user=app");
}

#[test]
fn a_wrong_password_is_reported_and_never_printed() {
    let server = Postgres::start();
    let message = refusal(&server.url().replace(PASSWORD, "hunter2"));
    assert!(
        message.contains("password authentication failed"),
        "{message}"
    );
    assert!(!message.contains("hunter2"), "{message}");

    let cluster = server.connect(options());
    server.admin("alter role app password 'changed'");
    server.admin("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'");
    let message = eventually("the login fails", || {
        let message = cluster.registry().members().err()?.to_string();
        message.contains("permission denied").then_some(message)
    });
    assert!(!format!("{message} {cluster:?}").contains(PASSWORD));
    server.admin(&format!("alter role app password '{PASSWORD}'"));
    append(&cluster, 1).unwrap();
}

#[test]
fn the_longest_timeout_is_no_timeout() {
    let server = Postgres::start();
    append(&server.connect(options().timeout(Duration::MAX)), 1).unwrap();
}

/// The application's statements have no timeout, so only the kernel ends one whose server is gone.
#[test]
#[cfg(target_os = "linux")]
fn a_silent_connection_is_probed_within_seconds() {
    let server = Postgres::start();
    let _cluster = server.connect(options());
    let remote = format!("0100007F:{:04X}", server.port);
    let centiseconds = eventually("the keepalive timer runs", || {
        let sockets = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
        sockets.lines().find_map(|socket| {
            let columns: Vec<_> = socket.split_whitespace().collect();
            let timer = columns[5].strip_prefix("02:");
            u64::from_str_radix(timer.filter(|_| columns[2] == remote)?, 16).ok()
        })
    });
    assert!(centiseconds <= 1_000, "{centiseconds}");
}

#[test]
fn tls_verifies_what_sslmode_asks_for() {
    let server = Postgres::start();
    let url = |parameters: &str| format!("{}?{parameters}", server.url());
    assert!(refusal(&url("sslmode=require")).contains("server does not support TLS"));

    let files = concat!(env!("CARGO_MANIFEST_DIR"), "/../etcd/tests/tls");
    for (name, to) in [("server.pem", "server.crt"), ("server.key", "server.key")] {
        let content = std::fs::read(format!("{files}/{name}")).unwrap();
        server.write(&format!("data/{to}"), &content);
    }
    server.set("ssl", "on");
    let encrypted = "select bool_and(ssl) from pg_stat_ssl join pg_stat_activity using (pid)
        where usename = 'app'";
    let trusted = format!("sslrootcert={files}/authority.pem");
    for parameters in [
        "",
        "sslmode=require",
        &format!("sslmode=verify-full&{trusted}"),
    ] {
        let cluster = connect(&url(parameters), options());
        append(&cluster, 1).unwrap();
        assert_eq!(server.admin(encrypted), "t", "{parameters}");
    }
    let untrusted = refusal(&url(&format!(
        "sslmode=verify-ca&sslrootcert={files}/client.pem"
    )));
    assert!(
        untrusted.contains("invalid peer certificate"),
        "{untrusted}"
    );
    assert!(refusal(&url("sslrootcert=absent.pem")).contains("cannot use absent.pem"));

    for weak in ["sslmode=require&sslrootcert=system", "sslmode=verify-ca"] {
        assert!(refusal(&url(weak)).contains("verify-full"), "{weak}");
    }

    // The same server under a name that is not in its certificate.
    let renamed = |mode| {
        let url = url(&format!("hostaddr=127.0.0.1&sslmode={mode}&{trusted}"));
        url.replace("@127.0.0.1", "@other.invalid")
    };
    connect(&renamed("verify-ca"), options());
    assert!(refusal(&renamed("verify-full")).contains("not valid for name"));
}

#[test]
fn names_and_load_reports_are_data() {
    let server = Postgres::start();
    server.set("standard_conforming_strings", "off");
    let (writer, reader) = (server.connect(options()), server.connect(options()));
    let name: BrokerId = r#"a'),\';--"$$é🦀"#.parse().unwrap();
    let session = writer.registry().register(&name).unwrap();
    assert_eq!(
        reader.registry().members().unwrap().session_of(&name),
        Some(session)
    );

    let bundle: BundleId = "t'/n/0x00000000_0xffffffff".parse().unwrap();
    let loads = reader.loads();
    for amount in [1.0, 2.0] {
        let report = LoadReport::new()
            .label("zone", "'")
            .amounts("x", [(bundle.clone(), amount)]);
        writer.loads().publish_report(&name, report.clone());
        until("the report arrives", || {
            let collected = loads.collect();
            collected.iter().any(|of| of.load == report.load)
                && loads.profiles().get(&name).map(|of| &**of) == Some(&report.profile)
        });
        assert_eq!(loads.collect(), loads.collect(), "it arrives once");
    }
}

#[test]
fn brokers_that_start_together_create_one_schema_for_each_cluster() {
    let server = Postgres::start();
    let missing = PostgresCluster::connect(&server.url(), options().existing());
    assert!(matches!(missing.wait_result(), Err(Error::NoLog { .. })));
    let start = |schema| {
        let url = format!("{}?schema={schema}", server.url());
        thread::spawn(move || connect(&url, options()).log().id())
    };
    let [a, b, c, other] = ["user", "user", "user", "other"]
        .map(start)
        .map(|id| id.join().unwrap());
    assert!(a == b && b == c && c != other);

    server.admin("update other.head set version = 4");
    assert!(refusal(&format!("{}?schema=other", server.url())).contains("upgrade first"));
}

#[test]
fn a_printed_schema_serves_a_role_that_only_has_access_to_rows() {
    let server = Postgres::start();
    server.script(&server.url().parse::<Address>().unwrap().schema_sql());
    server.admin(&format!(
        "create role worker login password '{PASSWORD}'; grant usage on schema deedbook to worker;
         grant select, insert, update, delete on all tables in schema deedbook to worker"
    ));
    let cluster = connect(
        &server.url().replace("app:", "worker:"),
        options().existing(),
    );
    cluster.registry().register(&broker(1)).unwrap();
    append(&cluster, 1).unwrap();
}
