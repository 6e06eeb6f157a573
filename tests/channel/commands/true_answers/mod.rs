//! The answer of a command is true, also at a broker that lags behind the log or a compaction (I15).

mod drains;
mod lag;
mod slow_entries;
mod stop_orders;

use crate::gated_log::compact;
use crate::setup::*;
use deedbook::channel::{BundleCommand, CommandError, CommandResult};
use deedbook::clock::ManualClock;
use deedbook::log::{Append, AppendRefused, AppendResult, EventLog};
use deedbook::pending::{self, Completer, Pending};
use deedbook::protocol::{Config, Refused};
use deedbook::state::{Body, Record, State};
use deedbook::{
    BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, OwnershipHandler, Partitions,
    Position,
};
use deedbook_test_support::fixtures::faulty_log::{Faults, FaultyLog, TailResult, intercept_reads};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The caller's connection to the log.
#[derive(Debug, Default)]
struct Link {
    stops_reading: bool,
    /// Whether the caller stops reading when it appends its next change.
    stops_reading_at_change: bool,
    /// The caller's changes and notices wait in this list while there is one. Other entries pass.
    held: Option<Vec<(Append, Completer<AppendResult>)>>,
    /// Whether `held` takes the caller's barriers instead.
    holds_barriers: bool,
    refuses_appends: bool,
    appends: usize,
}

impl Link {
    fn has_held_entries(&self) -> bool {
        self.held.as_ref().is_some_and(|held| !held.is_empty())
    }

    /// Appends the entries that are held, and holds no more.
    fn deliver(&mut self, cluster: &Cluster) {
        self.deliver_and_hold(cluster);
        self.held = None;
    }

    /// Appends the entries that are held, and holds later ones. Returns the last one's position.
    fn deliver_and_hold(&mut self, cluster: &Cluster) -> Position {
        let mut last = Position::ZERO;
        for (append, completer) in self.held.replace(Vec::new()).into_iter().flatten() {
            let result = cluster.log().append(append).wait().unwrap();
            last = result.as_ref().map_or(last, |appended| appended.position);
            completer.complete(result);
        }
        last
    }
}

#[derive(Debug, Default)]
struct SharedLink(Arc<Mutex<Link>>);

impl Faults for SharedLink {
    fn append(&self, log: &dyn EventLog, append: Append) -> Pending<AppendResult> {
        let mut link = self.0.lock();
        link.appends += 1;
        if link.refuses_appends {
            return pending::ready(Err(AppendRefused::ReadOnly.into()));
        }
        let has_changes = !append.entry.changes().is_empty();
        if has_changes {
            link.stops_reading |= std::mem::take(&mut link.stops_reading_at_change);
        }
        let is_held = if link.holds_barriers {
            append.entry.body == Body::Changes(Vec::new())
        } else {
            has_changes
        };
        if let Some(held) = link.held.as_mut().filter(|_| is_held) {
            let (completer, pending) = pending::channel();
            held.push((append, completer));
            return pending;
        }
        log.append(append)
    }

    fn tail(&self, log: &dyn EventLog, from: Position) -> TailResult {
        let link = Arc::clone(&self.0);
        Ok(intercept_reads(log.tail(from)?, move |tail, timeout| {
            let link = link.lock();
            let item = if link.stops_reading {
                None
            } else {
                tail.poll()?
            };
            drop(link);
            if item.is_none() && !timeout.is_zero() {
                pause();
            }
            Ok(item)
        }))
    }
}

/// Keeps each `release` and `split` in a list while there is one.
#[derive(Clone, Default)]
struct Hooks(Arc<Mutex<Option<Vec<Completion>>>>);

impl Hooks {
    fn hold(&self) {
        *self.0.lock() = Some(Vec::new());
    }

    fn run(&self, done: Completion) {
        match &mut *self.0.lock() {
            Some(held) => held.push(done),
            None => done.done(),
        }
    }

    fn are_running(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|held| !held.is_empty())
    }

    fn finish(&self) {
        until(|| self.are_running());
        let held = self.0.lock().take();
        held.into_iter().flatten().for_each(Completion::done);
    }
}

impl OwnershipHandler for Hooks {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.run(done);
    }

    fn split(&self, _: &BundleId, _: Fence, _: &[BundleId], done: Completion) {
        self.run(done);
    }
}

/// The leader `red`, which owns the bundle, the broker `blue`, and a caller that sends the commands.
struct Scene {
    red: Channel,
    blue: Channel,
    caller: Channel,
    link: Arc<Mutex<Link>>,
    /// The hooks of `red`.
    hooks: Hooks,
    cluster: Cluster,
    clock: Arc<ManualClock>,
}

impl Scene {
    /// Returns a scene whose caller is a guest.
    fn new() -> Self {
        Self::with_caller(manual_cluster(), start_guest)
    }

    /// Returns a scene whose caller is a broker that owns the bundle, and the caller's hooks.
    fn at_owner(config: Config) -> (Self, Hooks) {
        let hooks = Hooks::default();
        let scene = Self::with_caller(manual_cluster(), |linked| {
            let builder = Channel::join(linked, name("caller")).config(config);
            start(builder.handler(hooks.clone()))
        });
        until(|| to_caller(scene.red.on(&whole())).wait_result().is_ok());
        scene.sync();
        (scene, hooks)
    }

