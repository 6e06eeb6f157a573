//! The log, its compactor and its table view behind one blocking handle, for programs that run no
//! brokers.

mod error;
mod next_state;
mod writer;

pub use error::Error;
pub use next_state::NextState;

use crate::compactor::Report;
use crate::ids::{BrokerId, BundleId, Cuts, Holder, Namespace};
use crate::log::file::FileLog;
use crate::planner::Plan;
use crate::state::{Body, Change, Record, Rejection, Row, State, View};
use crate::table::{Destination, RowChange, Table};
use std::collections::BTreeSet;
use std::path::PathBuf;
use writer::{Writer, operator, session};

/// What the table view made of a transition: the rows that it changed, or why it was rejected.
pub type Verdict = Result<Vec<RowChange>, Rejection>;

/// An append-only log of [`ServiceUnitState`](crate::ServiceUnitState) transitions in a directory,
/// with a [table view](Self::view) that is always up to date.
///
/// Each call blocks until its entries are on disk. The directory is locked until the handle is
/// dropped. After that, brokers can start on it with [`Cluster::file`](crate::Cluster::file).
///
/// # Examples
///
/// ```
/// use deedbook::{BrokerId, NextState, OwnershipLog};
///
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// let red = BrokerId::new("red")?;
/// let blue = BrokerId::new("blue")?;
/// let mut log = OwnershipLog::open(directory)?;
/// let bundle = &log.ensure_namespace(&"acme/orders".parse()?, None)?[0];
///
/// log.append(&red, bundle, NextState::Assigning { to: &red })??;
/// let verdict = log.append(&blue, bundle, NextState::Owned)?;
/// assert!(verdict.is_err(), "the bundle is assigned to red");
/// log.append(&red, bundle, NextState::Owned)??;
///
/// log.compact()?;
/// drop(log);
/// let log = OwnershipLog::open(directory)?;
/// assert_eq!(log.view().owner(bundle), Some(&red));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct OwnershipLog {
    writer: Writer,
}

impl OwnershipLog {
    /// Opens or creates the log in a directory, and rebuilds its table view.
    ///
    /// # Errors
    ///
    /// Fails if brokers or another handle have the log open, or if it is damaged or newer than this
    /// library. A [`Follower`](crate::Follower) can read a log that is in use.
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, Error> {
        let log = FileLog::builder(directory).without_threads().open()?;
        let writer = Writer::new(log)?;
        Ok(Self { writer })
    }

    /// The table view, which includes every transition that was accepted so far.
    #[must_use]
    pub const fn view(&self) -> &Table {
        self.writer.table()
    }

    /// Calls `listener` for each row that changes from now on, in log order, before the call that
    /// made the change returns.
    pub fn listen(&mut self, listener: impl FnMut(&RowChange) + Send + 'static) {
        self.writer.listen(Box::new(listener));
    }

    /// Creates a namespace of free bundles unless it exists, and returns its current bundles in key
    /// order. `cuts` are the boundaries between new bundles; `None` gives a single one.
    ///
    /// # Errors
    ///
    /// Fails if the cuts do not divide the key space, the name is reserved, the namespace is being
    /// deleted, or the log cannot be written.
    pub fn ensure_namespace(
        &mut self,
        namespace: &Namespace,
        cuts: Option<Cuts>,
    ) -> Result<Vec<BundleId>, Error> {
        check_namespace(namespace)?;
        if self.view().is_ending(namespace) {
            let namespace = namespace.clone();
            return Err(Rejection::NamespaceBeingDeleted { namespace }.into());
        }
        if self.view().namespace(namespace).is_none() {
            let body = Body::CreateNamespace {
                namespace: namespace.clone(),
                cuts,
                applied: self.view().next().previous(),
            };
            let author = session(self.view(), &operator());
            self.writer.write(&author, None, body)??;
        }
        let rows = self.view().rows_of(namespace);
        let current = rows.filter(|(_, row)| row.record != Record::Deleted);
        Ok(current.map(|(bundle, _)| bundle.clone()).collect())
    }

    /// Appends a transition of `bundle` on behalf of the broker `author`, and returns its verdict.
    ///
    /// An invalid transition is appended too. It changes no row, and every reader of the log rejects
    /// it for the same reason. Write `??` to treat a rejection as an error.
    ///
    /// # Errors
    ///
    /// Fails if a name is reserved, or the log cannot be written.
    pub fn append(
        &mut self,
        author: &BrokerId,
        bundle: &BundleId,
        next: NextState<'_>,
    ) -> Result<Verdict, Error> {
        check_broker(author)?;
        check_names(bundle, next)?;
        let author = session(self.view(), author);
        if let Some(body) = reclaim(self.view(), &author, bundle) {
            self.writer.write(&author, None, body)??;
        }
        let body = transition(self.view(), &author, bundle, next);
        self.writer.write(&author, None, body)
    }

