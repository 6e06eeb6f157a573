//! Replays a load trace against three processes on PostgreSQL, with one publisher and one topic for
//! each shard. After a third of the trace a fourth process joins, and after two thirds the leader
//! is killed. The new broker must be filled, and each topic must hold exactly its acknowledged
//! messages, in order. The test prints the imbalance, moves and failed requests of each third.
//!
//! Environment variables change the run:
//!
//! - `TRACE`: the absolute path of a CSV file with the columns `time` (seconds), `shard` and
//!   `load`, which may be gzipped. By default, 48 shards are generated.
//! - `TRACE_MINUTES`: how much of the trace to replay (60).
//! - `TRACE_SPEEDUP`: how much faster than real time the trace and the balancer run (180). Sessions
//!   run in real time.
//! - `TRACE_RATE`: the mean number of messages per real second (150).
//! - `TRACE_BROKER_FLAGS`: flags for each broker. By default, brokers are scored by message rate,
//!   and have sessions of 3 s. Results vary more when they are scored by measured CPU time.
//!
//! ```sh
//! TRACE=$PWD/load.csv.gz TRACE_MINUTES=180 TRACE_SPEEDUP=60 \
//!     TRACE_BROKER_FLAGS=--cpu-millicores=20 \
//!     cargo test --release -p message-broker replay:: -- --nocapture
//! ```

use super::curl::{consume, json_lines, metric};
use super::process::{Broker, port_of};
use super::trace::Trace;
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{TIMEOUT, eventually, loopback, sleep, until};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

/// How long a publisher waits before it repeats a failed request.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Shares of traffic are averaged over this many minutes of the trace.
const WINDOW: usize = 10;

/// What the publishers share.
struct Traffic {
    started: Tick,
    has_ended: AtomicBool,
    /// The real time that one minute of the trace takes.
    minute: Duration,
    client: ureq::Agent,
    /// The URLs of the live brokers, as a load balancer knows them.
    brokers: Mutex<Vec<String>>,
    acknowledged: Mutex<Vec<Acknowledged>>,
}

/// A message that a broker has acknowledged.
struct Acknowledged {
    /// The minute in which the acknowledgement arrived.
    minute: usize,
    broker: String,
    failed_requests: usize,
    /// The time since the first attempt.
    latency: Duration,
}

impl Traffic {
    fn new(minute: Duration, brokers: &[Broker]) -> Self {
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .max_idle_connections(64)
            .max_idle_connections_per_host(16)
            .timeout_recv_response(Some(TIMEOUT));
        Self {
            started: BootClock.now(),
            has_ended: AtomicBool::new(false),
            minute,
            client: config.build().into(),
            brokers: Mutex::new(brokers.iter().map(|broker| broker.url.clone()).collect()),
            acknowledged: Mutex::default(),
        }
    }

    fn current_minute(&self) -> usize {
        let elapsed = BootClock.now().since(self.started);
        elapsed.div_duration_f64(self.minute) as usize
    }

    fn wait_until(&self, minute: f64) {
        let due = self.started.after(self.minute.mul_f64(minute));
        sleep(due.since(BootClock.now()));
    }

    /// How many messages each broker acknowledged in these minutes.
    fn counts(&self, minutes: Range<usize>) -> BTreeMap<String, f64> {
        let mut counts = BTreeMap::new();
        for message in self.acknowledged.lock().iter() {
            if minutes.contains(&message.minute) {
                *counts.entry(message.broker.clone()).or_default() += 1.0;
            }
        }
        counts
    }

    /// A broker's traffic over that of the mean broker, in the window before a minute.
    fn share(&self, broker: &str, minute: usize) -> f64 {
        let counts = self.counts(minute.saturating_sub(WINDOW)..minute);
        counts.get(broker).unwrap_or(&0.0) / self.mean(&counts)
    }

    fn busiest_over_mean(&self, minutes: Range<usize>) -> f64 {
        let counts = self.counts(minutes);
        counts.values().copied().fold(0.0, f64::max) / self.mean(&counts)
    }

    fn mean(&self, counts: &BTreeMap<String, f64>) -> f64 {
        counts.values().sum::<f64>() / self.brokers.lock().len() as f64
    }

