//! Drains and replaces three processes of a write-back service in turn, under load and with
//! default settings. Prints the lost writes, the pauses, and the waits and refusals of requests
//! (benches/README.md).
//!
//! With `--overload`, each process gets half again as many slow requests as its pool can serve.
//! With `--restart`, the database is stopped for 10 seconds in the middle of each drain.

mod service;

use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::{Channel, Cuts, HookError, KeyRange};
use deedbook_postgres::Options;
use deedbook_test_support::postgres::{Postgres, url};
use deedbook_test_support::{Process, Proxy, TIMEOUT, sleep, until};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io, thread};

const BROKERS: [&str; 3] = ["broker-2", "broker-1", "broker-0"];
const BUNDLES: u32 = 1_000;
const ROUND_TRIP: Duration = Duration::from_millis(20);

/// The pause after each start.
const MIN_READY: Duration = Duration::from_secs(30);

/// How long the database is stopped, and after how many releases of a drain.
const DOWNTIME: Duration = Duration::from_secs(10);
const RELEASES_BEFORE_RESTART: usize = 150;

fn main() -> Result<(), HookError> {
    match Vec::from_iter(env::args().skip(1)).as_slice() {
        [role, url, name, ..] if role == "service" => {
            service::run(url, name, has_flag("--overload"))
        }
        _ if has_flag("--bench") => measure(),
        // `cargo test --all-targets` only builds it.
        _ => Ok(()),
    }
}

fn has_flag(flag: &str) -> bool {
    env::args().any(|argument| argument == flag)
}

fn measure() -> Result<(), HookError> {
    let server = Postgres::durable();
    server.script(service::CREATE);
    let proxy = Proxy::start(server.port);
    proxy.set_round_trip(ROUND_TRIP);
    let url = url(&[proxy.port()]);
    let journal = server.path("journal");

    let mut old = Vec::new();
    for name in BROKERS {
        old.push((name, start(&url, name, &journal)?));
    }
    place_bundles(&server)?;
    sleep(MIN_READY);
    let started_at = BootClock.now();

    let mut new = Vec::new();
    let mut failed_drains = 0;
    let mut unclean_closes = 0;
    for (name, process) in old {
        let began = BootClock.now();
        failed_drains += u32::from(!drain(&server, &url, name, &journal));
        unclean_closes += u32::from(!process.end("TERM").success());
        println!("{name} stopped in {:.1?}", BootClock.now().since(began));
        new.push(start(&url, name, &journal)?);
        sleep(MIN_READY);
    }
    let deploy = started_at..BootClock.now();

    // Stopping all brokers flushes the remaining writes.
    for process in new {
        unclean_closes += u32::from(!process.end("TERM").success());
    }
    let journal = Journal::parse(&fs::read_to_string(journal)?)?;
    let stored: i64 = server.admin("select sum(value) from counters").parse()?;
    let lost = journal.acknowledged - stored;
    println!(
        "{lost} of {} acknowledged writes were lost",
        journal.acknowledged
    );
    let pauses = journal.longest_pauses(&deploy);
    for percent in [50, 99, 100] {
        let rank = (BUNDLES as usize * percent).div_ceil(100);
        let pause = pauses.get(rank - 1).ok_or("some bundles did not move")?;
        println!("{percent} % of the bundles paused for at most {pause:.2?}");
    }
    let waits = journal.waits(&deploy);
    for percent in [50, 99, 100] {
        let rank = (waits.len() * percent).div_ceil(100);
        let wait = waits
            .get(rank.saturating_sub(1))
            .ok_or("no request was answered")?;
        println!("{percent} % of the answers took at most {wait:.2?}");
    }
    let refused = journal.refusals(&deploy);
    println!(
        "{refused} of {} requests were refused",
        refused + waits.len()
    );
    println!("{failed_drains} drains failed, and {unclean_closes} closes were unclean");
    if lost != 0 || failed_drains > 0 || unclean_closes > 0 {
        return Err("writes were lost, or a drain or close failed".into());
    }
    if refused > 0 && !has_flag("--overload") && !has_flag("--restart") {
        return Err("requests were refused without a fault".into());
    }
    Ok(())
}

