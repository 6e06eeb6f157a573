//! A broker that speaks the line protocol of `run`. Arguments: ADDRESS NAME BUNDLES.
#![expect(clippy::disallowed_methods, reason = "a benchmark runs in real time")]

mod connect;

use connect::connect;
use deedbook::state::{Row, State};
use deedbook::{BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, OwnershipHandler};
use std::error::Error;
use std::io::{self, BufWriter, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

const REPORT_INTERVAL: Duration = Duration::from_millis(20);

/// A marker that is stored instead of an acquisition time if the log already shows this broker as
/// the owner, and `acquire` comes next.
const RECLAIMED: u64 = u64::MAX;

#[derive(Clone)]
struct Acquisitions {
    /// The time of each bundle's `acquire`, until the broker serves it; otherwise 0.
    times: Arc<[AtomicU64]>,
    arrivals: mpsc::Sender<Arrival>,
}

impl Acquisitions {
    /// Returns the index of a bundle in key order. The bundles divide the keys evenly, so it
    /// follows from the lower bound.
    fn index(&self, bundle: &BundleId) -> usize {
        ((u64::from(bundle.range().lower()) * self.times.len() as u64 + (1 << 31)) >> 32) as usize
    }

    fn replace(&self, bundle: &BundleId, time: u64) -> u64 {
        let slot = self.times.get(self.index(bundle));
        slot.map_or(0, |slot| slot.swap(time, Relaxed))
    }

    fn record_arrival(&self, bundle: &BundleId, acquired_at: u64) {
        self.replace(bundle, 0);
        let _ = self.arrivals.send(Arrival {
            index: self.index(bundle),
            served_at: now_micros(),
            acquired_at,
        });
    }
}

impl OwnershipHandler for Acquisitions {
    fn acquire(&self, bundle: &BundleId, _: Fence, done: Completion) {
        let now = now_micros();
        if self.replace(bundle, now) == RECLAIMED {
            self.record_arrival(bundle, now);
        }
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

fn now_micros() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

/// A bundle that the broker has begun to serve. The times are in microseconds.
struct Arrival {
    index: usize,
    served_at: u64,
    acquired_at: u64,
}

/// Records each bundle when the broker reads its own confirmation, from which on it serves.
fn record_arrivals(broker: &Channel, name: BrokerId, acquisitions: Acquisitions) {
    broker.listen(move |bundle, row| {
        let holder = row.and_then(|row| row.record.holder());
        let is_mine = holder.is_some_and(|holder| holder.broker == name);
        if Row::state_of(row) == State::Owned && is_mine {
            // A restarted broker takes a bundle back with one entry, which also sets its fence.
            let is_reclaimed = row.is_some_and(|row| row.fence.get() == row.version.get());
            match acquisitions.replace(bundle, if is_reclaimed { RECLAIMED } else { 0 }) {
                // An offer also changes the row of a bundle that is served.
                0 | RECLAIMED => {}
                acquired_at => acquisitions.record_arrival(bundle, acquired_at),
            }
        }
    });
}

fn report_arrivals(arrivals: mpsc::Receiver<Arrival>) {
    thread::spawn(move || -> io::Result<()> {
        let mut output = BufWriter::new(io::stdout());
        loop {
            thread::sleep(REPORT_INTERVAL);
            for arrival in arrivals.try_iter() {
                let Arrival {
                    index,
                    served_at,
                    acquired_at,
                } = arrival;
                writeln!(output, "own {index} {served_at} {acquired_at}")?;
            }
            output.flush()?;
        }
    });
}

fn main() -> Result<(), Box<dyn Error>> {
    let [_, address, name, count] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: peer-node ADDRESS NAME BUNDLES".into());
    };
    let (name, count): (BrokerId, u32) = (name.parse()?, count.parse()?);
    let (sender, arrivals) = mpsc::channel();
    let acquisitions = Acquisitions {
        times: (0..count).map(|_| AtomicU64::new(0)).collect(),
        arrivals: sender,
    };
    let builder = Channel::join(connect(address)?, name.clone());
    let broker = builder.handler(acquisitions.clone()).start()?;
    // A restarted broker may get bundles before it has reported that it is ready.
    record_arrivals(&broker, name.clone(), acquisitions);
    if !broker.wait_ready(Duration::from_secs(60)) {
        return Err("the broker did not become ready".into());
    }
    let whole = BundleId::new("bench/space".parse()?, KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, count).ok_or("BUNDLES must be at least 2")?;
    let bundles = Vec::from_iter(whole.children(&cuts));
    let created = broker.ensure_namespace(whole.namespace(), Some(cuts));
    created.wait_result()?;
    println!("ready {name}");
    report_arrivals(arrivals);

    for line in io::stdin().lines() {
        let mut commands = Vec::new();
        for step in line?.split_whitespace() {
            let [index, from, to] = Vec::from_iter(step.split(','))[..] else {
                return Err(format!("expected INDEX,FROM,TO: {step}").into());
            };
            let bundle = bundles.get(index.parse::<usize>()?);
            let command = broker.on(bundle.ok_or("no such bundle")?);
            commands.push(match from {
                "" => command.assign(to.parse()?),
                _ => command.transfer(to.parse()?),
            });
        }
        // In reverse, so that this thread is not woken for each of them.
        for command in commands.into_iter().rev() {
            command.wait_result()?;
        }
    }
    Ok(())
}
