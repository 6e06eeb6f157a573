//! The output of `plan` as text for people.

use super::details;
use super::drained::Drained;
use super::notes::notes;
use super::output::{BrokerOutput, Output};
use super::splits::reasons;
use super::stays::stays;
use crate::text::{Column, bytes_per_second, count, paragraph, points, rate, table};
use deedbook::planner::{Move, StopReason, Unload};
use std::fmt::{self, Display, Formatter};

impl Display for Output {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let is_full = self.details.wanted;
        paragraph(f, "", &self.verdict)?;
        f.write_str("\n")?;
        self.headline(f)?;
        f.write_str("\nScores, in points (100: a resource is fully used)\n\n")?;
        f.write_str(&scores(&self.brokers))?;
        if is_full {
            details::pairs(f, &self.pairs)?;
        }
        if !self.moves.is_empty() {
            f.write_str("\nMoves, in this order\n\n")?;
            f.write_str(&moves(&self.moves))?;
        }
        if !self.unloads.is_empty() {
            f.write_str("\nUnloads; a placement chooses the destinations\n\n")?;
            f.write_str(&unloads(&self.unloads))?;
        }
        self.drained(f)?;
        if is_full {
            details::search(f, self.search.as_ref())?;
            details::triggered(f, &self.brokers)?;
            details::stopped(f, &self.staying())?;
            self.brokers
                .iter()
                .try_for_each(|of| details::kept(f, of))?;
        } else {
            section(f, "What stays, and why", &stays(&self.staying()))?;
        }
        self.findings(f)?;
        self.splits.fmt(f)?;
        section(f, "Notes on the reports", &notes(&self.notes, self.details))?;
        if is_full {
            return Ok(());
        }
        f.write_str("\n--details adds how brokers were compared, and every bundle and note.\n")
    }
}

/// A table under its title, unless it is empty.
fn section(f: &mut Formatter<'_>, title: &str, table: &str) -> fmt::Result {
    if table.is_empty() {
        return Ok(());
    }
    write!(f, "\n{title}\n\n{table}")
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
                writeln!(f, "only drained brokers give bundles away")
            }
            0 => writeln!(f, "nothing moves, however long this load lasts"),
            moves => {
                let (moves, rounds) = (count(moves, "move"), count(self.rounds, "round"));
                writeln!(f, "{moves} once this load has lasted {rounds}")
            }
        }
    }

    fn drained(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Drained { moves: gone, kept } = &self.drained;
        if !gone.is_empty() {
            f.write_str("\nWhere the bundles of drained brokers go\n\n")?;
            f.write_str(&moves(gone))?;
        }
        if kept.is_empty() {
            return Ok(());
        }
        f.write_str("\nBundles that stay on drained brokers\n\n")?;
        f.write_str(&reasons("reason", kept))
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
                format!("{of} still breaks a rule of its places.")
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

pub(super) fn moves(moves: &[Move]) -> String {
    let columns = [
        Column::Name("bundle"),
        Column::Name("from"),
        Column::Name("to"),
        Column::Extra("messages/s"),
        Column::Extra("throughput"),
    ];
    let rows = moves.iter().map(|moving| {
        vec![
            moving.bundle.to_string(),
            moving.from.to_string(),
            moving.to.to_string(),
            rate(moving.load.messages()),
            bytes_per_second(moving.load.bytes()),
        ]
    });
    table(&columns, rows)
}

pub(super) fn unloads(unloads: &[Unload]) -> String {
    let columns = [
        Column::Name("bundle"),
        Column::Name("from"),
        Column::Extra("messages/s"),
        Column::Extra("throughput"),
    ];
    let rows = unloads.iter().map(|leaving| {
        vec![
            leaving.bundle.to_string(),
            leaving.from.to_string(),
            rate(leaving.load.messages()),
            bytes_per_second(leaving.load.bytes()),
        ]
    });
    table(&columns, rows)
}

fn scores(brokers: &[BrokerOutput]) -> String {
    let columns = [
        Column::Name("broker"),
        Column::Right("score"),
        Column::Left("resource"),
        Column::Right("after"),
        Column::Extra("bundles"),
        Column::Extra("messages/s"),
        Column::Extra("throughput"),
    ];
    let rows = brokers.iter().map(|broker| {
        vec![
            broker.broker.to_string(),
            points(broker.score),
            broker.resource.clone().unwrap_or_else(|| "-".to_owned()),
            points(broker.score_after),
            broker.bundles.to_string(),
            rate(broker.message_rate),
            bytes_per_second(broker.throughput),
        ]
    });
    table(&columns, rows)
}
