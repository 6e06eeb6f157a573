//! `deedbook cluster ADDRESS transfer`, `unload`, `split` and `merge`: changes of bundles.

use super::guest::Guest;
use super::health::Hooks;
use super::subject::{self, Subject};
use super::top::pause;
use crate::commands::offers::describe_record;
use crate::moment::length;
use crate::printer::Printer;
use crate::text::joined;
use crate::{Error, Status};
use clap::Args;
use deedbook::channel::{BundleCommand, CommandError, CommandResult, Completed};
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence};
use deedbook::pending::Pending;
use deedbook::protocol::Refused;
use deedbook::state::{PARTS_MAX, Row, State};
use humantime::parse_duration;
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// How long a broker takes to report a failed hook.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// The warning that is printed after a forced change.
const FORCED: &str = "writes that the old owner had not flushed may be lost";

/// The bundles to change.
#[derive(Debug, Args)]
#[command(after_long_help = crate::help::CHANGES)]
pub(super) struct Bundles {
    /// Bundles, each given by its name, by a topic or key in it, or by its partition number
    /// (acme/orders~fixed/7)
    #[arg(value_name = "BUNDLE|TOPIC|KEY", required = true)]
    bundles: Vec<Subject>,
    /// Timeout for the change
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    within: Duration,
}

/// Move bundles to a broker, and wait until it serves them
#[derive(Debug, Args)]
pub(super) struct Transfer {
    #[command(flatten)]
    bundles: Bundles,
    /// Destination broker
    #[arg(long, value_name = "BROKER")]
    to: BrokerId,
    /// Act in any state, and give `release` only 2 s by default; unflushed writes may be lost
    #[arg(long)]
    force: bool,
}

/// Unload bundles from their owners, and wait until they are free; the next lookup assigns them
#[derive(Debug, Args)]
pub(super) struct Unload {
    #[command(flatten)]
    bundles: Bundles,
    /// Act in any state, and give `release` only 2 s by default; unflushed writes may be lost
    #[arg(long)]
    force: bool,
}

/// Split bundles, and wait until their owners serve the parts
#[derive(Debug, Args)]
pub(super) struct Split {
    #[command(flatten)]
    bundles: Bundles,
    /// Number of equal parts
    #[arg(long, value_name = "NUMBER", default_value_t = 2, value_parser = parts())]
    parts: u32,
    /// Cut at this key, such as 0x40000000, instead of into equal parts; may be repeated
    #[arg(long, value_name = "KEY", value_parser = key)]
    at: Vec<u32>,
}

/// Merge two adjacent bundles of one broker, and wait until it owns the result
#[derive(Debug, Args)]
#[command(after_long_help = crate::help::CHANGES)]
pub(super) struct Merge {
    /// Bundle, given by its name, or by a topic or key in it
    #[arg(value_name = "BUNDLE|TOPIC|KEY")]
    bundle: Subject,
    /// Adjacent bundle, given in the same way
    neighbour: Subject,
    /// Timeout for the change
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    within: Duration,
}

fn parts() -> clap::builder::RangedI64ValueParser<u32> {
    let most = i64::try_from(PARTS_MAX).unwrap_or(i64::MAX);
    clap::value_parser!(u32).range(2..=most)
}

fn key(text: &str) -> Result<u32, &'static str> {
    subject::key(text).ok_or("expected a key such as 0x40000000")
}

/// A bundle that should move.
#[derive(Debug, Serialize)]
pub(super) struct PlannedMove {
    pub(super) bundle: BundleId,
    pub(super) from: BrokerId,
    /// The destination, or `None` if the bundle is unloaded and the next lookup assigns it.
    pub(super) to: Option<BrokerId>,
}

/// The outcomes of the commands.
#[derive(Debug, Serialize)]
struct Outcomes {
    changes: Vec<Outcome>,
}

/// The outcome of one command.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    bundle: BundleId,
    from: Option<BrokerId>,
    to: Option<BrokerId>,
    /// Whether the requested state was reached.
    pub(super) done: bool,
    /// What happened, in words.
    text: String,
    position: Option<u64>,
    fence: Option<u64>,
    seconds: f64,
}

