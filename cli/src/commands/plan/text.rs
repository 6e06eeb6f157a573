//! The output of `plan` as text for people.

use super::details;
use super::notes::notes;
use super::output::{BrokerOutput, Output};
use super::splits::reasons;
use super::stays::stays;
use crate::text::{Grid, bytes_per_second, count, or_dash, paragraph, points, rate};
use deedbook::planner::{Move, StopReason, Unload};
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
        scores(&self.brokers).section(f, "Scores, in points (100: a resource is fully used)")?;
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
                .try_for_each(|of| details::kept(f, of))?;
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
        match self.moves.len() + self.unloads.len() {
            0 if !self.drained.moves.is_empty() => {
                writeln!(f, "only the bundles of drained brokers move")
            }
            0 => writeln!(f, "nothing moves, however long this load lasts"),
            moves => {
                let (moves, rounds) = (count(moves, "move"), count(self.rounds, "round"));
                writeln!(f, "{moves} once this load has lasted {rounds}")
            }
        }
    }

    fn findings(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some(findings) = &self.findings else {
            return Ok(());
        };
        let room = findings.headroom.iter().map(|of| format!("There is {of}."));
        let misplaced = findings.misplaced.iter().map(|of| {
            if findings.yielded.contains(of) {
                format!("{of} stays spread unevenly: an even spread would overload a broker.")
            } else {
                format!("{of} still violates a placement rule.")
            }
        });
        room.chain(misplaced).try_for_each(|sentence| {
            writeln!(f)?;
            paragraph(f, "", &sentence)
        })
    }

    /// The brokers that are not emptied.
    fn staying(&self) -> Vec<&BrokerOutput> {
        let gives = |of: &BrokerOutput| {
            let mut moves = self.drained.moves.iter();
            moves.any(|one| one.from == of.broker)
        };
        let is_emptied = |of: &BrokerOutput| of.stopped == Some(StopReason::Drained) && gives(of);
        self.brokers.iter().filter(|of| !is_emptied(of)).collect()
    }
}

pub(super) fn moves(moves: &[Move]) -> Grid<'_, &Move> {
    Grid::of(moves)
        .name("bundle", |of| &of.bundle)
        .name("from", |of| &of.from)
        .name("to", |of| &of.to)
        .extra("messages/s", |of| rate(of.load.messages()))
        .extra("throughput", |of| bytes_per_second(of.load.bytes()))
}

pub(super) fn unloads(unloads: &[Unload]) -> Grid<'_, &Unload> {
    Grid::of(unloads)
        .name("bundle", |of| &of.bundle)
        .name("from", |of| &of.from)
        .extra("messages/s", |of| rate(of.load.messages()))
        .extra("throughput", |of| bytes_per_second(of.load.bytes()))
}

fn scores(brokers: &[BrokerOutput]) -> Grid<'_, &BrokerOutput> {
    Grid::of(brokers)
        .name("broker", |of| &of.broker)
        .number("score", |of| points(of.score))
        .text("resource", |of| or_dash(of.resource.as_ref()))
        .number("after", |of| points(of.score_after))
        .extra("bundles", |of| of.bundles)
        .extra("messages/s", |of| rate(of.message_rate))
        .extra("throughput", |of| bytes_per_second(of.throughput))
}