    /// Prints the figures of a phase that began in the given minute and ends now.
    fn print_phase(&self, name: &str, start: usize, moves: f64) {
        let end = self.current_minute();
        let at_start = self.busiest_over_mean(start..start + WINDOW);
        let second_half = self.busiest_over_mean(start.midpoint(end)..end);
        let acknowledged = self.acknowledged.lock();
        let messages = || acknowledged.iter().filter(|one| one.minute >= start);
        let failed: usize = messages().map(|message| message.failed_requests).sum();
        let retried = messages().filter(|one| one.failed_requests > 0).count();
        let longest = messages().map(|message| message.latency).max();
        println!(
            "{name} (minutes {start} to {end}): busiest/mean {at_start:.2} in the first {WINDOW} \
             minutes, {second_half:.2} in the second half; {moves} moves; {failed} failed requests \
             for {retried} of {} messages; longest wait {:.2?}",
            messages().count(),
            longest.unwrap_or_default(),
        );
    }
}

/// Publishes the numbers 0, 1, 2, ... to the topic of one shard, each until it is acknowledged.
struct Publisher {
    shard: usize,
    /// The broker to which it was last redirected.
    owner: Option<String>,
    published: usize,
}

impl Publisher {
    /// Repeats the shard's trace until the traffic ends. Returns the number of its messages.
    fn run(shard: usize, rates: &[f64], traffic: &Traffic) -> usize {
        let mut publisher = Self {
            shard,
            owner: None,
            published: 0,
        };
        // Fractions of a message carry over to the next minute. Each shard starts with a different
        // fraction, so that they do not all send at the same moment.
        let mut owed = (shard as f64 * 0.618).fract();
        for (minute, rate) in rates.iter().cycle().enumerate() {
            let mut fraction = (1.0 - owed) / rate;
            owed += rate;
            while owed >= 1.0 {
                traffic.wait_until(minute as f64 + fraction);
                publisher.publish(traffic);
                owed -= 1.0;
                fraction += rate.recip();
            }
            traffic.wait_until(minute as f64 + 1.0);
            if traffic.has_ended.load(Ordering::Relaxed) {
                break;
            }
        }
        publisher.published
    }

    fn publish(&mut self, traffic: &Traffic) {
        let began = BootClock.now();
        let path = format!("/topics/shard-{}", self.shard);
        let number = self.published.to_string();
        let mut failed_requests = 0;
        loop {
            assert!(BootClock.now().since(began) < TIMEOUT, "{path} is unserved");
            let broker = self.owner.get_or_insert_with(|| {
                let brokers = traffic.brokers.lock();
                brokers[(self.shard + failed_requests) % brokers.len()].clone()
            });
            let request = traffic.client.post(format!("{broker}{path}"));
            let response = request.header("Idempotency-Key", &number).send(&number);
            if let Ok(response) = &response
                && let Some(location) = response.headers().get("location")
            {
                let port = port_of(location.to_str().unwrap());
                *broker = format!("http://{}", loopback(port));
                continue;
            }
            let Ok(answer) = response.and_then(|ok| ok.into_body().read_to_string()) else {
                failed_requests += 1;
                self.owner = None;
                sleep(RETRY_PAUSE);
                continue;
            };
            assert_eq!(json_lines(&answer)[0]["offset"], self.published, "{path}");
            self.published += 1;
            traffic.acknowledged.lock().push(Acknowledged {
                minute: traffic.current_minute(),
                broker: broker.clone(),
                failed_requests,
                latency: BootClock.now().since(began),
            });
            return;
        }
    }
}

/// How many moves the balancers of these brokers have completed.
fn moves(brokers: &[Broker]) -> f64 {
    let name = r#"deedbook_balance_moves_total{outcome="done"}"#;
    brokers.iter().map(|broker| metric(&broker.url, name)).sum()
}

fn setting(name: &str, default: u32) -> u32 {
    env::var(name).map_or(default, |value| value.parse().expect(name))
}

