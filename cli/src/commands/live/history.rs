//! Follows the log of a cluster: who has which bundle, since when, and why.

use super::event::Event;
use super::members::LogMembers;
use super::moves::Moves;
use super::owned_since::OwnedSince;
use super::reason::Reason;
use crate::Error;
use crate::commands::offers::{Step, StepReader};
use crate::engine::TIMEOUT;
use deedbook::balance::Balancer;
use deedbook::clock::{Tick, UnixTime};
use deedbook::ids::{BrokerId, Epoch, Holder, Position};
use deedbook::log::{EventLog, Members};
use deedbook::planner::Avoided;
use deedbook::protocol::{Config, Handovers};
use deedbook::state::Entry;
use deedbook::table::{Applied, Reader, ReaderEvent, RowChange, Table, Times};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The state and the moves that were read from the log so far.
#[derive(Debug)]
pub(crate) struct ClusterHistory {
    reader: Reader,
    steps: StepReader,
    pub(crate) times: Times,
    pub(crate) members: LogMembers,
    pub(crate) moves: Moves,
    pub(crate) owned_since: OwnedSince,
    /// Tracks broker health as the brokers do, but with the default timeouts.
    handovers: Handovers,
    /// The brokers that were avoided as destinations just after the last snapshot was loaded.
    avoided_in_snapshot: BTreeMap<BrokerId, Avoided>,
    /// Whether the reader has caught up, so that further records are live.
    is_live: bool,
    /// Whether the history begins with a snapshot.
    pub(crate) is_compacted: bool,
    /// The leader according to the registry, if there is one.
    listed_leader: Option<(Epoch, Holder)>,
}

impl ClusterHistory {
    /// Creates an empty history that will read everything that the log retains.
    pub(crate) fn new(log: Arc<dyn EventLog>) -> Self {
        Self {
            reader: Reader::new(log),
            steps: StepReader::default(),
            times: Times::default(),
            members: LogMembers::default(),
            moves: Moves::default(),
            owned_since: OwnedSince::default(),
            handovers: Handovers::new(Config::default()),
            avoided_in_snapshot: BTreeMap::new(),
            is_live: false,
            is_compacted: false,
            listed_leader: None,
        }
    }

    pub(crate) fn table(&self) -> &Table {
        self.reader.table()
    }

    /// Returns a value that changes whenever the log answers, even if it has no new record.
    pub(crate) fn progress(&self) -> (Option<Tick>, Position) {
        (self.reader.live_at(), self.table().next())
    }

    /// Sets the members whose handovers are tracked from here on.
    pub(crate) fn set_members(&mut self, members: &Members) {
        let now = tick(UnixTime::now());
        self.listed_leader = members.leader_holder();
        self.handovers.on_members(now, members, self.reader.table());
    }

    /// The avoided brokers, according to the retained log.
    pub(crate) fn avoided(&self) -> BTreeMap<BrokerId, Avoided> {
        self.handovers.avoided(tick(UnixTime::now()))
    }

    /// Returns whether it is unknown when an avoided broker failed, because all its failures come
    /// from the snapshot, which stores no times.
    pub(crate) fn is_undated(&self, broker: &BrokerId, avoided: &Avoided) -> bool {
        let earlier = self.avoided_in_snapshot.get(broker);
        avoided.probe_in.is_some() && earlier.is_some_and(|it| it.failures == avoided.failures)
    }

    /// Passes the moves in flight and the avoided brokers to a balancer.
    pub(crate) fn show_to(&self, balancer: &mut Balancer) {
        balancer.track(self.table(), self.avoided(), self.handovers.retried());
    }

    /// Reads to the end of the log, and drops the events.
    pub(crate) fn catch_up(&mut self) -> Result<(), Error> {
        self.catch_up_with(|_| Ok(()))
    }

