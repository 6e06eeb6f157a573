//! The balancer's thread, which plans and starts moves while this broker leads.

use crate::balance::{
    BalanceCommand, LeaderBalancer, LoadStore, MergeStep, MoveReport, RecentMoves, Reported, Round,
    RoundInput, SplitReport, Switch, Transfer,
};
use crate::channel::observe::health::Health;
use crate::channel::observe::trace;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::replies::ReplyTo;
use crate::clock::Tick;
use crate::ids::{BundleId, Position};
use crate::log::Members;
use crate::pending::Completer;
use crate::planner::{Findings, Plan, Profiles};
use crate::protocol::{Answer, Ask, Protocol};
use crate::state::Entry;
use crate::sync::atomic::{AtomicBool, Ordering};
use crate::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use crate::sync::{self, Mutex};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// How long the thread sleeps if no round is due.
const IDLE_WAIT: Duration = Duration::from_secs(3600);

/// The state of a broker's balancer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Balancing {
    /// Whether it is on.
    pub switch: Switch,
    /// Whether the strategy has panicked, which stops the balancer.
    pub failed: bool,
    /// The last plan, with the reason for each decision.
    pub last: Option<Round>,
    /// The strategy's findings in that round: named scores, and spare capacity for failures.
    pub findings: Option<Findings>,
    /// The moves in flight.
    pub under_way: Vec<Transfer>,
    /// How many planned moves have not started.
    pub planned: usize,
    /// The reports of the most recent moves, oldest first.
    pub reports: Vec<MoveReport>,
    /// The reports of the most recent splits, oldest first.
    pub split_reports: Vec<SplitReport>,
    /// How many moves have ended, by outcome.
    pub moves: BTreeMap<&'static str, u64>,
}

impl Balancing {
    fn of(balancer: &LeaderBalancer, failed: bool) -> Self {
        Self {
            switch: balancer.switched(),
            failed,
            last: balancer.last().cloned(),
            findings: balancer.findings().cloned(),
            under_way: balancer.under_way().cloned().collect(),
            planned: balancer.planned(),
            reports: balancer.reports().cloned().collect(),
            split_reports: balancer.split_reports().cloned().collect(),
            moves: balancer.moves().clone(),
        }
    }
}

/// A message to the balancer's thread.
#[derive(Debug)]
pub(crate) enum BalancerMessage {
    /// Who leads, or the switch, may have changed.
    Wake,
    /// A move or a split ended.
    Ended(BundleId, Answer),
    /// Someone wants to see the next plan.
    Show(Completer<Plan>),
    /// The broker has ended.
    Stop,
}

/// What the balancer's thread shares with the driver and the handles.
#[derive(Debug)]
pub(crate) struct BalancerHandle {
    /// Guards the balancer. The thread holds it for a whole round, and a dry run does too;
    /// `recent`, `shown` and the protocol are locked inside. The driver never takes it.
    balancer: Mutex<LeaderBalancer>,
    /// Guards the recent moves. Held to note an entry or to copy them. The protocol may be locked
    /// outside it, never inside.
    recent: Mutex<RecentMoves>,
    loads: Arc<dyn LoadStore>,
    messages: Sender<BalancerMessage>,
    failed: AtomicBool,
    /// Guards the state that [`state`](BalancerHandle::state) shows: during a round the one before
    /// it. Written while `balancer` is held, after each change, so that it never goes back. Held to
    /// copy a pointer.
    shown: Mutex<Arc<Balancing>>,
}

impl BalancerHandle {
    pub(crate) fn new(
        balancer: LeaderBalancer,
        loads: Arc<dyn LoadStore>,
        messages: Sender<BalancerMessage>,
    ) -> Self {
        let shown = Balancing::of(&balancer, false);
        Self {
            recent: Mutex::new(RecentMoves::new(balancer.cool_down())),
            balancer: Mutex::new(balancer),
            loads,
            messages,
            failed: AtomicBool::new(false),
            shown: Mutex::new(Arc::new(shown)),
        }
    }

    /// Has the thread check who leads and whether a round is due.
    pub(crate) fn wake(&self) {
        self.send(BalancerMessage::Wake);
    }

    /// Ends the thread.
    pub(crate) fn stop(&self) {
        self.send(BalancerMessage::Stop);
    }

    /// Has the thread plan as the next round would.
    pub(crate) fn plan_later(&self, completer: Completer<Plan>) {
        self.send(BalancerMessage::Show(completer));
    }

    fn send(&self, message: BalancerMessage) {
        let _ = self.messages.send(message);
    }

    /// Notes an applied entry, by which a leader may have moved a bundle.
    pub(crate) fn note_entry(
        &self,
        now: Tick,
        protocol: &Protocol,
        position: Position,
        entry: &Entry,
    ) {
        let leader = protocol.members().and_then(Members::leader);
        let leader = leader.map(|leader| leader.session);
        let table = protocol.table();
        let mut recent = self.recent.lock();
        recent.note(now, leader, position, entry, table);
    }

    pub(crate) fn switch(&self, switch: Switch) {
        self.change(|balancer| balancer.switch(switch));
        self.wake();
    }

    /// Plans as the next round would, and changes nothing.
    pub(crate) fn dry_run(&self, core: &Core) -> Plan {
        core.protocol.check_may_read();
        let input = self.input(core);
        let mut balancer = self.balancer.lock();
        balancer.dry_run(core.clock.now(), &input)
    }

    /// The state of balancing; during a round the one before it. Never waits for a plan.
    pub(crate) fn state(&self) -> Balancing {
        let shown = Arc::clone(&self.shown.lock());
        Balancing::clone(&shown)
    }

