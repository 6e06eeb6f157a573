//! The server loses acknowledged commits. Fences never repeat, no key has two owners, and the
//! brokers rejoin by themselves.

use crate::setup::{Brokers, LONG};
use deedbook::ids::Position;
use deedbook::log::ReadError;
use deedbook::state::View;
use deedbook::testing::conformance::broker;
use deedbook::{BundleId, Channel, Fence, Follower, KeyRange, Namespace};
use deedbook_postgres::{Error, PostgresCluster};
use deedbook_test_support::postgres::{PASSWORD, Postgres, connect, options, url};
use deedbook_test_support::recipes::{assert_no_literal_host, page};
use deedbook_test_support::{
    Process, TIMEOUT, eventually, free_port, loopback, output, sleep, until,
};
use std::io::ErrorKind;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

const TTL: Duration = Duration::from_secs(3);

/// Moves all bundles and creates a namespace, and calls `lose` to make the server lose those
/// commits. Checks that the cluster recovers with higher fencing tokens.
fn survives(brokers: Brokers, url: &str, lose: impl FnOnce()) {
    let follower = Follower::follow(connect(url, options()).log()).unwrap();
    let namespace = "acme/lost".parse().unwrap();
    until("a namespace is created", || {
        let created = brokers.channels[0].ensure_namespace(&namespace, None);
        let read = created
            .wait_result()
            .map(|done| follower.wait_for(done.position, TIMEOUT));
        read == Ok(true)
    });
    let lost: Fence = brokers.rotate().into_iter().max().unwrap();
    lose();
    until("every bundle has a new owner", || {
        brokers.settle().iter().all(|fence| *fence > lost)
    });
    brokers.rotate();
    let first = &brokers.channels[0];
    assert!(first.read(|table| table.rows_of(&namespace).next().is_none()));
    until("a follower agrees", || {
        follower.read(|table| table.digest()) == first.read(|table| table.digest())
    });
    brokers.finish();
}

#[test]
fn brokers_survive_a_failover_to_a_lagging_standby() {
    let primary = Postgres::start();
    let standby = Postgres::without_data();
    let url = url(&[primary.port, standby.port]);
    let brokers = Brokers::start(&url, TTL);
    primary.back_up_to(&standby);
    survives(brokers, &url, || {
        // The standby cannot reach the primary, so it lacks the latest commits.
        standby.write("data/postgresql.auto.conf", b"");
        standby.run();
        primary.crash();
        standby.admin("select pg_promote()");
    });
}

#[test]
fn brokers_survive_the_restore_of_a_dump_into_the_running_server() {
    let server = Postgres::start();
    let brokers = Brokers::start(&server.url(), TTL);
    let dump = server.dump();
    survives(brokers, &server.url(), || {
        // Dropping the tables one by one could deadlock with the brokers.
        server.admin("alter schema deedbook rename to damaged");
        server.script(&dump);
    });
}

/// Dumps the database of `original` in the format of `pg_restore`, to a file of `replacement`.
fn archive_for(original: &Postgres, replacement: &Postgres) {
    let mut dump = original.command("pg_dump");
    output(dump.args(["-Fc", "-f"]).arg(replacement.path("archive")));
}

/// Restores the file of `archive_for` into the database that brokers connect to.
fn restore_archive(server: &Postgres) -> Output {
    let mut restore = server.command("pg_restore");
    restore.args(["--single-transaction", "-d", "postgres", "archive"]);
    restore.output().unwrap()
}

/// Starts a server on which `app` may create databases. Returns it with the URL of one of them,
/// which has the name that the manual's recipe uses.
fn start_with_shop() -> (Postgres, String) {
    let server = Postgres::start();
    server.admin("create database template1 template postgres is_template true");
    server.admin("alter role app createdb");
    server.admin("create database shop owner app");
    let url = format!("postgres://app:{PASSWORD}@{}/shop", loopback(server.port));
    (server, url)
}

/// Returns a shell that runs a script as the role `app`. Its environment names the server.
fn as_app(server: &Postgres, script: &str) -> Command {
    assert_no_literal_host(script);
    let mut shell = server.command("sh");
    shell.env("PGUSER", "app").env("PGPASSWORD", PASSWORD);
    shell.args(["-c", script]);
    shell
}

