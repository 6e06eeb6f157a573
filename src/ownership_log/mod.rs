//! The log, its compactor and its table view behind one blocking handle, for programs that run no
//! brokers.

mod batch;
mod departed;
mod error;
mod invalid_step;
mod names;
mod next_state;
mod renewal;
mod schedule;
mod step;
mod writer;

pub use error::Error;
pub use invalid_step::InvalidStep;
pub use next_state::NextState;
pub use step::Step;

use crate::compactor::Report;
use crate::ids::{BrokerId, BundleId, Cuts, Namespace};
use crate::log::file::{FileLog, FileLogBuilder};
use crate::planner::Plan;
use crate::planner::split::{Split, SplitPlan};
use crate::state::{PARTS_MAX, Record, Rejection, State, View};
use crate::storage::MemoryStorage;
use crate::table::{Destination, RowChange, Table};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use writer::Writer;

/// The outcome of a transition: the rows that it changed, or why it was rejected.
pub type Verdict = Result<Vec<RowChange>, Rejection>;

/// The outcome of a step: the rows that it changed, or why it was rejected. Unlike in a
/// [`Verdict`], a rejection also names the brokers that hold or expect the bundle.
pub type StepVerdict = Result<Vec<RowChange>, InvalidStep>;

/// An append-only log of [`ServiceUnitState`](crate::ServiceUnitState) transitions, in a directory
/// or in memory, with a [table view](Self::view) that is always up to date.
///
/// | to | call |
/// | --- | --- |
/// | change a bundle in one call | [`assign`](Self::assign), [`transfer`](Self::transfer), [`unload`](Self::unload), [`split`](Self::split) |
/// | apply planned moves or splits | [`carry_out`](Self::carry_out), [`carry_out_splits`](Self::carry_out_splits) |
/// | write single transitions | [`append`](Self::append), [`append_step`](Self::append_step), [`append_batch`](Self::append_batch), [`force`](Self::force) |
/// | keep the log small | [`auto_compact`](Self::auto_compact) |
/// | save and load a snapshot | [`compact`](Self::compact), [`rebuild`](Self::rebuild) |
///
/// By [default](Self::with_builder), each call blocks until its entries are on disk. They are stored
/// all or none, also in a crash, unless they exceed 1 MiB. The directory is locked until the handle is
/// dropped. After that, brokers can start on it with [`Cluster::file`](crate::Cluster::file).
///
/// [The log and the table view](crate::guide::table_view) has complete programs.
///
/// # Examples
///
/// ```
/// use deedbook::{BrokerId, Cuts, OwnershipLog};
///
/// let red = BrokerId::new("red")?;
/// let blue = BrokerId::new("blue")?;
/// let mut log = OwnershipLog::memory();
/// let bundle = &log.ensure_namespace(&"acme/orders".parse()?, Cuts::bundles(16))?[0];
///
/// log.assign(bundle, &red)?;
/// assert!(log.assign(bundle, &blue).is_err(), "red owns it");
/// log.transfer(bundle, &blue)?;
///
/// log.compact()?;
/// log.rebuild()?;
/// assert_eq!(log.view().owner(bundle), Some(&blue));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct OwnershipLog {
    writer: Writer,
}

impl OwnershipLog {
    /// Opens or creates the log in a directory, and rebuilds its table view. The log grows until
    /// it is compacted, so most programs call [`auto_compact`](Self::auto_compact) next.
    ///
    /// After a restore, a copy or a repair, this gives every owner a new fencing token, which also
    /// changes the version of its row. If the disk is too full for that, the log opens with old
    /// tokens. The next write or compaction that finds space renews them, and no write succeeds before.
    ///
    /// # Errors
    ///
    /// Fails if brokers or another handle have the log open, or if it is damaged or newer than this
    /// library. A [`Follower`](crate::Follower) can read a log that is in use.
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, Error> {
        Self::with_builder(FileLog::builder(directory))
    }

