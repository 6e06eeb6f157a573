//! `deedbook cluster ADDRESS delete`: retires a job or a namespace.

use super::effect::Effect;
use super::guest::Guest;
use super::subject::unknown_namespace;
use crate::printer::Printer;
use crate::text::{count, list};
use crate::{Error, Status};
use clap::Args;
use deedbook::channel::CommandError;
use deedbook::ids::{BrokerId, Namespace, Position};
use deedbook::log::Members;
use deedbook::protocol::signals::{balancing_off, is_signal};
use deedbook::state::{Phase, View};
use deedbook::table::Table;
use humantime::parse_duration;
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// Delete a job or a namespace that is no longer served
///
/// The cluster cannot tell a service that was removed from one whose processes are all down, so it
/// reports both as a problem. Use this subcommand to remove a job or a namespace that you no longer
/// need. It deletes only the record of ownership. Your application's data stays as it is.
///
/// Unless you pass --force, the command refuses while a live broker runs the job, holds a bundle of
/// the namespace, or names it in `Builder::serves`. The leader completes a deletion, so at least
/// one broker must be running. If a job and a namespace have the same name, pass `--keep 0` to
/// delete the job, or --namespace to delete the namespace.
#[derive(Debug, Args)]
pub(super) struct Delete {
    /// Job or namespace, such as shop/outbox
    name: Namespace,
    /// Keep this many partitions of the job, after its count was lowered
    #[arg(long, value_name = "NUMBER")]
    keep: Option<u32>,
    /// Delete the namespace, and not the job that has the same name
    #[arg(long, conflicts_with = "keep")]
    namespace: bool,
    /// Delete the job or namespace even if it is served; its owners release it first
    #[arg(long)]
    force: bool,
    /// Timeout for waiting; the deletion continues after it
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    within: Duration,
}

/// A namespace to delete. Each partition of a job has its own namespace.
struct Target {
    namespace: Namespace,
    /// The version of the namespace, read before checking that no broker serves it.
    version: Position,
}

#[derive(Debug, Serialize)]
struct Output {
    name: Namespace,
    done: bool,
    outcome: Effect,
    deleted: Vec<Namespace>,
    /// The live brokers that served the job or namespace when the command began.
    served_by: Vec<BrokerId>,
    text: String,
}

impl Delete {
    pub(super) fn run(&self, guest: &Guest, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let channel = &guest.channel;
        let namespaces = channel.read(|table| self.select(table))?;
        let targets = Vec::from_iter(namespaces.into_iter().map(|namespace| Target {
            version: channel.version_of(&namespace),
            namespace,
        }));
        let members = channel.members();
        let served_by = channel.read(|table| servers(table, &members, &targets));
        let is_job = !targets
            .iter()
            .any(|target| target.namespace.job().is_none());

        let name = &self.name;
        let brokers = list(&served_by);
        let mut deleted = Vec::new();
        let mut outcome = Effect::Done;
        let mut text = if !served_by.is_empty() && !self.force {
            outcome = Effect::Refused;
            format!(
                "{name} is not deleted, because it is still served by {brokers}. Deploy brokers \
                 that do not serve it, or repeat the command with --force."
            )
        } else {
            match self.delete(guest, &targets, &mut deleted) {
                Err(error) => {
                    outcome = Effect::from(&error);
                    self.describe_failure(&error)
                }
                Ok(()) if !is_job => format!("The namespace {name} is deleted."),
                Ok(()) => {
                    let partitions = count(deleted.len(), "partition");
                    let mut text = format!("Deleted {partitions} of {name}.");
                    if !served_by.is_empty() {
                        text +=
                            &format!(" They are created again while the job runs on {brokers}.");
                    }
                    text
                }
            }
        };
        // An earlier deletion continues, even if this one is refused.
        let phases = channel.read(|table| {
            Vec::from_iter(
                targets
                    .iter()
                    .filter_map(|it| table.namespace(&it.namespace)),
            )
        });
        let continues = !phases.is_empty() && !phases.contains(&Phase::Live);
        if outcome == Effect::Refused && continues {
            (outcome, text) = (Effect::Open, self.describe_wait());
        }
        let done = deleted.len() == targets.len();
        let output = Output {
            name: name.clone(),
            done,
            outcome,
            deleted,
            served_by,
            text,
        };
        printer.verdict(&output, done)
    }