/// Returns the manual's commands that restore a dump, and those that then swap the databases.
fn restore_recipe() -> [String; 2] {
    let page = page("postgres.md");
    let (_, section) = page.split_once("### Restoring a backup").unwrap();
    let blocks = Vec::from_iter(section.split("```sh\n").skip(1));
    [0, 1].map(|index| blocks[index].split_once("\n```").unwrap().0.to_owned())
}

const RENAME: &str = "ALTER DATABASE restoring RENAME TO shop";
const BACK_UP: &str =
    "psql -Xd shop -c 'create table orders as select 7 id' && pg_dump -Fc -f shop.dump shop";
const READ_ORDERS: &str = "psql -XAtd shop -c 'table orders'";

#[test]
fn manuals_restore_works_while_brokers_run_and_others_keep_restarting() {
    for is_dropped in [true, false] {
        let (server, url) = start_with_shop();
        let brokers = Brokers::start(&url, TTL);
        let log = connect(&url, options()).log().id();
        output(&mut as_app(&server, BACK_UP));
        survives(brokers, &url, || {
            let [restore, mut swap] = restore_recipe();
            if is_dropped {
                server.admin("drop database shop with (force)");
                assert!(swap.contains(RENAME));
                swap = format!("psql -Xd postgres -c '{RENAME}'");
            }
            let script = format!("{restore} && {swap}");
            let mut restore = Process::spawn(as_app(&server, &script).stdout(Stdio::null()));
            // A supervisor restarts a broker, which would create a log in an empty database.
            until("the restore ends", || {
                if let Ok(restarted) = PostgresCluster::connect(&url, options()).wait_result() {
                    assert_eq!(restarted.log().id(), log);
                }
                restore.has_exited()
            });
            assert!(restore.wait().unwrap().success());
        });
        assert_eq!(connect(&url, options()).log().id(), log);
        assert_eq!(output(&mut as_app(&server, READ_ORDERS)), "7");
    }
}

#[test]
fn manuals_restore_keeps_the_database_if_the_dump_is_damaged() {
    let (server, _) = start_with_shop();
    output(&mut as_app(&server, BACK_UP));
    server.write("shop.dump", b"PGDMP");
    let [restore, _] = restore_recipe();
    assert!(!as_app(&server, &restore).output().unwrap().status.success());
    assert_eq!(output(&mut as_app(&server, READ_ORDERS)), "7");
}

#[test]
fn manuals_swap_keeps_the_database_if_it_fails_and_can_be_repeated() {
    let (server, _) = start_with_shop();
    output(&mut as_app(&server, BACK_UP));
    output(&mut as_app(
        &server,
        "psql -Xd shop -c 'update orders set id = 8'",
    ));
    let [restore, swap] = restore_recipe();
    assert!(!as_app(&server, &swap).output().unwrap().status.success());
    assert_eq!(output(&mut as_app(&server, READ_ORDERS)), "8");

    output(&mut as_app(&server, &format!("{restore} && {swap}")));
    assert_eq!(output(&mut as_app(&server, READ_ORDERS)), "7");
    let read_replaced = "psql -XAtd replaced -c 'table orders'";
    assert_eq!(output(&mut as_app(&server, read_replaced)), "8");
}

#[test]
fn manuals_swap_leaves_the_database_open_if_an_earlier_one_is_still_kept() {
    let (server, _) = start_with_shop();
    output(&mut as_app(&server, BACK_UP));
    let [restore, swap] = restore_recipe();
    output(&mut as_app(&server, &format!("{restore} && {swap}")));

    output(&mut as_app(&server, &restore));
    assert!(!as_app(&server, &swap).output().unwrap().status.success());
    assert_eq!(output(&mut as_app(&server, READ_ORDERS)), "7");

    output(&mut as_app(&server, &format!("dropdb replaced && {swap}")));
    assert_eq!(output(&mut as_app(&server, READ_ORDERS)), "7");
}

/// The running brokers reach the empty database before the restore, and must not create a log there.
#[test]
fn brokers_stay_up_while_a_dump_is_restored_into_an_empty_database() {
    let original = Postgres::start();
    let replacement = Postgres::start();
    let url = url(&[original.port, replacement.port]);
    replacement.stop();
    let brokers = Brokers::start(&url, TTL);
    archive_for(&original, &replacement);
    survives(brokers, &url, || {
        original.crash();
        replacement.run();
        until("a broker misses the schema", || {
            replacement.log().contains("does not exist")
        });
        let restored = restore_archive(&replacement);
        assert!(restored.status.success(), "{restored:?}");
    });
}

