//! The thread that spreads a worker's jobs while it is their oldest worker.

use crate::balance::{
    LeaderBalancer, LoadStore, MoveReport, Reported, RoundInput, Switch, Transfer,
};
use crate::channel::load::balancing::Balancing;
use crate::channel::observe::trace;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::replies::ReplyTo;
use crate::channel::runtime::spawn::spawn;
use crate::ids::BundleId;
use crate::protocol::{Answer, Protocol};
use crate::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use crate::sync::{self, Mutex};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often the thread looks at the members, unless rounds are shorter. That needs no I/O.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);

/// What the thread shares with the channel.
pub(crate) struct Spreader {
    /// Guards the balancer. Not held while the load store is read or a plan is made. The protocol
    /// and `moves` are locked inside, and the driver never takes it.
    balancer: Mutex<LeaderBalancer>,
    /// Guards a copy of the balancer's state, for callers that hold the protocol's lock.
    moves: Mutex<Moves>,
    messages: Sender<Message>,
}

/// The part of [`Balancing`] that covers moves.
#[derive(Clone, Default)]
struct Moves {
    under_way: Vec<Transfer>,
    planned: usize,
    reports: Vec<MoveReport>,
    by_outcome: BTreeMap<&'static str, u64>,
}

enum Message {
    MoveEnded(BundleId, Box<Answer>),
    Stop,
}

struct Input<'a> {
    core: &'a Core,
    /// Taken by the round.
    reports: Cell<Vec<Reported>>,
}

impl Spreader {
    /// Starts the thread, if the broker has jobs and was built with a balancer of its `own`.
    pub(crate) fn start(
        core: &Arc<Core>,
        loads: &Arc<dyn LoadStore>,
        own: Option<&LeaderBalancer>,
    ) -> io::Result<()> {
        let Some(own) = own.filter(|_| !core.jobs.partitions.is_empty()) else {
            return Ok(());
        };
        let balancer = LeaderBalancer::for_jobs(own);
        let round = balancer.schedule().interval;
        let interval = round.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL);
        let (messages, received) = mpsc::channel();
        core.jobs.spreader.get_or_init(|| Self {
            balancer: Mutex::new(balancer),
            moves: Mutex::default(),
            messages,
        });
        let core = Arc::downgrade(core);
        let loads = Arc::clone(loads);
        spawn("deedbook-jobs", move || {
            run(&core, &*loads, &received, interval);
        })?;
        Ok(())
    }

    /// Adds the moves of partitions to the state of the broker's own balancer.
    pub(crate) fn add_moves_to(&self, state: &mut Balancing) {
        let own = self.moves.lock().clone();
        state.under_way.extend(own.under_way);
        state.planned += own.planned;
        state.reports.extend(own.reports);
        for (outcome, count) in own.by_outcome {
            *state.moves.entry(outcome).or_default() += count;
        }
    }

    pub(crate) fn switch(&self, switch: Switch) {
        self.balancer.lock().switch(switch);
    }

    /// Ends the thread.
    pub(crate) fn stop(&self) {
        let _ = self.messages.send(Message::Stop);
    }

    fn plan_if_due(&self, core: &Core, loads: &dyn LoadStore) {
        let now = core.clock.now();
        let mut balancer = self.balancer.lock();
        balancer.track(now, &core.protocol.read_unqueued());
        if !balancer.is_due(now) {
            return;
        }
        drop(balancer);
        // The store may be the application's. If it panics, the round does without new weights.
        let reports = catch_unwind(AssertUnwindSafe(|| loads.collect()));
        let reports = Cell::new(reports.unwrap_or_default());
        let prepared = self.balancer.lock().prepare(now, &Input { core, reports });
        if let Some(prepared) = prepared {
            let planned = prepared.plan();
            let mut balancer = self.balancer.lock();
            balancer.finish(core.clock.now(), &core.protocol.read_unqueued(), planned);
        }
    }

    fn start_moves(&self, core: &Core) {
        let mut balancer = self.balancer.lock();
        let due = balancer.due();
        *self.moves.lock() = Moves {
            under_way: balancer.under_way().cloned().collect(),
            planned: balancer.planned(),
            reports: balancer.reports().cloned().collect(),
            by_outcome: balancer.moves().clone(),
        };
        drop(balancer);
        for command in due {
            let messages = self.messages.clone();
            let bundle = command.bundle().clone();
            let reply = move |answer| {
                let _ = messages.send(Message::MoveEnded(bundle, Box::new(answer)));
            };
            core.submit(command.request(), None, ReplyTo::Internal(Box::new(reply)));
        }
    }
}

impl RoundInput for Input<'_> {
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T {
        read(&self.core.protocol.read_unqueued())
    }

    fn reports(&self) -> Vec<Reported> {
        self.reports.take()
    }
}

/// The thread. Its reference is weak, so that it also ends if the broker fails to start.
fn run(core: &Weak<Core>, loads: &dyn LoadStore, messages: &Receiver<Message>, interval: Duration) {
    loop {
        let message = sync::recv_with_timeout(messages, interval);
        let Some(core) = core.upgrade().filter(|core| core.is_running()) else {
            return;
        };
        let Some(spreader) = core.jobs.spreader.get() else {
            return;
        };
        match message {
            Ok(Message::MoveEnded(bundle, answer)) => {
                trace::moved(&bundle, &answer);
                let now = core.clock.now();
                spreader.balancer.lock().on_answer(now, &bundle, *answer);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Ok(Message::Stop) | Err(RecvTimeoutError::Disconnected) => return,
        }
        spreader.plan_if_due(&core, loads);
        spreader.start_moves(&core);
    }
}
