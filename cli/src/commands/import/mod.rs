//! `deedbook import pulsar`: replays and audits an ownership log of Apache Pulsar, and imports it.
//!
//! The events rarely reveal whether an export lacks the compacted part of Pulsar's topic, because a
//! complete one also starts above version 1. So the export recipe records how it read the topic.

mod history;
mod limited;
mod lines;
mod output;
mod replay;
mod source;
mod text;
mod write_log;

use crate::directory::check_writable;
use crate::printer::Printer;
use crate::text::warn;
use crate::{Error, Status, interrupt};
use clap::{Args, Subcommand};
use deedbook::pulsar::ownership::{self, RuleSet};
use deedbook::pulsar::rules::BrokerTerms;
pub use lines::LINE_BYTES_MAX;
use output::Output;
pub use replay::LISTED_MAX;
use replay::Replay;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum Import {
    Pulsar(Pulsar),
}

/// Replay Apache Pulsar ownership events under a rule set
///
/// Each line of the file is an event: {"key": BUNDLE, "value": RECORD}, with the record as brokers
/// publish it, or null for a removal. Read the topic
/// `persistent://pulsar/system/loadbalancer-service-unit-state` from its start, with readCompacted.
///
/// Exit status 0 if every line was read, no history is missing and no key has two owners; 1 if not;
/// 2 if the file cannot be read or the log cannot be written.
#[derive(Debug, Args)]
pub(crate) struct Pulsar {
    /// File with the events, in order; - is standard input
    file: PathBuf,
    /// Replay under these rules: native, pulsar-system-topic, pulsar-metadata-store, pip-192,
    /// pip-192-second-draft or pip-192-first-draft
    #[arg(long, value_name = "SET", default_value_t = RuleSet::PulsarSystemTopic)]
    rules: RuleSet,
    /// Show what these rules would decide differently; may be repeated
    #[arg(long, value_name = "SET")]
    compare: Vec<RuleSet>,
    /// Skip the checks of the brokers named in a record, as Apache Pulsar can be configured to do
    #[arg(long)]
    ignore_brokers: bool,
    /// Write the result as a new log into this directory, which must be empty or new
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Accept an export that is known to be partial; the bundles that it lacks become free
    #[arg(long)]
    allow_partial: bool,
    /// Show at most this many rows of each list; this does not apply to JSON
    #[arg(long, value_name = "N", default_value_t = 20)]
    list: usize,
}

/// Replays events under the default rules. Returns how many were read, accepted and dropped.
pub(crate) fn count_events(bytes: &[u8]) -> std::io::Result<[u64; 3]> {
    let mut replay = Replay::new(RuleSet::PulsarSystemTopic, &[], BrokerTerms::Checked);
    source::read_bytes(bytes, &mut replay)?;
    Ok([replay.events, replay.accepted, replay.dropped.count()])
}

impl Pulsar {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        if let Some(directory) = &self.out {
            check_writable(directory)?;
        }
        let stop = interrupt::flag();
        let brokers = if self.ignore_brokers {
            BrokerTerms::Unchecked
        } else {
            BrokerTerms::Checked
        };
        let mut replay = Replay::new(self.rules, &self.compare, brokers);
        source::read_file(&self.file, &mut replay, stop)?;
        if replay.is_empty() {
            let path = self.file.clone();
            return Err(Error::NoEvents { path });
        }
        let mut written = None;
        if replay.accepted == 0 && replay.events > 0 && !replay.interrupted {
            let none = Error::NothingAccepted { rules: self.rules };
            if self.out.is_some() {
                return Err(none);
            }
            warn(printer.err, &none.to_string());
        }
        if let Some(doubt) = replay.doubt() {
            warn(printer.err, &doubt);
        }
        let missing = replay.missing_history().filter(|_| !self.allow_partial);
        let wrong_owners = replay.wrong_owners();
        let is_usable = replay.accepted > 0 && !replay.interrupted;
        if let Some(directory) = self.out.as_ref().filter(|_| is_usable) {
            let missing = missing.as_ref();
            let missing =
                missing.map(|reason| format!("{reason}. --allow-partial accepts this export"));
            if let Some(reason) = missing.or_else(|| wrong_owners.clone()) {
                return Err(Error::MissingHistory(reason));
            }
            let import = ownership::Import::new(&replay.audit)?;
            written = Some(write_log::write_log(directory, &import)?);
        }
        let file = self.file.display().to_string();
        let output = Output::new(file, &replay, written, self.list);
        if replay.interrupted {
            return printer.interrupted(&output, &format!("line {}", replay.lines));
        }
        if let Some(reason) = &wrong_owners {
            warn(printer.err, reason);
        }
        let is_sound = output.is_sound() && missing.is_none() && wrong_owners.is_none();
        printer.verdict(&output, is_sound)
    }
}