#[test]
fn only_a_broker_that_needs_an_existing_log_may_start_before_a_restore() {
    let original = Postgres::start();
    let log = original.connect(options()).log().id();

    let replacement = Postgres::start();
    archive_for(&original, &replacement);
    let early = PostgresCluster::connect(&replacement.url(), options().existing());
    assert!(matches!(early.wait_result(), Err(Error::NoLog { .. })));
    let restored = restore_archive(&replacement);
    assert!(restored.status.success(), "{restored:?}");
    assert_eq!(replacement.connect(options().existing()).log().id(), log);

    let spoiled = Postgres::start();
    archive_for(&original, &spoiled);
    assert_ne!(spoiled.connect(options()).log().id(), log);
    let refused = restore_archive(&spoiled);
    let errors = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success());
    assert!(
        errors.contains(r#"schema "deedbook" already exists"#),
        "{errors}"
    );
}

/// Servers that were set up alike assign the same database OID and the same transaction IDs.
#[test]
fn restore_of_a_dump_into_an_identical_server_ends_all_sessions() {
    let original = Postgres::start();
    let replacement = Postgres::start();
    let registry = original.connect(options().session_ttl(LONG)).registry();
    let session = registry.register(&broker(1)).unwrap();
    replacement.script(&original.dump());
    let registry = replacement.connect(options().existing()).registry();
    assert!(!registry.members().unwrap().is_alive(session));
}

/// Restoring the files of a stopped server looks like a clean restart, until a broker shows a
/// position that the server lacks.
#[test]
fn brokers_survive_the_restore_of_a_cold_copy() {
    let server = Postgres::start();
    let brokers = Brokers::start(&server.url(), TTL);
    server.stop();
    server.save_files();
    server.run();
    survives(brokers, &server.url(), || {
        server.stop();
        server.restore_files();
        // The manual demands this wait for such a restore.
        sleep(TTL);
        server.run();
    });
}

/// A broker that is cut off knows nothing of the loss, and serves until its lease is over.
#[test]
fn registration_waits_for_old_leases_after_data_loss() {
    let server = Postgres::start();
    let long = server.connect(options().session_ttl(Duration::from_secs(3_600)));
    let session = long.registry().register(&broker(1)).unwrap();
    server.crash();
    server.run();
    let short = server.connect(options().session_ttl(Duration::from_secs(1)));
    let is_refused = || {
        let refused = short.registry().register(&broker(2)).unwrap_err();
        assert!(refused.to_string().contains("busy"), "{refused}");
    };
    is_refused();
    // Waiting for the new client's own TTL is not enough.
    sleep(Duration::from_millis(1_100));
    is_refused();
    assert!(!short.registry().members().unwrap().is_alive(session));
}

/// The recovery is timed like a lease, under the token that the first new session then gets.
#[test]
fn first_session_after_a_recovery_has_a_whole_lease() {
    let server = Postgres::start();
    let registry = server.connect(options().session_ttl(TTL)).registry();
    registry.register(&broker(1)).unwrap();
    server.crash();
    server.run();
    let session = eventually("the recovery ends", || registry.register(&broker(2)).ok());
    // A lease is timed from the first list that shows it, so this holds however late it runs.
    assert!(registry.members().unwrap().is_alive(session));
}

/// The reader may have read entries that were lost, so it must not pass the snapshot that replaces
/// them.
#[test]
fn reader_resuming_from_a_recovery_is_sent_to_the_snapshot() {
    let server = Postgres::start();
    let cluster = server.connect(options().session_ttl(Duration::from_secs(1)));
    server.crash();
    server.run();
    let tail = || cluster.log().tail(Position::ZERO).ok();
    let caught_up = eventually("the log is read", || tail()?.poll().ok()?);
    until("a broker registers", || {
        cluster.registry().register(&broker(1)).is_ok()
    });
    let resumed = cluster.log().tail(caught_up.next());
    assert!(matches!(resumed, Err(ReadError::Trimmed { .. })));
}

