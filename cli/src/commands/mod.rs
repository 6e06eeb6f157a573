//! The commands. A new one needs a module, a variant of [`Command`] and an arm in its `run`.

mod cluster;
mod completions;
mod export;
pub(crate) mod import;
mod live;
mod log;
mod offers;
mod plan;
mod queue;
mod simulate;
mod tune;

use crate::printer::Printer;
use crate::{Error, Status};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Cluster(cluster::Cluster),
    Completions(completions::Completions),
    /// Write a log in the format of another system
    #[command(subcommand)]
    Export(export::Export),
    /// Replay the ownership log of another system, and show the owners and the dropped events
    #[command(subcommand)]
    Import(import::Import),
    /// Inspect, check, compact, copy or repair a log, or generate one
    ///
    /// These subcommands inspect and maintain a log in files. Most work while a broker is writing,
    /// but `compact` and `repair --apply` need exclusive access. `stat`, `dump`, `history`,
    /// `digest`, `verify` and `copy` also accept an address on PostgreSQL or etcd.
    ///
    /// Where a subcommand counts rows, they include the split or merged bundles that await removal.
    ///
    /// The exit status is 1 if `verify` finds damage, if `repair` without --apply finds something
    /// to repair, or if a `copy` differs from its source. Other subcommands exit with 2 on damage.
    #[command(subcommand)]
    Log(log::Log),
    Plan(Box<plan::Plan>),
    Simulate(simulate::Simulate),
    Tune(tune::Tune),
}

impl Command {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        match self {
            Self::Cluster(command) => command.run(printer),
            Self::Completions(command) => command.run(printer),
            Self::Export(export::Export::Pulsar(command)) => command.run(printer),
            Self::Import(import::Import::Pulsar(command)) => command.run(printer),
            Self::Log(command) => command.run(printer),
            Self::Plan(command) => command.run(printer),
            Self::Simulate(command) => command.run(printer),
            Self::Tune(command) => command.run(printer),
        }
    }
}

/// The broker's name under which `import` writes to a log.
const IMPORTER: &str = "deedbook-import";

/// The broker's name under which `log copy` writes to a log on a server.
const COPIER: &str = "deedbook-log-copy:0";