    fn with_caller(
        (cluster, clock): (Cluster, Arc<ManualClock>),
        start_caller: impl FnOnce(Cluster) -> Channel,
    ) -> Self {
        let hooks = Hooks::default();
        let red = start(Channel::join(cluster.clone(), name("red")).handler(hooks.clone()));
        wait_until_leader(&red);
        until(|| red.status().rules_version > 1);
        let blue = start(Channel::join(cluster.clone(), name("blue")));
        let (linked, link) = linked(&cluster, &clock);
        let caller = start_caller(linked);
        let scene = Self {
            red,
            blue,
            caller,
            link,
            hooks,
            cluster,
            clock,
        };
        scene.run(to_red);
        scene.sync();
        scene
    }

    /// Completes a command at `red`.
    fn run(&self, command: Command) {
        command(self.red.on(&whole())).wait_result().unwrap();
    }

    /// Waits until the caller has read what `red` has read.
    fn sync(&self) {
        let read = self.red.status().next.previous();
        self.caller.refresh(read).wait().unwrap();
    }

    /// Lets the caller read up to the present, and no further.
    fn stop_reading(&self) {
        self.sync();
        self.link.lock().stops_reading = true;
    }

    /// Lets the caller handle a command with its old table and then read on. Returns the result.
    fn result(&self, command: Pending<CommandResult>) -> CommandResult {
        catch_up(&self.caller);
        self.link.lock().stops_reading = false;
        self.wait(command)
    }

    /// Returns the result of a command whose caller learns of every entry from a snapshot.
    fn result_through_snapshots(&self, command: Pending<CommandResult>) -> CommandResult {
        advance_until(&self.clock, &[&self.red, &self.caller], || {
            let mut link = self.link.lock();
            let read = self.red.status().next.previous();
            if self.caller.status().next <= read {
                compact(&self.cluster, &self.red);
                link.stops_reading = false;
                drop(link);
                self.caller.refresh(read).wait().unwrap();
                self.link.lock().stops_reading = true;
            }
            command.get().is_some()
        });
        self.wait(command)
    }

    fn wait(&self, command: Pending<CommandResult>) -> CommandResult {
        advance_until(&self.clock, &[&self.red, &self.caller], || {
            command.get().is_some()
        });
        if let Ok(done) = command.wait_result() {
            self.red.refresh(done.position).wait().unwrap();
        }
        command.wait_result()
    }

    fn state(&self) -> State {
        self.red.read(|table| table.state(&whole()))
    }

    fn version(&self) -> Position {
        self.red.row(&whole()).unwrap().version
    }

    fn owner(&self) -> Option<BrokerId> {
        self.red.read(|table| table.owner(&whole()).cloned())
    }

    fn is_suspended(&self) -> bool {
        self.state() == State::Assigning && self.red.read(|table| table.is_suspended(&whole()))
    }
}

/// Returns the same cluster, behind a connection to the log that the test controls.
fn linked(cluster: &Cluster, clock: &Arc<ManualClock>) -> (Cluster, Arc<Mutex<Link>>) {
    let log = FaultyLog::new(cluster.log().clone(), SharedLink::default());
    let link = Arc::clone(&log.faults.0);
    let linked = Cluster::on(log, cluster.registry().clone(), clock.clone());
    (linked, link)
}

fn start_guest(cluster: Cluster) -> Channel {
    start(Channel::guest(cluster, name("caller")))
}

/// Ends the process and the session of a broker, without a handover.
fn kill(broker: Channel, cluster: &Cluster) {
    let session = broker.status().session.unwrap();
    let ended = broker.closed();
    drop(broker);
    until(|| ended.get().is_some());
    let _ = cluster.registry().leave(session);
}

type Command = fn(BundleCommand<'_>) -> Pending<CommandResult>;
type HasGoal = fn(&Scene) -> bool;

fn to_red(command: BundleCommand<'_>) -> Pending<CommandResult> {
    command.force_transfer(name("red"))
}

fn to_blue(command: BundleCommand<'_>) -> Pending<CommandResult> {
    command.force_transfer(name("blue"))
}

fn to_caller(command: BundleCommand<'_>) -> Pending<CommandResult> {
    command.force_transfer(name("caller"))
}

fn suspend(command: BundleCommand<'_>) -> Pending<CommandResult> {
    command.suspend()
}

fn force_unload(command: BundleCommand<'_>) -> Pending<CommandResult> {
    command.force_unload()
}

/// The commands that take several changes, each with its goal.
const STEERED: [(Command, HasGoal); 3] = [
    (suspend, Scene::is_suspended),
    (force_unload, |scene| scene.state() == State::Free),
    (to_blue, |scene| scene.owner() == Some(name("blue"))),
];

#[track_caller]
fn assert_superseded(result: CommandResult) {
    let is_superseded = matches!(result, Err(CommandError::Superseded { .. }));
    assert!(is_superseded, "{result:?}");
}

#[track_caller]
fn assert_conflict(result: CommandResult) {
    let is_conflict = matches!(result, Err(CommandError::Conflict { .. }));
    assert!(is_conflict, "{result:?}");
}