#[test]
fn standby_is_not_read() {
    let primary = Postgres::start();
    let standby = Postgres::without_data();
    primary.connect(options());
    primary.back_up_to(&standby);
    standby.run();
    let cluster = PostgresCluster::connect(&standby.url(), options());
    let refused = cluster.wait_result().unwrap().registry().members();
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("read-only"), "{refused}");

    // As in the middle of a failover. The closed port must not hide it.
    let hosts = url(&[standby.port, free_port()]);
    let refused = PostgresCluster::connect(&hosts, options()).wait_result();
    let read_only = ErrorKind::ReadOnlyFilesystem;
    let is_named = matches!(refused, Err(Error::Refused { kind, .. }) if kind == read_only);
    assert!(is_named, "{refused:?}");
}

#[test]
fn follower_reports_a_stopped_server_and_its_return() {
    let server = Postgres::start();
    let follower = Follower::follow(server.connect(options()).log()).unwrap();
    assert!(follower.wait_ready(TIMEOUT));
    until("it is connected", || follower.is_connected());

    server.stop();
    until("it has lost the server", || !follower.is_connected());
    server.run();
    until("it has reconnected", || follower.is_connected());
    assert_eq!(follower.error(), None);
}

/// A broker that serves the only bundle of a namespace of its own.
fn start_owner(server: &Postgres, number: u64) -> Channel {
    let cluster = server.connect(options().session_ttl(TTL));
    let channel = Channel::join(cluster, broker(number)).start().unwrap();
    until("there is a leader", || {
        channel.is_ready() && channel.status().leader.is_some()
    });
    let namespace: Namespace = format!("a/{number}").parse().unwrap();
    channel
        .ensure_namespace(&namespace, None)
        .wait_result()
        .unwrap();
    let bundle = BundleId::new(namespace, KeyRange::FULL);
    channel
        .on(&bundle)
        .assign(broker(number))
        .wait_result()
        .unwrap();
    channel
}

#[test]
fn owner_that_joins_a_moment_later_after_a_recovery_keeps_its_requested_bundle() {
    let server = Postgres::start();
    let [early, late] = [1, 2].map(|number| start_owner(&server, number));
    let bundle = late.served()[0].bundle().clone();
    let before = late.served()[0].fence();

    server.script(&format!(
        "create sequence attempts;
         create function refuse_twice() returns trigger language plpgsql as
             $$ begin assert nextval('attempts') > 2; return new; end $$;
         create trigger refuse_twice before insert on deedbook.sessions
             for each row when (new.broker = '{}') execute function refuse_twice();
         select deedbook.declare_loss()",
        broker(2)
    ));
    let serves = |channel: &Channel| {
        channel
            .served()
            .iter()
            .any(|it| *it.bundle() == bundle && it.fence() > before)
    };
    until("the bundle is served again", || {
        let _ = early.route_key_within(bundle.namespace(), 0, TTL).wait();
        serves(&early) || serves(&late)
    });
    assert!(serves(&late));
}

#[test]
fn recovery_delays_the_takeover_of_a_lost_host_but_not_of_a_proved_exit() {
    let server = Postgres::start();
    let [leader, exited, lost] = [1, 2, 3].map(|number| start_owner(&server, number));
    let exited_bundle = exited.served()[0].bundle().clone();
    // The database fails before the leader can act on the proof.
    server.admin(
        "alter table deedbook.records add constraint stop check (kind <> 'entry') not valid",
    );
    let session = exited.status().session.unwrap();
    drop(exited);
    server
        .connect(options())
        .registry()
        .expire(session)
        .unwrap();
    until("the leader knows", || leader.status().waits.len() == 1);
    drop(lost);
    server
        .admin("alter table deedbook.records drop constraint stop; select deedbook.declare_loss()");

    until("one takeover is done", || {
        leader
            .served()
            .iter()
            .any(|it| *it.bundle() == exited_bundle)
    });
    let waits = leader.status().waits;
    let wait = waits
        .iter()
        .find(|wait| wait.holder.broker == broker(3))
        .unwrap();
    assert_eq!(wait.bundles, 1);
    assert!(wait.until.since(wait.since) <= Duration::from_secs(10));
    until("both are done", || leader.served().len() == 3);
}