/// Adds a broker, and runs for at least `minutes`, until the balancer has given it traffic.
fn join(traffic: &Traffic, brokers: &mut Vec<Broker>, new: Broker, minutes: usize) {
    let start = traffic.current_minute();
    let moves_before = moves(brokers);
    let url = new.url.clone();
    traffic.brokers.lock().push(url.clone());
    brokers.push(new);
    traffic.wait_until((start + minutes) as f64);
    until("the new broker is filled", || {
        sleep(traffic.minute);
        traffic.share(&url, traffic.current_minute()) >= 0.6
    });
    let moved = moves(brokers) - moves_before;
    traffic.print_phase("a fourth joins", start, moved);
    let windows = (start + WINDOW..=traffic.current_minute()).step_by(WINDOW);
    let shares = Vec::from_iter(windows.map(|end| traffic.share(&url, end)));
    println!("  its traffic over the mean, for each {WINDOW} minutes: {shares:.2?}");
    assert!(moved > 0.0);
}

/// Kills the leader, which also interrupts balancing, and runs for at least `minutes`.
fn kill_leader(traffic: &Traffic, brokers: &mut Vec<Broker>, minutes: usize) {
    let leads = |broker: &Broker| metric(&broker.url, "deedbook_leads") == 1.0;
    let owned = |broker: &Broker| metric(&broker.url, "deedbook_owned_bundles");
    let leader = eventually("a broker leads", || brokers.iter().position(leads));
    let leader = brokers.remove(leader);
    let orphaned = owned(&leader);
    let moves_before = moves(brokers);
    let start = traffic.current_minute();
    leader.running.process.end("KILL");
    traffic.brokers.lock().retain(|url| *url != leader.url);

    until("another broker leads", || {
        sleep(RETRY_PAUSE);
        brokers.iter().any(leads)
    });
    traffic.wait_until((start + minutes) as f64);
    traffic.print_phase("the leader is killed", start, moves(brokers) - moves_before);
    println!("  it had {orphaned} bundles");
}

#[test]
fn new_broker_is_filled_and_no_message_is_lost_or_stored_twice() {
    let minutes = setting("TRACE_MINUTES", 60);
    let speedup = setting("TRACE_SPEEDUP", 180);
    let rate = setting("TRACE_RATE", 150);
    let trace = match env::var("TRACE") {
        Ok(path) => Trace::read(&path, minutes as usize),
        Err(_) => Trace::generate(minutes as usize),
    };
    // CPU time depends on the machine, so by default the brokers are scored by their message rate.
    // Four of them are half loaded.
    let flags = env::var("TRACE_BROKER_FLAGS")
        .unwrap_or_else(|_| format!("--messages-per-second={} --session-ttl=3s", rate / 2));
    let flags = format!("{flags} --speedup={speedup}");
    let flags = Vec::from_iter(flags.split_whitespace());

    let server = Postgres::start();
    let mut brokers = Vec::from_iter((0..3).map(|_| Broker::start(&server, &flags)));
    let minute = Duration::from_secs(60) / speedup;
    let shards = trace.scaled_to(f64::from(rate) * (minute * minutes).as_secs_f64());
    let traffic = Arc::new(Traffic::new(minute, &brokers));
    let publishers = Vec::from_iter(shards.into_iter().enumerate().map(|(shard, rates)| {
        let traffic = Arc::clone(&traffic);
        thread::spawn(move || Publisher::run(shard, &rates, &traffic))
    }));

    let phase = minutes as usize / 3;
    traffic.wait_until(phase as f64);
    traffic.print_phase("three brokers", 0, moves(&brokers));
    join(
        &traffic,
        &mut brokers,
        Broker::start(&server, &flags),
        phase,
    );
    // The thresholds of the strategy apply to these scores, and not to the shares of traffic.
    let (_, overview) = crate::command::run(&["cluster", &server.url()]);
    println!("{overview}");
    kill_leader(&traffic, &mut brokers, phase);
    traffic.has_ended.store(true, Ordering::Relaxed);

    let mut total = 0;
    for (shard, publisher) in publishers.into_iter().enumerate() {
        let published = publisher.join().unwrap();
        let expected = Vec::from_iter((0..published).map(|number| number.to_string()));
        let topic = format!("shard-{shard}");
        assert_eq!(consume(&brokers[0].url, &topic, 0), expected, "{topic}");
        total += published;
    }
    let stored = server.admin("select count(*) from topic_messages");
    assert_eq!(stored, total.to_string());
    println!("{total} messages were acknowledged, stored once, and consumed in order");
}