    /// Like [`open`](Self::open), with the settings of a [`FileLog::builder`]: its
    /// [`durability`](FileLogBuilder::durability), [`segment_bytes`](FileLogBuilder::segment_bytes)
    /// and [`snapshots_kept`](FileLogBuilder::snapshots_kept). They are not stored, so pass them
    /// each time.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::OwnershipLog;
    /// use deedbook::log::file::FileLog;
    ///
    /// # let directory = tempfile::tempdir()?;
    /// # let directory = directory.path();
    /// let log = OwnershipLog::with_builder(FileLog::builder(directory).snapshots_kept(10))?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with_builder(builder: FileLogBuilder) -> Result<Self, Error> {
        let writer = Writer::open(builder)?;
        Ok(Self { writer })
    }

    /// Creates an empty log in memory, for tests. It stores the same bytes as a log in a directory,
    /// so it can [compact](Self::compact) and [rebuild](Self::rebuild) too.
    #[must_use]
    pub fn memory() -> Self {
        let builder = FileLogBuilder::on(Arc::new(MemoryStorage::new()));
        Self::with_builder(builder).expect("new storage in memory has no faults")
    }

    /// The table view, which includes every transition that was accepted so far.
    #[must_use]
    pub const fn view(&self) -> &Table {
        self.writer.table()
    }

    /// Makes this handle [compact](Self::compact) the log by the default
    /// [`Policy`](crate::compactor::Policy), as brokers do, and when the disk is full.
    ///
    /// A compaction runs at the end of the write that makes it due. If it fails, that write still
    /// succeeds, and [`compaction_error`](Self::compaction_error) has the cause.
    ///
    /// # Examples
    ///
    /// ```
    /// # let directory = tempfile::tempdir()?;
    /// # let directory = directory.path();
    /// let mut log = deedbook::OwnershipLog::open(directory)?;
    /// log.auto_compact();
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn auto_compact(&mut self) {
        self.writer.schedule.is_enabled = true;
    }

    /// Why the last compaction of this handle failed, if it did.
    #[must_use]
    pub const fn compaction_error(&self) -> Option<&Error> {
        self.writer.schedule.error()
    }

    /// Calls `listener` for each row that changes from now on, in log order, before the call that
    /// made the change returns.
    pub fn listen(&mut self, listener: impl FnMut(&RowChange) + Send + 'static) {
        self.writer.listen(Box::new(listener));
    }

    /// Creates a namespace of free bundles unless it exists, and returns its current bundles in key
    /// order. `cuts` are the boundaries between new bundles, such as [`Cuts::bundles(16)`](Cuts::bundles).
    /// `None` gives a single bundle.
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
        names::check_namespace(namespace)?;
        if self.view().is_being_deleted(namespace) {
            let namespace = namespace.clone();
            return Err(Rejection::NamespaceBeingDeleted { namespace }.into());
        }
        if self.view().namespace(namespace).is_none() {
            self.writer.write(|batch| {
                batch.create_namespace(namespace, cuts.clone());
                Ok(())
            })?;
        }
        let rows = self.view().rows_of(namespace);
        let current = rows.filter(|(_, row)| row.record != Record::Deleted);
        Ok(current.map(|(bundle, _)| bundle.clone()).collect())
    }

    /// Makes a broker the owner of a free bundle, by writing `Assigning` and `Owned` as one batch.
    ///
    /// A bundle that brokers left unassigned when the last of them closed counts as free.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidStep`] if the bundle is not free, even if `to` owns it. No transition is
    /// written then. Also fails if a name is reserved, or the log cannot be written.
    pub fn assign(&mut self, bundle: &BundleId, to: &BrokerId) -> Result<(), Error> {
        names::check_transition(bundle, NextState::Assigning { to })?;
        if !self.awaits_leader(bundle) {
            return self
                .writer
                .write(|batch| batch.assign(bundle, to))
                .map(drop);
        }
        self.writer.write_as_leader(|batch, leader, epoch| {
            batch.force(leader, epoch, bundle, NextState::Free)?;
            batch.assign(bundle, to)
        })?;
        Ok(())
    }

    /// Moves an owned bundle to another broker, by writing `Releasing`, `Assigning` and `Owned` as
    /// one batch.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidStep`] if the bundle is not `Owned`, or `to` owns it. Nothing is written then.
    /// Also fails if a name is reserved, or the log cannot be written.
    pub fn transfer(&mut self, bundle: &BundleId, to: &BrokerId) -> Result<(), Error> {
        self.writer.write(|batch| batch.release(bundle, Some(to)))?;
        Ok(())
    }

    /// Takes a bundle from its owner, by writing `Releasing` and `Free` as one batch.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidStep`] if the bundle is not `Owned`. Nothing is written then. Also fails if
    /// the log cannot be written.
    pub fn unload(&mut self, bundle: &BundleId) -> Result<(), Error> {
        self.writer.write(|batch| batch.release(bundle, None))?;
        Ok(())
    }

    /// Splits an owned bundle into `parts` of equal width, by writing `Splitting` and `Deleted` as
    /// one batch. Returns the children in key order. They have the same owner.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidStep`] if the bundle is not `Owned`. [`Error::Unsplittable`] if `parts` is not
    /// between 2 and [`PARTS_MAX`], or the bundle is too narrow or a [partition](crate::Partitions).
    /// Nothing is written then. Also fails if the log cannot be written.
    pub fn split(&mut self, bundle: &BundleId, parts: u32) -> Result<Vec<BundleId>, Error> {
        check_splittable(bundle, parts)?;
        let cuts = Cuts::even(bundle.range(), parts)
            .ok_or_else(|| unsplittable(bundle, parts, "it has too few keys"))?;
        self.writer.write(|batch| batch.split(bundle, &cuts))?;
        Ok(bundle.children(&cuts).collect())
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
        let verdict = self.append_step(Step::new(author, bundle, next))?;
        Ok(verdict.map_err(|invalid| invalid.rejection))
    }

    /// Like [`append`](Self::append), but the step can name the row that it is
    /// [based on](Step::based_on), and a rejection names the broker that was expected.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn append_step(&mut self, step: Step<'_>) -> Result<StepVerdict, Error> {
        let verdict = self.append_batch([step])?.pop();
        Ok(verdict.expect("each step has a verdict"))
    }

    /// Appends many steps that share a disk sync, and returns a verdict for each, in order.
    ///
    /// The result is the same as that of appending them one by one: each step sees the effect of
    /// those before it, and a rejected one does not stop the others.
    ///
    /// # Errors
    ///
    /// Fails without writing if a step has a reserved name or too many cuts. A batch of up to
    /// 1 MiB is stored whole or not at all. Of a larger one, a failure may leave the first steps.
    pub fn append_batch<'a>(
        &mut self,
        steps: impl IntoIterator<Item = Step<'a>>,
    ) -> Result<Vec<StepVerdict>, Error> {
        let steps = Vec::from_iter(steps);
        let mut is_step = Vec::new();
        let mut verdicts = self.writer.write(|batch| {
            is_step = batch.push_all(&steps)?;
            Ok(())
        })?;
        let mut is_step = is_step.into_iter();
        verdicts.retain(|_| is_step.next() == Some(true));
        Ok(verdicts)
    }

    /// Appends a transition on behalf of the leader, and returns its verdict. The leader can
    /// reassign or free a bundle without its owner, as in a failover, and remove a deleted one.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn force(&mut self, bundle: &BundleId, next: NextState<'_>) -> Result<Verdict, Error> {
        names::check_transition(bundle, next)?;
        let mut verdicts = self.writer.write_as_leader(|batch, leader, epoch| {
            // As in `append`, an invalid transition is written too.
            _ = batch.force(leader, epoch, bundle, next);
            Ok(())
        })?;
        let verdict = verdicts.pop().expect("each entry has a verdict");
        Ok(verdict.map_err(|invalid| invalid.rejection))
    }

    /// Carries out the [transfers](Self::transfer) and [unloads](Self::unload) of a shedder's plan.
    ///
    /// All transitions are validated first, and then written as one batch.
    ///
    /// # Errors
    ///
    /// [`Error::StalePlan`] if a bundle is not `Owned` by the broker that the plan takes it from.
    /// Nothing is written in that case, or if the rules reject a step. A failed write has the same
    /// effect as in [`append_batch`](Self::append_batch).
    pub fn carry_out(&mut self, plan: &Plan) -> Result<(), Error> {
        self.check_owners(plan.departures().map(|(bundle, from, _)| (bundle, from)))?;
        let written = self.writer.write(|batch| {
            plan.departures()
                .try_for_each(|(bundle, _, to)| batch.release(bundle, to))
        });
        match written {
            // Programs written against earlier releases match on this variant.
            Err(Error::InvalidStep(invalid)) => Err(Error::Rejected(invalid.rejection)),
            written => written.map(drop),
        }
    }

    /// Carries out the splits that a [`SplitStrategy`](crate::planner::split::SplitStrategy) has
    /// planned, each at its cuts. The [children](BundleId::children) keep their parent's owner.
    ///
    /// All transitions are validated first, and then written as one batch.
    ///
    /// # Errors
    ///
    /// [`Error::StalePlan`] if a bundle is not `Owned` by the broker that the plan names.
    /// [`Error::Unsplittable`] if it is a [partition](crate::Partitions), or would have more than
    /// [`PARTS_MAX`] parts. [`Error::InvalidStep`] if a cut is outside its bundle. Nothing is written
    /// in these cases. A failed write has the same effect as in [`append_batch`](Self::append_batch).
    pub fn carry_out_splits(&mut self, plan: &SplitPlan) -> Result<(), Error> {
        let splits = || plan.splits.iter();
        self.check_owners(splits().map(|split| (&split.bundle, &split.broker)))?;
        for Split { bundle, cuts, .. } in splits() {
            check_splittable(bundle, u32::try_from(cuts.part_count()).unwrap_or(u32::MAX))?;
        }
        self.writer.write(|batch| {
            splits().try_for_each(|split| batch.split(&split.bundle, &split.cuts))
        })?;
        Ok(())
    }

    /// Writes a snapshot with the last valid state of each bundle, from which the table view is
    /// rebuilt from now on. Deletes the files that no [kept](crate::log::file::SNAPSHOTS_KEPT)
    /// snapshot needs, so it is usually the next compaction that frees the space of these entries.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be read or written.
    pub fn compact(&mut self) -> Result<Report, Error> {
        let report = self.writer.compact()?;
        self.writer.renew_fences_unless_full()?;
        Ok(report)
    }

    /// Replaces the table view with one that is read from the newest snapshot and the entries after
    /// it, as [`open`](Self::open) does. No row changes, and listeners stay registered.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be read. The old table view remains then.
    pub fn rebuild(&mut self) -> Result<(), Error> {
        self.writer.rebuild()
    }

    /// Checks that each bundle of a plan is `Owned` by the broker that the plan expects.
    fn check_owners<'a>(
        &self,
        expected: impl Iterator<Item = (&'a BundleId, &'a BrokerId)>,
    ) -> Result<(), Error> {
        let view = self.view();
        let mut seen = BTreeSet::new();
        for (bundle, broker) in expected {
            let is_owner = view.state(bundle) == State::Owned && view.owner(bundle) == Some(broker);
            // A bundle may appear only once, because its first step takes it from the expected
            // owner.
            if !is_owner || !seen.insert(bundle) {
                return Err(Error::StalePlan {
                    bundle: bundle.clone(),
                    broker: broker.clone(),
                });
            }
        }
        Ok(())
    }

    /// Returns whether a bundle is `Assigning` without a real destination, and so waits for a
    /// leader to choose one.
    fn awaits_leader(&self, bundle: &BundleId) -> bool {
        let record = self.view().get(bundle).map(|row| &row.record);
        let Some(Record::Assigning { destination }) = record else {
            return false;
        };
        matches!(
            Destination::from_name(destination),
            Destination::Unassigned { .. }
        )
    }
}

/// Checks the conditions of a split that the table's rules do not cover.
fn check_splittable(bundle: &BundleId, parts: u32) -> Result<(), Error> {
    if bundle.namespace().is_fixed() {
        return Err(unsplittable(bundle, parts, "it is a fixed partition"));
    }
    if !(2..=PARTS_MAX).contains(&(parts as usize)) {
        return Err(unsplittable(bundle, parts, "a split has 2 to 65,536 parts"));
    }
    Ok(())
}

fn unsplittable(bundle: &BundleId, parts: u32, reason: &'static str) -> Error {
    Error::Unsplittable {
        bundle: bundle.clone(),
        parts,
        reason,
    }
}
