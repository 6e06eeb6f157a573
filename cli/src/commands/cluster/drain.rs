//! `deedbook cluster ADDRESS drain` and `undrain`: empties a broker, so that it can be restarted,
//! and lets it have bundles again.

use super::change::explain;
use super::guest::Guest;
use super::top::pause;
use crate::interrupt;
use crate::printer::Printer;
use crate::text::count;
use crate::{Error, Status};
use clap::Args;
use deedbook::channel::CommandError;
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::{BrokerId, BundleId};
use deedbook::protocol::signals;
use humantime::parse_duration;
use serde::Serialize;
use std::fmt;
use std::time::Duration;

/// How often to say how many bundles are left.
const PAUSE: Duration = Duration::from_secs(1);

/// Drain a broker before a restart: move its bundles away and assign it no new ones
///
/// It stays empty until its process ends, or until `undrain`.
#[derive(Debug, Args)]
pub(super) struct Drain {
    /// Broker to drain
    broker: BrokerId,
    /// Timeout for waiting; the drain continues after it
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    within: Duration,
}

/// Make a drained broker eligible for bundles again
#[derive(Debug, Args)]
pub(super) struct Undrain {
    /// Broker that was drained
    broker: BrokerId,
    /// Timeout for the broker to become eligible
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    within: Duration,
}

#[derive(Debug, Serialize)]
struct UndrainOutput {
    broker: BrokerId,
    /// Whether it may get bundles.
    done: bool,
    text: String,
}

#[derive(Debug, Serialize)]
struct Output {
    broker: BrokerId,
    /// Whether it is empty.
    empty: bool,
    /// How many bundles it has given away.
    given: usize,
    /// The bundles that it still has.
    left: Vec<BundleId>,
    text: String,
}

impl Drain {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        guest.check_broker(&self.broker)?;
        let interrupted = interrupt::flag();
        let before = self.held(guest).len();
        let command = guest.channel.on_broker(&self.broker).within(self.within);
        let drained = command.drain();
        let mut said = before;
        let answer = loop {
            if let Some(answer) = drained.wait_for(PAUSE) {
                break answer?;
            }
            let left = self.held(guest).len();
            if left != said {
                // A closed standard error does not change the drain.
                let _ = writeln!(
                    printer.err,
                    "{} left at {}",
                    count(left, "bundle"),
                    self.broker
                );
                said = left;
            }
            if interrupted.is_set() {
                let left = self.held(guest);
                break Err(CommandError::NotEmpty { left });
            }
        };
        let left = self.held(guest);
        let given = before.saturating_sub(left.len());
        let empty = answer.is_ok();
        let text = match &answer {
            Ok(_) => format!(
                "{} is empty: it handed over {}. It stays empty until it restarts or you run \
                 `undrain`.",
                self.broker,
                count(given, "bundle")
            ),
            Err(CommandError::NotEmpty { .. }) => format!(
                "{} still has {}. The drain continues.",
                self.broker,
                count(left.len(), "bundle")
            ),
            Err(error) => format!("{} is not drained: {}.", self.broker, explain(error)),
        };
        let broker = self.broker.clone();
        printer.print(&Output {
            broker,
            empty,
            given,
            left,
            text,
        })?;
        Ok(match (empty, interrupted.is_set()) {
            (true, _) => Status::Good,
            (false, true) => Status::Interrupted,
            (false, false) => Status::False,
        })
    }

    /// The bundles that the broker holds or is promised, in order.
    fn held(&self, guest: &Guest) -> Vec<BundleId> {
        guest.channel.read(|table| {
            let holders = table
                .holders()
                .filter(|holder| holder.broker == self.broker);
            let held = holders.flat_map(|holder| table.held_by(holder));
            let all = held.chain(table.destined_to(&self.broker));
            let mut all: Vec<_> = all.map(|(bundle, _)| bundle.clone()).collect();
            all.sort_unstable();
            all.dedup();
            all
        })
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.text)
    }
}

impl Undrain {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        guest.check_broker(&self.broker)?;
        let broker = &self.broker;
        let takes_part = || {
            let members = guest.channel.members();
            let mut sessions = members.sessions().values();
            sessions.any(|of| of.broker == *broker && !of.draining)
        };
        let (done, text) = if takes_part() {
            (true, format!("{broker} is not drained."))
        } else if self.give_signal(guest, takes_part)? {
            (true, format!("{broker} is eligible for bundles again."))
        } else {
            let text = format!(
                "{broker} is still drained: brokers of release 0.1.0 do not support `undrain`. \
                 Restart it."
            );
            (false, text)
        };
        let broker = broker.clone();
        printer.verdict(&UndrainOutput { broker, done, text }, done)
    }

    /// Signals the broker that its drain is over, and waits until it takes part.
    fn give_signal(&self, guest: &Guest, takes_part: impl Fn() -> bool) -> Result<bool, Error> {
        let Some(signal) = signals::end_of_drain(&self.broker) else {
            return Ok(false);
        };
        let channel = &guest.channel;
        // A signal that stays would hide the next one.
        let interrupted = interrupt::flag();
        channel.ensure_namespace(&signal, None).wait_result()?;
        let began = BootClock.now();
        let is_over = || interrupted.is_set() || BootClock.now().since(began) >= self.within;
        while !takes_part() && !is_over() {
            pause(PAUSE / 10);
        }
        channel.delete_namespace(&signal).wait_result()?;
        match takes_part() {
            false if interrupted.is_set() => Err(Error::Interrupted),
            done => Ok(done),
        }
    }
}

impl fmt::Display for UndrainOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.text)
    }
}
