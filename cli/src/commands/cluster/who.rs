//! `deedbook cluster ADDRESS who`: shows which broker serves a topic, key or bundle, now or at an
//! earlier time.

use super::bundle_load::BundleLoad;
use super::health::Unserved;
use super::observer::Observer;
use super::overview::{Overview, Role};
use super::subject::Subject;
use crate::commands::live::connection::Connection;
use crate::commands::live::owned_since::OwnedSince;
use crate::commands::live::past::Past;
use crate::commands::offers::{describe_record, is_probe, offer_of};
use crate::moment::{Moment, as_stamp, clock};
use crate::partition::partitions_of;
use crate::printer::Printer;
use crate::text::{Grid, or_dash};
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::UnixTime;
use deedbook::ids::{BrokerId, BundleId};
use deedbook::state::{Record, Row, View};
use deedbook::table::{Destination, Table, Times};
use serde::Serialize;
use std::fmt;

/// Show who serves a topic, bundle, key or namespace, since when, and with which fencing token
///
/// With `balance_by_cpu` or `balance_by`, it also shows the load of each bundle.
#[derive(Debug, Args)]
#[command(after_long_help = crate::help::NAMES)]
pub(super) struct Who {
    /// Topic (persistent://acme/orders/eu), bundle, namespace (acme/orders), a key in one
    /// (acme/orders/0x1c2f0a11), or a partition (acme/orders~fixed/7)
    #[arg(value_name = "TOPIC|BUNDLE|KEY")]
    subject: Subject,
    /// Show who owned it at this time: 14:05, "2026-12-24 14:05:30", or 10m for ten minutes ago
    #[arg(long, value_name = "TIME")]
    at: Option<Moment>,
}

/// The output of `who`: the ownership of each bundle that matches the given name.
#[derive(Debug, Serialize)]
struct Answer {
    asked: String,
    /// The time given with `--at`, or `None` for the present.
    #[serde(serialize_with = "as_stamp")]
    at: Option<UnixTime>,
    bundles: Vec<Ownership>,
    /// The earliest time in the log.
    #[serde(serialize_with = "as_stamp")]
    history_from: Option<UnixTime>,
}

/// The owner and state of one bundle.
#[derive(Debug, Serialize)]
struct Ownership {
    bundle: BundleId,
    /// The number of the bundle, if it is a fixed partition.
    partition: Option<u32>,
    state: String,
    /// The broker that serves the bundle, or did until it began to release it.
    broker: Option<BrokerId>,
    /// Whether the session of `broker` has ended.
    dead: bool,
    /// Why the bundle's keys are not served, if a broker reports that.
    unserved: Option<Unserved>,
    /// Whether the owner may still be opening the bundle: it has not confirmed that it serves it,
    /// or it has more unserved bundles than its health report lists.
    #[serde(skip)]
    is_in_doubt: bool,
    /// The next broker, if one was chosen.
    next: Option<BrokerId>,
    /// A description of the transfer or merge that is being prepared for the bundle.
    offer: Option<String>,
    #[serde(serialize_with = "as_stamp")]
    since: Option<UnixTime>,
    position: u64,
    fence: Option<u64>,
    /// The bundle's load in the last report of its broker.
    load: Option<BundleLoad>,
    #[serde(skip)]
    record: Record,
}

impl Who {
    pub(super) fn run(
        &self,
        connection: Connection,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        let answer = match self.at {
            Some(Moment(at)) => self.answer_then(&connection, at)?,
            None => {
                let mut observer = Observer::start(connection)?;
                let overview = observer.refresh_state()?;
                let history = observer.history();
                let times = &history.times;
                let owned_since = &history.owned_since;
                self.answer(history.table(), times, owned_since, None, Some(&overview))?
            }
        };
        self.subject.warn_if_ambiguous(printer.err);
        printer.print(&answer)?;
        Ok(Status::Good)
    }

    fn answer_then(&self, connection: &Connection, at: UnixTime) -> Result<Answer, Error> {
        let past = Past::read(connection, at)?;
        self.answer(&past.table, &past.times, &past.owned_since, Some(at), None)
    }

