//! Logs to standard error, at the levels that `RUST_LOG` selects.

use super::Error;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use std::{env, io, mem};
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::{EnvFilter, LevelFilter};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::{fmt, prelude::*};

/// How many lines are buffered while standard error is blocked. Further lines are dropped.
const BUFFERED_LINES_MAX: usize = 10_000;

/// The events that are rate-limited. deedbook emits them once for each bundle or attempt, so one
/// fault can cause thousands.
const REPEATING: [&str; 6] = [
    "deedbook.append.failed",
    "deedbook.balance.moved",
    "deedbook.hook.failed",
    "deedbook.placement.panicked",
    "deedbook.registry.failed",
    "deedbook.split.ended",
];

/// How often each [`REPEATING`] event is logged in one [`INTERVAL`]. Further ones are only counted.
const BURST: u64 = 3;
const INTERVAL: Duration = Duration::from_secs(30);

/// How often each repeating event has occurred in this interval, by its name and level.
static COUNTS: Mutex<BTreeMap<(&str, Level), u64>> = Mutex::new(BTreeMap::new());

/// Installs the subscriber. Keep the result until the process exits.
pub(super) fn init() -> Result<FlushGuard, Error> {
    // `EnvFilter` would take a space after a comma for part of a target's name.
    let directives = env::var("RUST_LOG").unwrap_or_default().replace(", ", ",");
    let filter = EnvFilter::builder()
        .with_default_directive(LevelFilter::INFO.into())
        .parse_lossy(directives.trim());
    let is_debugging = filter.max_level_hint() > Some(LevelFilter::INFO);
    // Events come from deedbook's threads. If those waited for a full pipe, the lease would expire.
    let (writer, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(BUFFERED_LINES_MAX)
        .finish(io::stderr());
    tracing_subscriber::registry()
        .with(fmt::layer().with_writer(writer))
        .with((!is_debugging).then_some(RateLimit))
        .with(filter)
        .try_init()?;
    tokio::spawn(async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            end_interval();
        }
    });
    Ok(FlushGuard { _writer: guard })
}

/// Writes the counts of the last interval and the buffered lines when it is dropped.
pub(super) struct FlushGuard {
    _writer: WorkerGuard,
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        end_interval();
    }
}

struct RateLimit;

impl<S: Subscriber> Layer<S> for RateLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if !REPEATING.contains(&metadata.name()) {
            return true;
        }
        let mut counts = COUNTS.lock();
        let count = counts
            .entry((metadata.name(), *metadata.level()))
            .or_default();
        *count += 1;
        *count <= BURST
    }
}

fn end_interval() {
    const MESSAGE: &str = "omitted repetitions of an event";
    let counts = mem::take(&mut *COUNTS.lock());
    for ((event, level), total) in counts.into_iter().filter(|(_, total)| *total > BURST) {
        let count = total - BURST;
        // With the event's own target and level, the count passes the same filters.
        match level {
            Level::ERROR => tracing::error!(target: "deedbook", %event, count, "{MESSAGE}"),
            Level::WARN => tracing::warn!(target: "deedbook", %event, count, "{MESSAGE}"),
            _ => tracing::info!(target: "deedbook", %event, count, "{MESSAGE}"),
        }
    }
}
