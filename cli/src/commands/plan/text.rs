//! The output of `plan` as text for people.

use super::details;
use super::kept::stays;
use super::notes::notes;
use super::output::{BrokerOutput, Output};
use super::splits::reasons;
use crate::text::{Grid, bytes_per_second, count, or_dash, paragraph, points, rate};
use deedbook::planner::{KeepReason, Move, StopReason, Strategy, Unload};
use std::fmt::{self, Display, Formatter};

impl Display for Output {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let is_full = self.details.wanted;
        paragraph(f, "", &self.verdict)?;
        if let Some(accuracy) = self.accuracy {
            paragraph(f, "", accuracy)?;
        }
        f.write_str("\n")?;
        self.headline(f)?;
        let title = match self.strategy {
            Strategy::Count => "Scores, in points (100: all bundles)",
            _ if self.has_resources => "Scores, in points (100: a resource is fully used)",
            _ => "Scores, in points (100: a broker's limit, or else twice the average)",
        };
        scores(&self.brokers).section(f, title)?;
        if is_full {
            details::pairs(f, &self.pairs)?;
        }
        moves(&self.moves).section(f, "Moves, in this order")?;
        unloads(&self.unloads).section(f, "Unloads; placement chooses the destinations")?;
        moves(&self.drained.moves).section(f, "Moves from drained brokers")?;
        reasons("reason", &self.drained.kept).section(f, "Bundles that stay on drained brokers")?;
        if is_full {
            details::search(f, self.search.as_ref())?;
            details::triggered(f, &self.brokers)?;
            details::stopped(f, &self.staying())?;
            self.brokers
                .iter()
                .try_for_each(|broker| details::kept(f, broker))?;
        } else {
            stays(f, &self.staying())?;
        }
        self.findings(f)?;
        self.splits.fmt(f)?;
        notes(f, &self.notes, self.details)?;
        if is_full {
            return Ok(());
        }
        f.write_str("\n--details adds how brokers were compared, and every bundle and note.\n")
    }
}

impl Output {
    fn headline(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let brokers = count(self.brokers.len(), "broker");
        let bundles: usize = self.brokers.iter().map(|broker| broker.bundles).sum();
        let bundles = count(bundles, "bundle");
        let Self { strategy, mode, .. } = self;
        write!(
            f,
            "{brokers}, {bundles}, strategy {strategy}, mode {mode}: "
        )?;
        let mut kept = self.brokers.iter().flat_map(|broker| &broker.kept);
        let is_cooling_down = kept.any(|kept| kept.reason == KeepReason::RecentlyMoved);
        match self.moves.len() + self.unloads.len() {
            0 if !self.drained.moves.is_empty() => {
                writeln!(f, "only the bundles of drained brokers move")
            }
            0 if is_cooling_down => {
                writeln!(f, "nothing moves while bundles are in their cool-down")
            }
            0 => writeln!(f, "nothing moves, however long this load lasts"),
            moves => {
                let moves = count(moves, "move");
                let rounds = count(self.rounds, "round");
                writeln!(f, "{moves} once this load has lasted {rounds}")
            }
        }
    }

    fn findings(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some(findings) = &self.findings else {
            return Ok(());
        };
        let room = findings
            .headroom
            .iter()
            .map(|headroom| format!("There is {headroom}."));
        let misplaced = findings.misplaced.iter().map(|namespace| {
            if findings.yielded.contains(namespace) {
                format!(
                    "{namespace} stays spread unevenly: an even spread would overload a broker."
                )
            } else {
                format!("{namespace} still violates a placement rule.")
            }
        });
        room.chain(misplaced).try_for_each(|sentence| {
            writeln!(f)?;
            paragraph(f, "", &sentence)
        })
    }

    /// Returns all brokers except the drained ones that hand bundles over.
    fn staying(&self) -> Vec<&BrokerOutput> {
        let gives = |broker: &BrokerOutput| {
            let mut moves = self.drained.moves.iter();
            moves.any(|planned| planned.from == broker.broker)
        };
        let is_emptied =
            |broker: &BrokerOutput| broker.stopped == Some(StopReason::Drained) && gives(broker);
        self.brokers
            .iter()
            .filter(|broker| !is_emptied(broker))
            .collect()
    }
}

pub(super) fn moves(moves: &[Move]) -> Grid<'_, &Move> {
    let table = Grid::new(moves)
        .name("bundle", |planned| &planned.bundle)
        .name("from", |planned| &planned.from)
        .name("to", |planned| &planned.to);
    with_traffic(table, moves, |planned| {
        (planned.load.messages(), planned.load.bytes())
    })
}

pub(super) fn unloads(unloads: &[Unload]) -> Grid<'_, &Unload> {
    let table = Grid::new(unloads)
        .name("bundle", |planned| &planned.bundle)
        .name("from", |planned| &planned.from);
    with_traffic(table, unloads, |planned| {
        (planned.load.messages(), planned.load.bytes())
    })
}

fn scores(brokers: &[BrokerOutput]) -> Grid<'_, &BrokerOutput> {
    let table = Grid::new(brokers)
        .name("broker", |row| &row.broker)
        .number("score", |row| points(row.score))
        .text("resource", |row| or_dash(row.resource.as_ref()))
        .number("after", |row| points(row.score_after))
        .extra("bundles", |row| row.bundles);
    with_traffic(table, brokers, |row| (row.message_rate, row.throughput))
}

/// Adds columns for messages and bytes per second to `table`, unless no row has any traffic.
fn with_traffic<'a, T>(
    table: Grid<'a, &'a T>,
    rows: &[T],
    traffic: fn(&T) -> (f64, f64),
) -> Grid<'a, &'a T> {
    if rows.iter().all(|row| traffic(row) == (0.0, 0.0)) {
        return table;
    }
    table
        .extra("messages/s", |row| rate(traffic(row).0))
        .extra("throughput", |row| bytes_per_second(traffic(row).1))
}