    /// Returns the namespaces to delete: the named one, or the job's partitions from `--keep` on.
    fn select(&self, table: &Table) -> Result<Vec<Namespace>, Error> {
        let name = &self.name;
        let all = &table.facts().namespaces;
        let index_of = |namespace: &Namespace| {
            let (job, index) = namespace.job()?;
            (job == name.as_str()).then_some(index)
        };
        let is_job = !self.namespace && all.keys().any(|namespace| index_of(namespace).is_some());
        let is_namespace = all.contains_key(name) && !is_signal(name);
        if is_job && is_namespace && self.keep.is_none() {
            return Err(Error::JobAndNamespace { name: name.clone() });
        }
        if is_job {
            let keep = self.keep.unwrap_or(0);
            let is_surplus = |one: &&Namespace| index_of(one).is_some_and(|index| index >= keep);
            Ok(all.keys().filter(is_surplus).cloned().collect())
        } else if self.keep.is_some() {
            Err(Error::NoJob { name: name.clone() })
        } else if is_namespace {
            Ok(vec![name.clone()])
        } else {
            Err(unknown_namespace(table, name))
        }
    }

    /// Deletes all targets at once, and adds those that are gone to `deleted`. If some remain,
    /// returns an error that leaves the outcome open, or else a refusal.
    fn delete(
        &self,
        guest: &Guest,
        targets: &[Target],
        deleted: &mut Vec<Namespace>,
    ) -> Result<(), CommandError> {
        let answers = Vec::from_iter(targets.iter().map(|target| {
            let mut command = guest.channel.on_namespace(&target.namespace);
            if !self.force {
                // A broker may have begun to serve it since the check.
                command = command.expecting(target.version);
            }
            command.within(self.within).delete()
        }));
        let mut errors = Vec::new();
        for (Target { namespace, .. }, answer) in targets.iter().zip(answers) {
            // Another deletion may have come first.
            let remains = || {
                guest
                    .channel
                    .read(|table| table.namespace(namespace).is_some())
            };
            match answer.wait_result() {
                Err(error) if remains() => errors.push(error),
                _ => deleted.push(namespace.clone()),
            }
        }
        let worst = errors.into_iter().max_by_key(|error| Effect::from(error));
        worst.map_or(Ok(()), Err)
    }

    fn describe_failure(&self, error: &CommandError) -> String {
        let name = &self.name;
        match error {
            CommandError::TimedOut { .. } => self.describe_wait(),
            error => format!("{name} is not completely deleted: {error}. Repeat the command."),
        }
    }

    fn describe_wait(&self) -> String {
        format!(
            "{} is not deleted yet. The leader completes the deletion once all owners have \
             released it, so at least one broker must be running.",
            self.name
        )
    }
}

/// The live brokers that hold a bundle of the targets, are about to get one, or name them in
/// `run` or `serves`.
fn servers(table: &Table, members: &Members, targets: &[Target]) -> Vec<BrokerId> {
    let mut servers = BTreeSet::new();
    for Target { namespace, .. } in targets {
        for (_, row) in table.rows_of(namespace) {
            servers.extend(row.record.holder().map(|holder| &holder.broker));
            servers.extend(row.record.destination());
        }
        // By default a broker accepts every namespace, even a reserved one. That does not show that
        // it uses this one.
        let names_it = |broker: &&BrokerId| {
            members.serves(broker, namespace)
                && (namespace.job().is_some() || !members.serves(broker, balancing_off()))
        };
        let brokers = members.sessions().values().map(|member| &member.broker);
        servers.extend(brokers.filter(names_it));
    }
    servers.retain(|broker| members.session_of(broker).is_some());
    servers.into_iter().cloned().collect()
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.text)
    }
}