/// Runs the `preStop` command of docs/operations.md. Returns whether it succeeded.
fn drain(server: &Postgres, url: &str, name: &str, journal: &Path) -> bool {
    let restart_at = count(journal, "served") + RELEASES_BEFORE_RESTART;
    let command = ["deedbook", "cluster", url, "drain", name, "--within", "5m"];
    thread::scope(|scope| {
        let drain = scope.spawn(|| deedbook_cli::run(command, &mut io::sink(), &mut io::stderr()));
        if has_flag("--restart") {
            until("the drain is in progress", || {
                count(journal, "served") >= restart_at
            });
            let stopped_at = BootClock.now();
            server.stop();
            sleep(DOWNTIME);
            server.run();
            println!("the restart took {:.1?}", BootClock.now().since(stopped_at));
        }
        matches!(drain.join(), Ok(deedbook_cli::Status::Good))
    })
}

fn count(journal: &Path, event: &str) -> usize {
    fs::read_to_string(journal).map_or(0, |text| text.matches(event).count())
}

/// Starts a broker that appends its output to `journal`, and waits until it is ready.
fn start(url: &str, name: &str, journal: &Path) -> io::Result<Process> {
    let output = File::options().append(true).create(true).open(journal)?;
    let before = count(journal, "ready");
    let mut command = Command::new(env::current_exe()?);
    command
        .args(["service", url, name])
        .args(env::args().skip(1));
    let process = Process::spawn(command.stdout(output));
    until("the broker is ready", || count(journal, "ready") > before);
    Ok(process)
}

fn place_bundles(server: &Postgres) -> Result<(), HookError> {
    let guest = Channel::guest(server.connect(Options::default()), "setup".parse()?).start()?;
    guest.ready().wait()?;
    let namespace = "shop/counters".parse()?;
    guest
        .ensure_namespace(&namespace, Cuts::even(KeyRange::FULL, BUNDLES))
        .wait_result()?;
    guest.place_namespace(&namespace).wait()?;
    guest.close(TIMEOUT).wait()?;
    Ok(())
}

/// What all processes have printed.
#[derive(Default)]
struct Journal {
    acknowledged: i64,
    /// The first and the last write of each owner of a bundle, in order.
    ownerships: BTreeMap<String, Vec<(Tick, Tick)>>,
    /// When each successful request began and ended.
    answered: Vec<(Tick, Tick)>,
    /// When each failed request began.
    refused: Vec<Tick>,
}

impl Journal {
    fn parse(text: &str) -> Result<Self, HookError> {
        let mut journal = Self::default();
        for line in text.lines() {
            match *Vec::from_iter(line.split(' ')).as_slice() {
                ["acknowledged", count] => journal.acknowledged += count.parse::<i64>()?,
                ["served", bundle, first, last] => {
                    let first = Tick::from_nanos(first.parse()?);
                    let last = Tick::from_nanos(last.parse()?);
                    journal
                        .ownerships
                        .entry(bundle.to_owned())
                        .or_default()
                        .push((first, last));
                }
                ["answered", began, ended] => {
                    let began = Tick::from_nanos(began.parse()?);
                    let ended = Tick::from_nanos(ended.parse()?);
                    journal.answered.push((began, ended));
                    journal.acknowledged += 1;
                }
                ["refused", began] => journal.refused.push(Tick::from_nanos(began.parse()?)),
                ["ready"] => {}
                _ => return Err(format!("unexpected output: {line}").into()),
            }
        }
        Ok(journal)
    }

    /// How long the requests of the deploy waited for their answers, the shortest first.
    fn waits(&self, deploy: &Range<Tick>) -> Vec<Duration> {
        let requests = self
            .answered
            .iter()
            .filter(|(began, _)| deploy.contains(began));
        let mut waits = Vec::from_iter(requests.map(|(began, ended)| ended.since(*began)));
        waits.sort_unstable();
        waits
    }

    fn refusals(&self, deploy: &Range<Tick>) -> usize {
        self.refused
            .iter()
            .filter(|began| deploy.contains(began))
            .count()
    }

    /// The longest pause of each bundle among those that began during the deploy, the shortest first.
    fn longest_pauses(&self, deploy: &Range<Tick>) -> Vec<Duration> {
        let mut longest = Vec::new();
        for owners in self.ownerships.values() {
            let handovers = owners.iter().zip(owners.iter().skip(1));
            let pauses = handovers
                .filter(|((_, stopped), _)| deploy.contains(stopped))
                .map(|((_, stopped), (resumed, _))| resumed.since(*stopped));
            longest.extend(pauses.max());
        }
        longest.sort_unstable();
        longest
    }
}