/// A command for one bundle that was sent to the cluster, with its pending result.
pub(super) struct SubmittedCommand {
    bundle: BundleId,
    from: Option<BrokerId>,
    to: Option<BrokerId>,
    /// The bundle's fence before the command.
    fence: Fence,
    /// The message to print if the command succeeds.
    done: String,
    /// Whether `--force` would help if the bundle is stuck.
    can_force: bool,
    began: Tick,
    answer: Pending<CommandResult>,
}

impl Transfer {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        guest.check_broker(&self.to)?;
        if self.force {
            let to = Some(&self.to);
            let done = format!("{} has it; {FORCED}", self.to);
            let force = |command: BundleCommand<'_>| command.force_transfer(self.to.clone());
            return self.bundles.intervene(guest, printer, to, &done, force);
        }
        let ask = |bundle: &BundleId, row: &Row, ()| {
            transfer(guest, bundle, row, &self.to, self.bundles.within).forcible()
        };
        self.bundles.run(guest, printer, |_| Ok(()), ask)
    }
}

/// Submits a transfer of the bundle to `to`, or an assignment if the bundle is free.
pub(super) fn transfer(
    guest: &Guest,
    bundle: &BundleId,
    row: &Row,
    to: &BrokerId,
    within: Duration,
) -> SubmittedCommand {
    let command = guest
        .channel
        .on(bundle)
        .expecting(row.version)
        .within(within);
    let answer = match row.record.state() {
        State::Free => command.assign(to.clone()),
        _ => command.transfer(to.clone()),
    };
    let done = format!("{to} has it");
    SubmittedCommand::new(bundle, row, Some(to.clone()), done, answer)
}

impl Unload {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        if self.force {
            let done = format!(
                "it is free until the next lookup assigns it, unless it is suspended; {FORCED}"
            );
            let force = |command: BundleCommand<'_>| command.force_unload();
            return self.bundles.intervene(guest, printer, None, &done, force);
        }
        let ask = |bundle: &BundleId, row: &Row, ()| {
            unload(guest, bundle, row, self.bundles.within).forcible()
        };
        self.bundles.run(guest, printer, |_| Ok(()), ask)
    }
}

/// Submits an unload of the bundle, which expects the version of `row`.
pub(super) fn unload(
    guest: &Guest,
    bundle: &BundleId,
    row: &Row,
    within: Duration,
) -> SubmittedCommand {
    let command = guest.channel.on(bundle).expecting(row.version);
    let answer = command.within(within).unload();
    let done = "it is free until the next lookup assigns it".to_owned();
    SubmittedCommand::new(bundle, row, None, done, answer)
}

impl Split {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let ask = |bundle: &BundleId, row: &Row, cuts: Cuts| {
            let parts = joined(bundle.children(&cuts).map(|child| child.range()), ", ");
            let command = guest.channel.on(bundle).expecting(row.version);
            let answer = command.within(self.bundles.within).split(cuts);
            let done = format!("it became {parts}");
            SubmittedCommand::new(bundle, row, None, done, answer)
        };
        self.bundles
            .run(guest, printer, |bundle| self.cuts(bundle), ask)
    }

    fn cuts(&self, bundle: &BundleId) -> Result<Cuts, Error> {
        if self.at.is_empty() {
            return Cuts::even(bundle.range(), self.parts).ok_or_else(|| Error::TooSmall {
                bundle: bundle.clone(),
                parts: self.parts,
            });
        }
        let mut keys = self.at.clone();
        keys.sort_unstable();
        Ok(Cuts::new(keys)?)
    }
}

impl Merge {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let neighbour = guest.channel.read(|table| self.neighbour.bundle(table))?;
        self.neighbour.warn_if_ambiguous(printer.err);
        let ask = |bundle: &BundleId, row: &Row, ()| {
            let command = guest.channel.on(bundle).expecting(row.version);
            let answer = command.within(self.within).merge(neighbour.clone());
            let merged = bundle.min(&neighbour).merged_with(bundle.max(&neighbour));
            let done =
                merged.map(|both| format!("with {} it became {}", neighbour.range(), both.range()));
            SubmittedCommand::new(bundle, row, None, done.unwrap_or_default(), answer)
        };
        let bundles = Bundles {
            bundles: vec![self.bundle.clone()],
            within: self.within,
        };
        bundles.run(guest, printer, |_| Ok(()), ask)
    }
}

