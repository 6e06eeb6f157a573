//! `deedbook cluster ADDRESS status`: the state of a cluster, with what is wrong.

use super::advice::{FAILURE_RECENT, command};
use super::bundle_load::describe_amount;
use super::health::Failed;
use super::observer::Observer;
use super::outage::Outage;
use super::overview::{Broker, InFlight, Load, Moved, Overview, Problem, Role, Start};
use crate::commands::live::connection::Connection;
use crate::commands::live::reason::write_reason;
use crate::engine::is_address;
use crate::moment::{clock, length};
use crate::printer::Printer;
use crate::text::{Grid, bytes_per_second, count, one_line, or_dash, rate};
use crate::{Error, Status as Exit};
use deedbook::ids::BrokerId;
use deedbook::state::RULES_VERSION;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use std::time::Duration;

/// How many bundles in flight to list, and how many offers.
const IN_FLIGHT_SHOWN: usize = 20;

/// The maximum number of lines in the list of finished moves.
const MOVES_SHOWN: usize = 10;

/// How many of the bundles that need the most CPU time to list.
const BUSIEST_SHOWN: usize = 5;

/// Prints the state of the cluster. The exit status is 1 if something is wrong, and 2 if the state
/// is unknown.
pub(super) fn run(address: &Path, printer: &mut Printer<'_>) -> Result<Exit, Error> {
    match Connection::open(address).and_then(|opened| Observer::start(opened)?.refresh_state()) {
        Ok(overview) => printer.verdict(&overview, overview.problems.is_empty()),
        Err(error) => {
            // An alert on `problems` must fire then too.
            if printer.is_json && is_address(address) {
                printer.print(&Outage::new(address, &error))?;
            }
            Err(error)
        }
    }
}

impl Display for Problem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = one_line(&self.text);
        let advice = one_line(&self.advice);
        writeln!(f, "\n! {text}\n  {advice}")
    }
}

impl Display for Overview {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.verdict)?;
        for problem in &self.problems {
            write!(f, "{problem}")?;
        }
        if !self.brokers.is_empty() {
            write!(f, "\n{}", brokers(&self.brokers))?;
        }
        self.write_busiest(f)?;
        if !self.balancing {
            let switch_on = command(&self.address, &["balance", "on"]);
            writeln!(
                f,
                "\nBalancing is off; {} resumes it.",
                one_line(&switch_on)
            )?;
        }
        if self.free > 0 {
            writeln!(f, "\n{}", free(self.free))?;
        }
        if let Some(first) = self.suspended.first() {
            let which = match self.suspended.len() {
                1 => format!("{first} is"),
                many => format!("{first} and {} are", count(many - 1, "other bundle")),
            };
            writeln!(f, "\n{which} suspended until `resume`.")?;
        }
        writeln!(f, "\n{}", self.describe_protocol_version())?;
        if !self.other_schemas.is_empty() {
            writeln!(
                f,
                "\nOther clusters in this database, by schema: {}\n\
                 All brokers that write the same tables must use the same `schema` parameter.",
                one_line(&self.other_schemas.join(", "))
            )?;
        }
        self.write_hooks(f)?;
        self.write_offers(f)?;
        self.write_in_flight(f)?;
        self.write_moves(f)?;
        if let Some(history) = self.describe_history() {
            writeln!(f, "\n{history}")?;
        }
        if !self.operators.is_empty() {
            writeln!(
                f,
                "\nOperators with a running command: {}",
                self.operators.join(", ")
            )?;
        }
        Ok(())
    }
}

impl Overview {
    fn write_busiest(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut busiest = Vec::new();
        for row in &self.brokers {
            let measured = row.load.iter().filter(|load| load.measures_cpu);
            let bundles = measured.flat_map(|load| &load.bundles);
            busiest.extend(bundles.map(|(bundle, load)| (load, bundle, &row.broker)));
        }
        busiest.retain(|(load, ..)| load.amount > 0.0);
        busiest.sort_by(|a, b| b.0.amount.total_cmp(&a.0.amount));
        if !busiest.is_empty() {
            writeln!(f, "\nBusiest bundles in the last reports")?;
        }
        for (load, bundle, broker) in busiest.into_iter().take(BUSIEST_SHOWN) {
            writeln!(f, "  {load}  {bundle} on {broker}")?;
        }
        Ok(())
    }

