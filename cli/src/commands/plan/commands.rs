//! The output of `plan --commands`: the plan as commands of `pulsar-admin` or `deedbook cluster`.

use super::splits::{Planned, Splits};
use deedbook::ids::{BrokerId, BundleId};
use deedbook::planner::Plan;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};

/// A shell command that carries out one step of a plan, with its arguments quoted. It is displayed
/// as one line.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct AdminCommand(String);

/// The program that the commands are for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Tool<'a> {
    PulsarAdmin,
    /// `deedbook cluster`, with the address.
    Deedbook(&'a str),
}

impl Tool<'_> {
    /// The commands that carry out a plan, in its order. Splits come last, because a split bundle
    /// no longer has its name.
    pub(super) fn commands(self, plan: &Plan, splits: &Splits) -> Vec<AdminCommand> {
        let moves = plan
            .moves
            .iter()
            .map(|planned| (&planned.bundle, Some(&planned.to)));
        let unloads = plan.unloads.iter().map(|planned| (&planned.bundle, None));
        let moves = moves
            .chain(unloads)
            .map(|(bundle, to)| self.unload(bundle, to));
        let splits = splits.planned.iter().map(|split| self.split(split));
        moves.chain(splits).collect()
    }

    fn unload(self, bundle: &BundleId, to: Option<&BrokerId>) -> AdminCommand {
        match (self, to.map(BrokerId::as_str)) {
            (_, None) => self.command("unload", bundle, &[]),
            (Self::PulsarAdmin, Some(to)) => {
                self.command("unload", bundle, &["--destinationBroker", to])
            }
            (Self::Deedbook(_), Some(to)) => self.command("transfer", bundle, &["--to", to]),
        }
    }

    /// Builds the command for a split. It names the keys, so that the bundle is cut as planned
    /// whatever algorithm the brokers use.
    fn split(self, split: &Planned) -> AdminCommand {
        let algorithm = vec!["--split-algorithm-name", "specified_positions_divide"];
        let (name, mut options, flag) = match self {
            Self::PulsarAdmin => ("split-bundle", algorithm, "--split-boundaries"),
            Self::Deedbook(_) => ("split", Vec::new(), "--at"),
        };
        let cuts = Vec::from_iter(split.cuts.iter().map(u32::to_string));
        options.extend(cuts.iter().flat_map(|cut| [flag, cut]));
        self.command(name, &split.bundle, &options)
    }

    fn command(self, name: &str, bundle: &BundleId, options: &[&str]) -> AdminCommand {
        let whole = bundle.to_string();
        let range = bundle.range().to_string();
        let namespace = bundle.namespace().as_str();
        let words: &[&str] = match self {
            Self::PulsarAdmin => &[
                "pulsar-admin",
                "namespaces",
                name,
                namespace,
                "--bundle",
                &range,
            ],
            Self::Deedbook(address) => &["deedbook", "cluster", address, name, &whole],
        };
        // Only a zero byte cannot be quoted, and no name has one.
        AdminCommand(shlex::try_join([words, options].concat()).unwrap_or_default())
    }
}

impl Display for AdminCommand {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.0)
    }
}