impl Bundles {
    pub(super) fn suspend(
        &self,
        guest: &Guest,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        let done = "it is out of service until `resume`";
        self.intervene(guest, printer, None, done, |command| command.suspend())
    }

    pub(super) fn resume(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        self.intervene(guest, printer, None, "it is served", |command| {
            command.resume()
        })
    }

    /// Submits the command that `give` builds for each bundle, and prints the outcomes. The
    /// commands name no expected version, so they apply even if the bundle has changed meanwhile.
    /// `done` is the message for a success.
    fn intervene(
        &self,
        guest: &Guest,
        printer: &mut Printer<'_>,
        to: Option<&BrokerId>,
        done: &str,
        give: impl Fn(BundleCommand<'_>) -> Pending<CommandResult>,
    ) -> Result<Status, Error> {
        let ask = |bundle: &BundleId, row: &Row, ()| {
            let answer = give(guest.channel.on(bundle).within(self.within));
            SubmittedCommand::new(bundle, row, to.cloned(), done.to_owned(), answer)
        };
        self.run(guest, printer, |_| Ok(()), ask)
    }

    /// Prepares a command for each bundle, submits all, waits for them, and prints their outcomes.
    /// The exit status is 1 if any did not succeed.
    fn run<T>(
        &self,
        guest: &Guest,
        printer: &mut Printer<'_>,
        prepare: impl Fn(&BundleId) -> Result<T, Error>,
        ask: impl Fn(&BundleId, &Row, T) -> SubmittedCommand,
    ) -> Result<Status, Error> {
        let subjects = self.bundles.iter();
        let mut bundles = guest.channel.read(|table| {
            let bundles = subjects.map(|subject| subject.bundle(table));
            bundles.collect::<Result<Vec<_>, _>>()
        })?;
        for subject in &self.bundles {
            subject.warn_if_ambiguous(printer.err);
        }
        // Several topics may be in one bundle.
        let mut seen = BTreeSet::new();
        bundles.retain(|bundle| seen.insert(bundle.clone()));
        // If the command for one bundle cannot be prepared, no bundle is changed.
        let prepared = bundles.iter().map(&prepare);
        let prepared: Vec<T> = prepared.collect::<Result<_, _>>()?;
        let submitted = bundles
            .iter()
            .zip(prepared)
            .filter_map(|(bundle, prepared)| {
                let row = guest.channel.row(bundle)?;
                Some(ask(bundle, &row, prepared))
            });
        let submitted: Vec<SubmittedCommand> = submitted.collect();
        let began = BootClock.now();
        let mut changes: Vec<Outcome> = submitted
            .into_iter()
            .map(|change| change.wait(guest))
            .collect();
        add_hooks(guest, &mut changes, began);
        let all = changes.iter().all(|change| change.done);
        printer.verdict(&Outcomes { changes }, all)
    }
}

/// Adds the hook problems that brokers report to the matching `outcomes`. `began` is when the
/// commands were submitted.
pub(super) fn add_hooks(guest: &Guest, outcomes: &mut [Outcome], began: Tick) {
    if outcomes.iter().any(|outcome| !outcome.done) {
        pause(REPORT_DELAY);
    }
    let hooks = guest.hooks();
    let waited = BootClock.now().since(began);
    for outcome in outcomes {
        outcome.add_hooks(&hooks, waited);
    }
}

impl Outcome {
    /// The outcome of a move for which no command was submitted.
    pub(super) fn not_started(wanted: &PlannedMove, why: &str) -> Self {
        Self {
            bundle: wanted.bundle.clone(),
            from: Some(wanted.from.clone()),
            to: wanted.to.clone(),
            done: false,
            text: format!("it was not started: {why}"),
            position: None,
            fence: None,
            seconds: 0.0,
        }
    }