    fn answer(
        &self,
        table: &Table,
        times: &Times,
        owned_since: &OwnedSince,
        at: Option<UnixTime>,
        now: Option<&Overview>,
    ) -> Result<Answer, Error> {
        let dead = |session: u64| {
            let mut brokers = now.iter().flat_map(|now| &now.brokers);
            brokers.any(|row| row.role == Role::Dead && row.session == session)
        };
        let load = |bundle: &BundleId, broker: &BrokerId| {
            let row = now?.brokers.iter().find(|row| row.broker == *broker)?;
            row.load.as_ref()?.bundles.get(bundle).copied()
        };
        let found = self.subject.find(table)?;
        let first = found.iter().take(1);
        let siblings = first.flat_map(|(bundle, _)| table.rows_of(bundle.namespace()));
        let partitions = partitions_of(&Vec::from_iter(siblings.map(|(bundle, _)| bundle)));
        let describe = |(bundle, row): (&BundleId, &Row)| {
            let holder = row.record.holder();
            let offer = offer_of(table, bundle);
            let began = owned_since.position(bundle, row);
            let is_probed = offer.as_ref().is_some_and(is_probe);
            let offer = offer.filter(|_| !is_probed);
            Ownership {
                bundle: bundle.clone(),
                partition: partitions.as_ref().and_then(|all| all.index(bundle)),
                state: row.record.state().to_string().to_lowercase(),
                broker: holder.map(|holder| holder.broker.clone()),
                dead: holder.is_some_and(|holder| dead(holder.session.get())),
                unserved: now.and_then(|now| now.hooks.overlapping(bundle)).cloned(),
                is_in_doubt: is_probed
                    || now.zip(holder).is_some_and(|(now, holder)| {
                        now.hooks.unlisted.contains_key(&holder.broker)
                    }),
                next: table
                    .destination(bundle)
                    .and_then(Destination::broker)
                    .cloned(),
                offer: offer.as_ref().map(ToString::to_string),
                since: times.at(began),
                position: began.get(),
                fence: Some(row.fence.get()).filter(|fence| *fence > 0),
                load: holder.and_then(|holder| load(bundle, &holder.broker)),
                record: row.record.clone(),
            }
        };
        Ok(Answer {
            asked: self.subject.to_string(),
            at,
            bundles: found.into_iter().map(describe).collect(),
            history_from: times.first(),
        })
    }
}

impl Ownership {
    fn since(&self, history_from: Option<UnixTime>) -> String {
        match (self.since, history_from) {
            (Some(since), _) => clock(since),
            (None, Some(from)) => format!("before {}", clock(from)),
            (None, None) => format!("position {}", self.position),
        }
    }

    fn offer_suffix(&self) -> String {
        self.offer
            .as_ref()
            .map_or_else(String::new, |offer| format!("; {offer}"))
    }

    /// Describes the bundle's owner and state. `verb` is "serves" or "served".
    fn sentence(&self, verb: &str, since: &str) -> String {
        let bundle = &self.bundle;
        if let Some(unserved) = self.unserved.as_ref().filter(|_| !self.dead) {
            return format!(
                "{bundle} has been {unserved}. It is {} {since}.",
                describe_record(&self.record)
            );
        }
        match &self.record {
            Record::Owned { owner } if self.dead => {
                format!(
                    "No broker serves {bundle}: {} had it {since}, and is dead.",
                    owner.broker
                )
            }
            Record::Owned { owner } if self.is_in_doubt => format!(
                "{} owns {bundle} {since}, but may still be opening it.",
                owner.broker
            ),
            Record::Owned { owner } => {
                let fence = self.fence.unwrap_or_default();
                format!(
                    "{} {verb} {bundle} {since}, with fence {fence}{}.",
                    owner.broker,
                    self.offer_suffix()
                )
            }
            Record::Free => format!("No broker {verb} {bundle}. It is free {since}."),
            Record::Assigning { .. } if self.next.is_none() => {
                let state = describe_record(&self.record);
                format!("No broker {verb} {bundle}. It is {state} {since}.")
            }
            record => format!(
                "{bundle} is in flight {since}: {}.",
                describe_record(record)
            ),
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The first retained entry may be later than the time that was asked about.
        let known_from = (self.history_from).map(|from| from.min(self.at.unwrap_or(from)));
        let verb = match self.at {
            Some(at) => {
                write!(f, "At {}: ", clock(at))?;
                "served"
            }
            None => "serves",
        };
        if let [only] = self.bundles.as_slice() {
            let since = format!("since {}", only.since(known_from));
            writeln!(f, "{}", only.sentence(verb, &since))?;
            if let Some(number) = only.partition {
                writeln!(f, "This bundle is partition {number}.")?;
            }
            return match only.load {
                Some(load) => writeln!(f, "Its load is {load}."),
                None => Ok(()),
            };
        }
        let record = |row: &Ownership| {
            let condition = match &row.unserved {
                _ if row.dead => " (dead)".to_owned(),
                Some(unserved) => format!(" ({unserved})"),
                None => String::new(),
            };
            format!(
                "{}{condition}{}",
                describe_record(&row.record),
                row.offer_suffix()
            )
        };
        let mut table = Grid::new(&self.bundles)
            .name("bundle", |row| &row.bundle)
            .text("record", record)
            .text("since", |row| row.since(known_from))
            .number("fence", |row| or_dash(row.fence));
        if self.bundles.iter().any(|row| row.load.is_some()) {
            table = table.number("load", |row| or_dash(row.load));
        }
        // This column comes last, because scripts read the others by their position.
        if self.bundles.iter().any(|row| row.partition.is_some()) {
            table = table.number("partition", |row| or_dash(row.partition));
        }
        write!(f, "{}\n{table}", self.asked)
    }
}