    /// Changes the balancer, and shows its new state.
    fn change(&self, change: impl FnOnce(&mut LeaderBalancer)) {
        let mut balancer = self.balancer.lock();
        change(&mut balancer);
        self.show(&balancer);
    }

    fn show(&self, balancer: &LeaderBalancer) {
        let now = Balancing::of(balancer, self.has_failed());
        *self.shown.lock() = Arc::new(now);
    }

    /// Plans a round if one is due. Returns the moves and splits that are to begin.
    fn run_round(&self, core: &Core) -> Vec<BalanceCommand> {
        let now = core.clock.now();
        let input = self.is_due(core, now).then(|| self.input(core));
        let mut balancer = self.balancer.lock();
        let round = input.and_then(|input| balancer.run(now, &input));
        let planned = round.map(|Round { epoch, plan, .. }| {
            let move_count = plan.moves.len() + plan.unloads.len();
            (*epoch, move_count)
        });
        let due = balancer.due();
        let merges = balancer.due_merges();
        self.show(&balancer);
        drop(balancer);
        for step in merges {
            // The next round reads in the table what became of it.
            let reply_to = ReplyTo::Internal(Box::new(drop));
            match step {
                MergeStep::Move(transfer) => core.submit(transfer.request(), None, reply_to),
                MergeStep::Merge(merge) => core.submit(Ask::Merge(merge), None, reply_to),
            }
        }
        if let Some((epoch, move_count)) = planned {
            trace::planned(epoch, move_count);
        }
        due
    }

    fn is_due(&self, core: &Core, now: Tick) -> bool {
        let mut balancer = self.balancer.lock();
        balancer.track(now, &core.protocol.read_unqueued());
        balancer.is_due(now)
    }

    /// Collects the load reports. Not with the balancer locked: a slow store must not hold up a
    /// caller that switches it.
    fn input<'a>(&'a self, core: &'a Core) -> Input<'a> {
        let (mut reports, mut profiles) = (self.loads.collect(), self.loads.profiles());
        reports.retain(|report| !Health::is_report(&report.broker));
        profiles.retain(|name, _| !Health::is_report(name));
        Input {
            core,
            recent: &self.recent,
            reports: Cell::new(reports),
            profiles,
        }
    }

    /// Asks for a move or a split. The thread gets the answer as a message.
    fn begin(&self, core: &Core, command: &BalanceCommand) {
        let (messages, bundle) = (self.messages.clone(), command.bundle().clone());
        let reply = move |answer| _ = messages.send(BalancerMessage::Ended(bundle, answer));
        core.submit(command.request(), None, ReplyTo::Internal(Box::new(reply)));
    }

    /// Notes how a move or a split ended.
    fn note_end(&self, core: &Core, bundle: &BundleId, answer: Answer) {
        trace::moved(bundle, &answer);
        let now = core.clock.now();
        self.change(|balancer| balancer.on_answer(now, bundle, answer));
    }

    /// Ends balancing by this broker: the strategy has panicked.
    fn fail(&self, core: &Core) {
        let mut balancer = self.balancer.lock();
        balancer.switch(Switch::Off);
        // After the switch, so that a caller who sees the failure sees that it is off.
        self.failed.store(true, Ordering::Release);
        self.show(&balancer);
        drop(balancer);
        trace::strategy_panicked(&core.broker);
    }

    fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// How long until the next round.
    fn sleep_for(&self, core: &Core) -> Duration {
        if self.has_failed() {
            return IDLE_WAIT;
        }
        let wake = self.balancer.lock().next_wake();
        wake.map_or(IDLE_WAIT, |wake| wake.since(core.clock.now()))
    }
}

/// What a round reads of the cluster. The protocol is locked only to read it, not for the plan.
struct Input<'a> {
    core: &'a Core,
    recent: &'a Mutex<RecentMoves>,
    /// Taken by the round.
    reports: Cell<Vec<Reported>>,
    profiles: Profiles,
}

impl RoundInput for Input<'_> {
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T {
        read(&self.core.protocol.read_unqueued())
    }

    fn reports(&self) -> Vec<Reported> {
        self.reports.take()
    }

    fn profiles(&self) -> Profiles {
        self.profiles.clone()
    }

    fn note_moved(&self, balancer: &mut LeaderBalancer) {
        balancer.note_moved(&self.recent.lock());
    }
}

/// The thread: runs until the broker has ended. If the strategy panics, only balancing ends; moves
/// that have begun still get their reports.
pub(crate) fn run(core: &Core, balancer: &BalancerHandle, messages: &Receiver<BalancerMessage>) {
    loop {
        match sync::receive_within(messages, balancer.sleep_for(core)) {
            Ok(BalancerMessage::Wake) | Err(RecvTimeoutError::Timeout) => {}
            Ok(BalancerMessage::Ended(bundle, answer)) => {
                balancer.note_end(core, &bundle, answer);
            }
            Ok(BalancerMessage::Show(completer)) => {
                // A strategy that panics here does so in a copy, and returns no plan.
                let plan = catch_unwind(AssertUnwindSafe(|| balancer.dry_run(core)));
                let _ = plan.map(|plan| completer.complete(plan));
            }
            Ok(BalancerMessage::Stop) | Err(RecvTimeoutError::Disconnected) => {
                // Moves that this thread asked for too late are answered behind the stop.
                for message in messages.try_iter() {
                    if let BalancerMessage::Ended(bundle, answer) = message {
                        balancer.note_end(core, &bundle, answer);
                    }
                }
                return;
            }
        }
        if balancer.has_failed() {
            continue;
        }
        match catch_unwind(AssertUnwindSafe(|| balancer.run_round(core))) {
            Ok(due) => due.iter().for_each(|command| balancer.begin(core, command)),
            Err(_) => balancer.fail(core),
        }
    }
}