    /// Describes the protocol version, and which brokers keep it from being raised.
    pub(super) fn describe_protocol_version(&self) -> String {
        let text = format!("The cluster uses protocol version {}.", self.rules);
        let is_behind =
            |broker: &&Broker| self.rules < RULES_VERSION && broker.rules == Some(self.rules);
        let mut behind = self.brokers.iter().filter(is_behind);
        let Some(first) = behind.next() else {
            return text;
        };
        let others = match behind.count() {
            0 => String::new(),
            others => format!(" and {}", count(others, "other broker")),
        };
        format!("{text} The upgrade waits for {}{others}.", first.broker)
    }

    /// Says when the retained history starts, or returns `None` if no retained entry has a time.
    pub(super) fn describe_history(&self) -> Option<String> {
        let start = clock(self.history_from?);
        Some(format!("The retained history starts at {start}."))
    }

    /// Failed hooks that are too old to be a problem.
    pub(super) fn earlier_failures(&self) -> impl Iterator<Item = &Failed> {
        let failed = self.hooks.failed_hooks.iter();
        failed.filter(|failure| failure.seconds_ago >= FAILURE_RECENT)
    }

    fn write_hooks(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for failed in self.earlier_failures() {
            writeln!(f, "\n{failed}")?;
        }
        let unserved = &self.hooks.unserved;
        if !unserved.is_empty() {
            writeln!(f, "\n{} not served", count(unserved.len(), "bundle"))?;
        }
        for one in unserved.iter().take(IN_FLIGHT_SHOWN) {
            writeln!(f, "  {} on {}, {one}", one.bundle, one.broker)?;
        }
        write_rest(f, unserved.len())
    }

    fn write_offers(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.offers.is_empty() {
            writeln!(f, "\n{} being prepared", count(self.offers.len(), "change"))?;
        }
        for one in self.offers.iter().take(IN_FLIGHT_SHOWN) {
            let from = or_dash(one.from.as_ref());
            write!(f, "  {} of {from}, {}", one.bundle, one.text)?;
            write_start(f, &one.start)?;
        }
        write_rest(f, self.offers.len())
    }

    fn write_in_flight(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.in_flight.is_empty() {
            return writeln!(f, "\nNothing is in flight.");
        }
        writeln!(f, "\n{} in flight", count(self.in_flight.len(), "bundle"))?;
        for one in self.in_flight.iter().take(IN_FLIGHT_SHOWN) {
            let InFlight { bundle, state, .. } = one;
            write!(f, "  {bundle} {state}")?;
            write_endpoints(f, one.from.as_ref(), one.to.as_ref())?;
            write_start(f, &one.start)?;
        }
        write_rest(f, self.in_flight.len())
    }

    /// Writes the most recent moves. Consecutive moves with the same brokers and the same reason
    /// share one line.
    fn write_moves(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.moves.is_empty() {
            return writeln!(f, "\nThe log retains no earlier moves.");
        }
        writeln!(f, "\nLast moves")?;
        let is_like = |a: &Moved, b: &Moved| {
            (a.kind, &a.from, &a.to, &a.why) == (b.kind, &b.from, &b.to, &b.why)
        };
        for alike in self.moves.chunk_by(is_like).take(MOVES_SHOWN) {
            let Some(last) = alike.first() else { continue };
            let time = last
                .time
                .map_or_else(|| format!("@{}", last.position), clock);
            let what = match alike {
                [one] => one.bundle.to_string(),
                many => count(many.len(), "bundle"),
            };
            write!(f, "  {time}  {what}")?;
            if last.kind != "moved" {
                write!(f, " {}", last.kind)?;
            }
            write_endpoints(f, last.from.as_ref(), last.to.as_ref())?;
            write_reason(f, last.why.as_ref())?;
        }
        Ok(())
    }
}

