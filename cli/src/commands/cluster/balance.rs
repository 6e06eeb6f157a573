//! `deedbook cluster ADDRESS balance`: balances a cluster by reported load, or by count.

use super::change::{Outcome, transfer, unload, wait_all};
use super::guest::Guest;
use super::load::read;
use crate::commands::plan::live::Deciding;
use crate::printer::Printer;
use crate::text::count;
use crate::{Error, Status};
use clap::Subcommand;
use deedbook::ids::{BrokerId, BundleId};
use deedbook::planner::Plan;
use deedbook::protocol::signals;
use serde::Serialize;
use std::fmt;
use std::path::Path;
use std::time::Duration;

/// How many moves to begin at once, as the leader does by default.
const AT_ONCE_MAX: usize = 10;

/// How long to wait for a move.
const MOVE_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Subcommand)]
pub(super) enum Balance {
    /// Resume balancing
    On,
    /// Pause balancing, on the current and all future leaders
    Off,
    /// Run one balancing round now, and wait for its moves
    Now(Box<Deciding>),
    /// Show what would move, without moving anything
    DryRun(Box<Deciding>),
}

/// A bundle that should move.
#[derive(Debug, Serialize)]
struct Wanted {
    bundle: BundleId,
    from: BrokerId,
    /// None if the next client gets it a broker.
    to: Option<BrokerId>,
}

#[derive(Debug, Serialize)]
struct Output {
    moves: Vec<Wanted>,
    /// What became of the moves; empty for a dry run.
    changes: Vec<Outcome>,
    #[serde(skip)]
    address: String,
}

impl Balance {
    pub(super) fn run(&self, address: &Path, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let guest = Guest::join(address)?;
        let (deciding, is_real) = match self {
            Self::On => return switch(&guest, Switched::On, printer),
            Self::Off => return switch(&guest, Switched::Off, printer),
            Self::Now(deciding) => (deciding, true),
            Self::DryRun(deciding) => (deciding, false),
        };
        let (strategies, choice) = deciding.strategies(printer.err)?;
        let seen = read(address, strategies, choice)?;
        let plan = deciding.plan(seen, printer.err)?.map(|found| found.plan);
        let moves = wanted(plan.unwrap_or_default());
        let changes = if is_real {
            carry_out(&guest, &moves)
        } else {
            Vec::new()
        };
        let all = changes.iter().all(|one| one.done);
        let output = Output {
            moves,
            changes,
            address: address.display().to_string(),
        };
        printer.verdict(&output, all)
    }
}

/// Whether leaders may balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Switched {
    On,
    Off,
}

#[derive(Debug, Serialize)]
struct SwitchOutput {
    balancing: Switched,
}

/// Gives the signal to all leaders, or takes it back.
fn switch(guest: &Guest, to: Switched, printer: &mut Printer<'_>) -> Result<Status, Error> {
    let signal = signals::balancing_off();
    let is_off = guest.channel.read(signals::is_balancing_off);
    let changed = match to {
        Switched::Off if !is_off => Some(guest.channel.create_namespace(signal, None)),
        Switched::On if is_off => Some(guest.channel.delete_namespace(signal)),
        _ => None,
    };
    if let Some(changed) = changed {
        changed.wait_result()?;
    }
    printer.print(&SwitchOutput { balancing: to })?;
    Ok(Status::Good)
}

impl fmt::Display for SwitchOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.balancing {
            Switched::On => "Balancing is on: the leader plans its next round within a minute.\n",
            Switched::Off => {
                "Balancing is off: no new rounds start. Moves in flight still complete.\n"
            }
        })
    }
}

fn wanted(plan: Plan) -> Vec<Wanted> {
    let moves = plan.moves.into_iter().map(|one| Wanted {
        bundle: one.bundle,
        from: one.from,
        to: Some(one.to),
    });
    let unloads = plan.unloads.into_iter().map(|one| Wanted {
        bundle: one.bundle,
        from: one.from,
        to: None,
    });
    moves.chain(unloads).collect()
}

/// Makes the moves, a few at a time.
fn carry_out(guest: &Guest, moves: &[Wanted]) -> Vec<Outcome> {
    // As they are now: a bundle that changes before its turn stays where it is.
    let moves = moves.iter();
    let moves = moves.filter_map(|one| Some((one, guest.channel.row(&one.bundle)?)));
    let moves: Vec<_> = moves.collect();
    let mut changes = Vec::new();
    for batch in moves.chunks(AT_ONCE_MAX) {
        let given = batch.iter().map(|(one, row)| match &one.to {
            Some(to) => transfer(guest, &one.bundle, row, to, MOVE_MAX),
            None => unload(guest, &one.bundle, row, MOVE_MAX),
        });
        changes.extend(wait_all(guest, given.collect()));
    }
    changes
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moves.is_empty() {
            return writeln!(
                f,
                "Nothing should move. `deedbook cluster {} plan` shows why.",
                self.address
            );
        }
        if !self.changes.is_empty() {
            return self.changes.iter().try_for_each(|one| write!(f, "{one}"));
        }
        writeln!(f, "{} would move:", count(self.moves.len(), "bundle"))?;
        for Wanted { bundle, from, to } in &self.moves {
            match to {
                Some(to) => writeln!(f, "  {bundle} from {from} to {to}")?,
                None => writeln!(f, "  {bundle} away from {from}")?,
            }
        }
        Ok(())
    }
}