    fn add_hooks(&mut self, hooks: &Hooks, waited: Duration) {
        let unserved = hooks.overlapping(&self.bundle);
        if self.done {
            // The owner's confirmation of a change is newer than any health report. A command that
            // changed nothing has no such confirmation, so the reports decide.
            if let Some(unserved) = unserved.filter(|_| self.position.is_none()) {
                self.done = false;
                self.text = format!("{}, but it has been {unserved}", self.text);
            }
            return;
        }
        let failed = hooks.failed_hooks.iter().find(|failed| {
            let is_involved = [&self.from, &self.to].contains(&&Some(failed.broker.clone()));
            is_involved && failed.seconds_ago <= waited.as_secs()
        });
        if let Some(unserved) = unserved {
            self.text += &format!(". It has been {unserved}");
        } else if let Some(failed) = failed {
            self.text += &format!(". {}", failed.to_string().trim_end_matches('.'));
        }
    }
}

impl SubmittedCommand {
    fn new(
        bundle: &BundleId,
        row: &Row,
        to: Option<BrokerId>,
        done: String,
        answer: Pending<CommandResult>,
    ) -> Self {
        Self {
            bundle: bundle.clone(),
            from: row.record.holder().map(|holder| holder.broker.clone()),
            to,
            done,
            fence: row.fence,
            can_force: false,
            began: BootClock.now(),
            answer,
        }
    }

    const fn forcible(mut self) -> Self {
        self.can_force = true;
        self
    }

    pub(super) fn has_ended(&self) -> bool {
        self.answer.get().is_some()
    }

    /// Waits for the outcome.
    pub(super) fn wait(self, guest: &Guest) -> Outcome {
        let answer = self.answer.wait_result();
        let seconds = BootClock.now().since(self.began).as_secs_f64();
        let is_kept = |row: &Row| row.record.state() == State::Owned && row.fence == self.fence;
        let (done, mut text) = match &answer {
            Ok(_) => (true, self.done),
            Err(CommandError::Refused(error @ Refused::OwnerAlready { .. })) => {
                (true, error.to_string())
            }
            Err(CommandError::Superseded { row: Some(row) }) if is_kept(row) => {
                let text = "it was cancelled, and the owner keeps it: a hook failed, a broker \
                    left, or another command superseded it. A broker also declines a bundle that \
                    its constraints forbid";
                (false, text.to_owned())
            }
            Err(
                error @ CommandError::TimedOut {
                    last_seen: Some(row),
                },
            ) if is_kept(row) => {
                let advice = "The owner keeps it; `status` shows what is being prepared";
                (false, format!("{error}. {advice}"))
            }
            Err(error) => (false, explain(error)),
        };
        if self.can_force && answer.as_ref().is_err_and(is_stuck) {
            text += ". If it is stuck, repeat the command with --force";
        }
        // A split or a merge completes with a probe. Report the entry that replaced the bundle.
        let row = guest.channel.row(&self.bundle);
        let replaced = row.filter(|row| row.record.state() == State::Deleted);
        let position = |done: &Completed| replaced.map_or(done.position, |row| row.version).get();
        Outcome {
            bundle: self.bundle,
            from: self.from,
            to: self.to,
            done,
            text,
            position: answer.as_ref().ok().map(position),
            fence: answer.ok().and_then(|done| Some(done.fence?.get())),
            seconds: (seconds * 1000.0).round() / 1000.0,
        }
    }
}

/// Returns whether a command timed out, or was refused because its bundle is in flight.
fn is_stuck(error: &CommandError) -> bool {
    match error {
        CommandError::Refused(Refused::WrongState { state, .. }) => state.is_in_flight(),
        error => matches!(error, CommandError::TimedOut { .. }),
    }
}

/// Explains why a command did not succeed, and what to do.
pub(super) fn explain(error: &CommandError) -> String {
    let now = |row: &Option<Row>| match row {
        Some(row) => format!("It is now {}", describe_record(&row.record)),
        None => "It no longer exists".to_owned(),
    };
    match error {
        CommandError::Conflict { row, .. } | CommandError::Superseded { row } => {
            format!("{error}. {}. Check it, and retry if needed", now(row))
        }
        CommandError::TimedOut { last_seen } | CommandError::Unknown { last_seen } => {
            format!(
                "{error}. {}. Check it before you repeat the command",
                now(last_seen)
            )
        }
        error => error.to_string(),
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bundle = &self.bundle;
        let text = &self.text;
        let seconds = self.seconds;
        let verdict = if self.done { "done" } else { "NOT DONE" };
        let time = if seconds < 10.0 {
            format!("{seconds:.1} s")
        } else {
            length(Duration::from_secs_f64(seconds))
        };
        writeln!(f, "{verdict}: {bundle}: {text} ({time}).")
    }
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.changes
            .iter()
            .try_for_each(|change| write!(f, "{change}"))
    }
}
