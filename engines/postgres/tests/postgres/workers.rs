//! Four worker processes with two jobs go through a rolling deploy, a restart of the database, and
//! a release whose tasks always fail.

use deedbook::balance::ByCount;
use deedbook::protocol::Config;
use deedbook::{HookError, Served};
use deedbook_postgres::{FencedStore, Options};
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{Process, TIMEOUT, child_test, required_env, until};
use sqlx::{PgPool, query, query_scalar};
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::process::Stdio;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};

/// The jobs and their numbers of partitions. Neither count divides by three or four, so the
/// remainders have to be spread too.
const JOBS: [(&str, u32); 2] = [("shop/emails", 10), ("shop/videos", 5)];
const PARTITIONS: usize = 15;
const BROKEN: &str = "broken";

const CREATE: &str = "create table checkpoints (part text primary key, next bigint not null);
    grant all on checkpoints to app";
const LOAD: &str = "select coalesce(max(next), 0) from checkpoints where part = $1";
const SAVE: &str =
    "insert into checkpoints select $1, $3 from deedbook.guard($1, 0, 4294967295, $2)
    on conflict (part) do update set next = $3";

/// Processes the items of a partition until it is lost. Each item has a side effect outside the
/// database, takes a while, and ends with a checkpoint.
async fn work(pool: PgPool, served: Served) -> Result<(), HookError> {
    let worker = env::var("WORKER")?;
    let mut effects = OpenOptions::new().append(true).open(env::var("EFFECTS")?)?;
    if worker == BROKEN {
        fs::write(env::var("FAILED")?, "")?;
        return Err("wrong password".into());
    }
    let partition = served.bundle().namespace().as_str();
    let fence = i64::try_from(served.fence().get())?;
    let mut item: i64 = query_scalar(LOAD).bind(partition).fetch_one(&pool).await?;
    while served.lost().get().is_none() {
        effects.write_all(format!("{worker} {partition} {item}\n").as_bytes())?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        item += 1;
        let save = query(SAVE).bind(partition).bind(fence).bind(item);
        save.execute(&pool).await?;
    }
    Ok(())
}

/// With `WORKER` set, this test program is a worker.
#[tokio::test]
#[ignore = "started by the other test"]
async fn worker_process() -> Result<(), HookError> {
    let name = required_env("WORKER");
    let mut terminated = signal(SignalKind::terminate())?;
    let url = env::var("DATABASE_URL")?;
    let pool = sqlx::pool::PoolOptions::new().max_connections(2);
    let pool: PgPool = pool.connect(&url).await?;
    let mut config = Config::default();
    config.request_grace = Duration::from_secs(30);
    // Shorter backoffs and rounds keep the test short.
    config.retry_interval = Duration::from_millis(200);
    let mut by_count = ByCount::default();
    by_count.schedule.interval = Duration::from_secs(1);
    by_count.schedule.roll_out_pause = Duration::from_secs(1);

    let store = FencedStore::connect(&url, Options::default()).await?;
    let mut builder = store.join::<()>(name.parse()?).await?.serves([]);
    for (job, partitions) in JOBS {
        let pool = pool.clone();
        let task = move |_, served| work(pool.clone(), served);
        builder = builder.run(job, partitions, Handle::current(), task);
    }
    let worker = builder.config(config).balance(by_count).start()?;
    terminated.recv().await;
    worker.close(TIMEOUT).await?;
    Ok(())
}

struct Effect {
    worker: String,
    partition: String,
    item: u64,
}

struct Fleet {
    workers: BTreeMap<String, Process>,
    server: Postgres,
}

impl Fleet {
    fn start(&mut self, name: &str) {
        let mut command = child_test("workers::worker_process");
        command
            .env("DATABASE_URL", self.server.url())
            .env("EFFECTS", self.server.path("effects"))
            .env("FAILED", self.server.path("failed"))
            .env("WORKER", name)
            .stdout(Stdio::null());
        let process = Process::spawn(&mut command);
        self.workers.insert(name.to_owned(), process);
    }

    fn replace(&mut self, old: &str, new: &str) {
        self.start(new);
        self.workers.remove(old).unwrap().end("TERM");
    }

    fn effects(&self) -> Vec<Effect> {
        let text = fs::read_to_string(self.server.path("effects")).unwrap();
        let parse = |line: &str| {
            let mut words = line.strip_suffix('\n')?.split(' ');
            Some(Effect {
                worker: words.next()?.to_owned(),
                partition: words.next()?.to_owned(),
                item: words.next()?.parse().ok()?,
            })
        };
        text.split_inclusive('\n').filter_map(parse).collect()
    }

    /// Waits until all partitions make progress, and each job and the totals are even on the
    /// healthy workers, for about this many items of each partition. It goes by the side effects,
    /// and not by what the cluster says.
    #[track_caller]
    fn wait_until_even(&self, stage: &str, items: usize) {
        let earlier = self.effects().len();
        until(stage, || {
            let effects = self.effects();
            let Some(recent) = effects[earlier..].rchunks_exact(items * PARTITIONS).next() else {
                return false;
            };
            let runs = BTreeSet::from_iter(recent.iter().map(|one| (&one.worker, &one.partition)));
            let progresses = |partition: &String| {
                let own = recent.iter().filter(|one| one.partition == *partition);
                own.count() >= items * 3 / 4
            };
            let counts = [JOBS[0].0, JOBS[1].0, ""].map(|job| {
                let healthy = self.workers.keys().filter(|name| *name != BROKEN);
                Vec::from_iter(healthy.map(|name| {
                    let own = runs.iter().filter(|(worker, _)| *worker == name);
                    own.filter(|(_, partition)| partition.starts_with(job))
                        .count()
                }))
            });
            let spread = |per_worker: &Vec<usize>| {
                per_worker.iter().max().unwrap() - per_worker.iter().min().unwrap()
            };
            let is_even = runs.len() == PARTITIONS
                && runs.iter().all(|(_, partition)| progresses(partition))
                && counts.iter().all(|per_worker| spread(per_worker) <= 1);
            if is_even {
                println!("{stage}: emails, videos and totals are {counts:?}");
            }
            is_even
        });
    }
}

#[test]
fn jobs_stay_even_through_a_deploy_a_database_restart_and_a_failing_worker() {
    let mut fleet = Fleet {
        workers: BTreeMap::new(),
        server: Postgres::start(),
    };
    fleet.server.admin(CREATE);
    fleet.server.write("effects", b"");
    for number in 0..4 {
        fleet.start(&format!("v1-{number}"));
    }
    fleet.wait_until_even("start", 4);

    for number in 0..4 {
        fleet.replace(&format!("v1-{number}"), &format!("v2-{number}"));
    }
    fleet.wait_until_even("rolling deploy", 4);
    let effects = fleet.effects();
    let items = BTreeSet::from_iter(effects.iter().map(|one| (&one.partition, one.item)));
    assert_eq!(effects.len(), items.len(), "side effects were repeated");
    println!("none of {} side effects was repeated", effects.len());

    fleet.server.crash();
    fleet.server.run();
    fleet.wait_until_even("database restart", 4);

    fleet.replace("v2-0", BROKEN);
    until("a task fails", || fleet.server.path("failed").exists());
    // A worker that is refilled in each round would leave no even stretch of several rounds.
    fleet.wait_until_even("failing worker", 10);
}