    /// Appends a transition on behalf of the leader, and returns its verdict. The leader can
    /// reassign or free a bundle without its owner, as in a failover, and remove a deleted one.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn force(&mut self, bundle: &BundleId, next: NextState<'_>) -> Result<Verdict, Error> {
        check_names(bundle, next)?;
        self.writer.as_leader(|writer, leader, epoch| {
            let body = transition(writer.table(), leader, bundle, next);
            writer.write(leader, Some(epoch), body)
        })
    }

    /// Appends the transitions that carry out a shedder's plan. Each move goes through `Releasing`
    /// and `Assigning` to `Owned`, and each unload through `Releasing` to `Free`.
    ///
    /// All transitions are validated first, and then written as one batch.
    ///
    /// # Errors
    ///
    /// [`Error::StalePlan`] if a bundle is not `Owned` by the broker that the plan takes it from.
    /// Nothing is written in that case, or if the rules reject a step. After a failed write, the first
    /// steps may be in the log.
    pub fn carry_out(&mut self, plan: &Plan) -> Result<(), Error> {
        if plan.moves.is_empty() && plan.unloads.is_empty() {
            return Ok(());
        }
        let moves = plan
            .moves
            .iter()
            .map(|step| (&step.bundle, &step.from, Some(&step.to)));
        let unloads = plan
            .unloads
            .iter()
            .map(|step| (&step.bundle, &step.from, None));
        let steps = moves.chain(unloads);

        let mut seen = BTreeSet::new();
        for (bundle, from, _) in steps.clone() {
            let view = self.view();
            let is_owner = view.state(bundle) == State::Owned && view.owner(bundle) == Some(from);
            // By its second step, a bundle would have left its owner.
            if !is_owner || !seen.insert(bundle) {
                return Err(Error::StalePlan {
                    bundle: bundle.clone(),
                    broker: from.clone(),
                });
            }
        }

        // Each entry names the version that the one before it creates, so the batch is rehearsed on
        // a copy of the table.
        let mut table = self.view().clone();
        let mut entries = Vec::new();
        let mut stage = |table: &mut Table, author: &Holder, body| -> Result<(), Error> {
            let entry = self.writer.entry(author, None, body)?;
            if let Some(applied) = table.apply(table.next(), &entry)? {
                applied.outcome?;
            }
            entries.push(entry);
            Ok(())
        };
        for (bundle, from, to) in steps {
            for (author, next) in handover(from, to) {
                check_names(bundle, next)?;
                let author = session(&table, author);
                if let Some(body) = reclaim(&table, &author, bundle) {
                    stage(&mut table, &author, body)?;
                }
                let body = transition(&table, &author, bundle, next);
                stage(&mut table, &author, body)?;
            }
        }
        self.writer.write_all(entries)?;
        Ok(())
    }

    /// Writes a snapshot with the last valid state of each bundle, from which the table view is
    /// rebuilt from now on. Deletes the files that no [kept](crate::log::file::SNAPSHOTS_KEPT)
    /// snapshot needs.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be read or written.
    pub fn compact(&mut self) -> Result<Report, Error> {
        self.writer.compact()
    }
}

/// The transitions of a transfer or an unload, each with its author.
fn handover<'a>(
    from: &'a BrokerId,
    to: Option<&'a BrokerId>,
) -> Vec<(&'a BrokerId, NextState<'a>)> {
    let release = (from, NextState::Releasing { to });
    match to {
        Some(to) => vec![
            release,
            (from, NextState::Assigning { to }),
            (to, NextState::Owned),
        ],
        None => vec![release, (from, NextState::Free)],
    }
}

/// The entry that moves a release or a split from an earlier session of the author to its current
/// one, as a restarted broker does. Only the session that holds a bundle can finish either, and
/// brokers may have left such rows behind.
fn reclaim(table: &Table, author: &Holder, bundle: &BundleId) -> Option<Body> {
    let mut record = table.get(bundle)?.record.clone();
    if let Record::Releasing { source, .. }
    | Record::Splitting {
        source: Some(source),
        ..
    } = &mut record
        && source.broker == author.broker
        && source.session < author.session
    {
        source.session = author.session;
        return Some(change(table, bundle, Some(record)));
    }
    None
}

fn transition(table: &Table, author: &Holder, bundle: &BundleId, next: NextState<'_>) -> Body {
    let record = next.to_record(author, table.get(bundle));
    change(table, bundle, record)
}

/// An entry that replaces the current record of a bundle.
fn change(table: &Table, bundle: &BundleId, next: Option<Record>) -> Body {
    Body::Changes(vec![Change {
        bundle: bundle.clone(),
        expected: Row::version_of(table.get(bundle)),
        next,
    }])
}

fn check_names(bundle: &BundleId, next: NextState<'_>) -> Result<(), Error> {
    check_namespace(bundle.namespace())?;
    next.destination().map_or(Ok(()), check_broker)
}

fn check_namespace(namespace: &Namespace) -> Result<(), Error> {
    if namespace.is_signal() {
        let name = namespace.to_string();
        return Err(Error::ReservedName { name });
    }
    Ok(())
}

fn check_broker(broker: &BrokerId) -> Result<(), Error> {
    if Destination::from_name(broker).broker().is_none() || *broker == operator() {
        let name = broker.to_string();
        return Err(Error::ReservedName { name });
    }
    Ok(())
}