/// Ends a line of output with how long ago a change began, or at which position if the time is
/// unknown, and with the reason for the change.
fn write_start(f: &mut Formatter<'_>, start: &Start) -> fmt::Result {
    match start.seconds {
        Some(_) => write!(f, " for {}", seconds(start.seconds))?,
        None => write!(f, " since position {}", start.position)?,
    }
    write_reason(f, start.why.as_ref())
}

/// Writes how many entries of a list were omitted, given that it has `all` entries.
fn write_rest(f: &mut Formatter<'_>, all: usize) -> fmt::Result {
    match all.saturating_sub(IN_FLIGHT_SHOWN) {
        0 => Ok(()),
        rest => writeln!(f, "  and {rest} more"),
    }
}

fn write_endpoints(
    f: &mut Formatter<'_>,
    from: Option<&BrokerId>,
    to: Option<&BrokerId>,
) -> fmt::Result {
    if let Some(from) = from {
        write!(f, " from {from}")?;
    }
    match to {
        Some(to) => write!(f, " to {to}"),
        None => Ok(()),
    }
}

impl Moved {
    /// Where the bundle went, in words.
    pub(super) fn destination(&self) -> String {
        match self.kind {
            "freed" => "no broker".to_owned(),
            "split" => "(split)".to_owned(),
            "merged" => "(merged)".to_owned(),
            _ => or_dash(self.to.as_ref()),
        }
    }
}

pub(super) fn brokers(brokers: &[Broker]) -> Grid<'_, &Broker> {
    let load =
        |shown: fn(&Load) -> String| move |row: &Broker| or_dash(row.load.as_ref().map(shown));
    let table = Grid::new(brokers)
        .name("broker", |row| &row.broker)
        .text("state", role)
        .number("bundles", |row| row.bundles)
        .text("load", load(usage));
    let mut loads = brokers.iter().filter_map(|row| row.load.as_ref());
    if loads.all(|load| (load.message_rate, load.throughput) == (0.0, 0.0)) {
        return table;
    }
    table
        .number("messages/s", load(|load| rate(load.message_rate)))
        .number("traffic", load(|load| bytes_per_second(load.throughput)))
}

/// Formats the usage of the fullest resource, and the metrics. The metric `load` of `balance_by` is
/// shown without its name, which is already the heading of the column.
fn usage(load: &Load) -> String {
    let resource = load.percent.zip(load.resource.as_ref());
    let resource = resource.map(|(percent, resource)| format!("{percent:.0} % {resource}"));
    let metrics = load.metrics.iter();
    let metrics = metrics.filter(|(name, _)| !load.measures_cpu || *name != "load");
    let metrics = metrics.map(|(name, amount)| {
        let amount = describe_amount(*amount);
        match name.as_str() {
            "load" => amount,
            name => format!("{amount} {name}"),
        }
    });
    let parts = Vec::from_iter(resource.into_iter().chain(metrics));
    or_dash((!parts.is_empty()).then(|| parts.join(", ")))
}

/// Describes a broker's role, with its number of unserved bundles or the time of its death.
fn role(broker: &Broker) -> String {
    match broker.role {
        Role::Serves if broker.unserved > 0 => return format!("has {} unserved", broker.unserved),
        Role::Leads if broker.unserved > 0 => {
            return format!("leads, {} unserved", broker.unserved);
        }
        _ => {}
    }
    let role = match broker.role {
        Role::Leads => "leads",
        Role::Serves => "serves",
        Role::Leaves => "is leaving",
        Role::Dead => "is dead",
    };
    match broker.since.filter(|_| broker.role == Role::Dead) {
        Some(since) => format!("{role} since {}", clock(since)),
        None => role.to_owned(),
    }
}

/// Returns the message that says how many bundles are free, and that a lookup assigns them.
pub(super) fn free(number: usize) -> String {
    match number {
        1 => "1 bundle is free. It is assigned at the next lookup.".to_owned(),
        _ => format!("{number} bundles are free. Each is assigned at its next lookup."),
    }
}

pub(super) fn seconds(seconds: Option<u64>) -> String {
    seconds.map_or_else(|| "?".to_owned(), |time| length(Duration::from_secs(time)))
}