    /// Reads to the end of the log, and passes every event to `each`.
    pub(crate) fn catch_up_with(
        &mut self,
        mut each: impl FnMut(Event) -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            match self.reader.wait(TIMEOUT)?.ok_or(Error::Silent)? {
                ReaderEvent::CaughtUp { .. } => {
                    self.is_live = true;
                    return Ok(());
                }
                event => self.read(event).into_iter().try_for_each(&mut each)?,
            }
        }
    }

    /// Waits for the next changes, but no longer than `limit`.
    pub(crate) fn next(&mut self, limit: Duration) -> Result<Vec<Event>, Error> {
        let event = self.reader.wait(limit)?;
        Ok(event.map_or_else(Vec::new, |event| self.read(event)))
    }

    /// Applies the log's records that are available now to this history, and drops their events.
    pub(crate) fn refresh(&mut self) -> Result<(), Error> {
        while let Some(event) = self.reader.poll()? {
            self.read(event);
        }
        Ok(())
    }

    fn read(&mut self, event: ReaderEvent) -> Vec<Event> {
        match event {
            ReaderEvent::Applied { entry, applied } => {
                self.times.read(applied.position, &entry);
                if self.is_live && entry.written_at().is_none() {
                    self.times.note(applied.position, UnixTime::now());
                }
                self.members.read_entry(&entry);
                self.read_applied(&entry, &applied)
            }
            ReaderEvent::Member { position, member } => {
                if self.is_live {
                    self.times.note(position, UnixTime::now());
                }
                let broker = self.members.affected_broker(&member, self.reader.table());
                self.members
                    .read_member(position, &member, self.reader.table());
                let event = Event::from_member(self.time_of(position), &member, broker);
                event.into_iter().collect()
            }
            ReaderEvent::Jumped { from, to, changes } => {
                let is_overtaken = self.is_live || from > Position::ZERO.next();
                self.restart_at_snapshot(&changes);
                let at = (to.previous(), Some(UnixTime::now()));
                Vec::from_iter(is_overtaken.then(|| Event::skipped(at)))
            }
            ReaderEvent::CaughtUp { .. } => {
                self.is_live = true;
                Vec::new()
            }
        }
    }

    /// Resets the tracked members, times and moves after the reader has jumped to a snapshot,
    /// because the skipped records could have changed them.
    fn restart_at_snapshot(&mut self, changes: &[RowChange]) {
        let table = self.reader.table();
        self.members = LogMembers::at_snapshot(table, self.listed_leader.as_ref());
        self.steps = StepReader::default();
        self.times = Times::default();
        self.moves.clear();
        self.is_live = false;
        self.is_compacted = true;
        let now = tick(UnixTime::now());
        for change in changes {
            self.handovers.on_change(now, None, change, table);
        }
        self.avoided_in_snapshot = self.avoided();
    }

    fn read_applied(&mut self, entry: &Entry, applied: &Applied) -> Vec<Event> {
        let Ok(changes) = &applied.outcome else {
            // A notice changes no row, but may begin or end the time for which a broker is avoided.
            let written = self.times.at(applied.position);
            let now = tick(written.unwrap_or_else(UnixTime::now));
            for change in entry.changes() {
                self.handovers
                    .watch(now, &change.bundle, self.reader.table());
            }
            return Vec::new();
        };
        let at = self.time_of(applied.position);
        let fact = applied.fact.as_ref();
        let mut events: Vec<Event> = fact
            .and_then(|fact| Event::from_fact(at, fact, changes.len()))
            .into_iter()
            .collect();
        let now = tick(at.1.unwrap_or_else(UnixTime::now));
        let author = Some(&entry.author.broker);
        for change in changes {
            self.handovers
                .on_change(now, author, change, self.reader.table());
            let table = self.reader.table();
            let transition = self.steps.transition(change, author, table);
            let step = Step::from_transition(transition, &change.bundle, table);
            self.owned_since.read(change);
            let why = Reason::from_entry(entry, change, transition, &self.members, table);
            if !step.as_ref().is_some_and(Step::is_probe_step) {
                self.moves
                    .read(applied.position, change, transition, why.clone());
            }
            events.extend(Event::from_row(at, change, transition, step.as_ref(), why));
        }
        events
    }

    fn time_of(&self, position: Position) -> super::event::At {
        (position, self.times.at(position))
    }
}

fn tick(time: UnixTime) -> Tick {
    Tick::ZERO.after(Duration::from_secs(time.seconds()))
}
