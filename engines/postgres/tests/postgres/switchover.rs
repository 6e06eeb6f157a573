//! The primary is replaced by a standby, with or without a sign from the old one.

use crate::brokers::{Brokers, LONG};
use crate::data::Owner;
use crate::server::{Postgres, options, until, url};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

/// Forwards connections to a server until `is_silent` is set. From then on it keeps them open and
/// answers nothing, like a machine that has vanished. Returns its port.
pub(crate) fn relay(server: u16, is_silent: &Arc<AtomicBool>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, is_silent) = (listener.local_addr().unwrap().port(), Arc::clone(is_silent));
    let forward = |mut from: TcpStream, mut to: TcpStream, is_silent: Arc<AtomicBool>| {
        let mut buffer = [0; 8192];
        let _ = to.set_nodelay(true);
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if !is_silent.load(SeqCst) {
                let _ = to.write_all(&buffer[..count]);
            }
        }
        if !is_silent.load(SeqCst) {
            let _ = to.shutdown(Shutdown::Both);
        }
    };
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            if is_silent.load(SeqCst) {
                thread::spawn(move || std::io::copy(&mut client, &mut std::io::sink()));
            } else if let Ok(server) = TcpStream::connect(("127.0.0.1", server)) {
                let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
                for (from, to) in [back, (client, server)] {
                    let is_silent = Arc::clone(&is_silent);
                    thread::spawn(move || forward(from, to, is_silent));
                }
            }
        }
    });
    port
}

#[test]
fn lossless_failover_from_a_silent_primary_keeps_sessions_and_claims_and_ends_stuck_calls() {
    let (primary, is_silent) = (Postgres::start(), Arc::default());
    primary.script("create table data (value int)");
    primary.connect(options());
    primary.admin("select deedbook.declare_lossless()");
    let standby = primary.synchronous_standby();
    let url = url(&[relay(primary.port, &is_silent), standby.port]);
    let brokers = Brokers::start(&url, LONG);
    let sessions = || {
        Vec::from_iter(
            brokers
                .channels
                .iter()
                .map(|channel| channel.status().session),
        )
    };
    let (before, fences) = (sessions(), brokers.settle());
    // No timeout of this store can end a call.
    let owner = Owner::start(&url, options().timeout(Duration::from_secs(86_400)));
    owner.run("insert into data values (1)").unwrap();
    let stuck = owner
        .runtime
        .block_on(owner.store.begin(&owner.served))
        .unwrap();

    is_silent.store(true, SeqCst);
    let stuck = owner
        .runtime
        .spawn(async move { stuck.batch_execute("select").await });
    primary.crash();
    standby.admin("select pg_promote()");
    until("the statement ends", || stuck.is_finished());
    owner.run("insert into data values (2)").unwrap();
    assert_eq!(standby.admin("select sum(value) from data"), "3");
    assert_eq!(brokers.settle(), fences);
    brokers.rotate();
    assert_eq!(sessions(), before);
    brokers.finish();
}

#[test]
fn standby_does_not_pass_the_guard() {
    let primary = Postgres::start();
    let owner = Owner::start(&primary.url(), options());
    let standby = primary.synchronous_standby();
    let refused = owner.runtime.block_on(async {
        let store = deedbook_postgres::FencedStore::connect(&standby.url(), options()).await;
        store.unwrap().begin(&owner.served).await.unwrap_err()
    });
    assert!(refused.to_string().contains("standby"), "{refused}");
}
