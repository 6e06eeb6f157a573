//! Steps of a protocol: a process gets an input, the checkers test the result, and the effects run.

use super::node::ProcessState;
use super::node_id::NodeId;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, SessionToken};
use crate::log::{Append, TailItem};
use crate::protocol::{self, Answer, Ask, RegistryAnswer, Request, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::checkers::{
    TrackedCommand, Violation, check_closed, check_one_owner, check_routes,
};
use crate::sim::cluster::runtime::describe::{CommandText, EventText};
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::state::OFFERS_SINCE;
use std::time::Duration;

/// What a step may change about the bundles that a process serves.
struct ServingState {
    session: Option<SessionToken>,
    has_lease: bool,
}

impl SimulatedCluster {
    /// Submits a request to a broker.
    pub(in crate::sim) fn submit(
        &mut self,
        broker: &BrokerId,
        ticket: Ticket,
        request: Request,
        limit: Option<Duration>,
    ) {
        let Some(id) = self.running(broker) else {
            return self.finish_request(ticket, Outcome::Lost);
        };
        if let Some(node) = self.nodes.get(id.0).filter(|node| node.was_ready) {
            self.overload.on_request(ticket, &request, &node.protocol);
        }
        self.on_request_submitted(id, &request);
        let configured = match &request {
            Request::Owner { .. } | Request::Locate { .. } => self.config.lookup_limit,
            _ => self.config.command_limit,
        };
        let deadline = self.expect_answer(id, ticket, limit.unwrap_or(configured));
        let deadline = limit.map(|_| deadline);
        let ask = protocol::Event::Ask {
            ticket,
            request: request.into(),
            deadline,
        };
        self.deliver(id, ask);
    }

    /// Submits a command that is not a [`Request`].
    pub(in crate::sim) fn submit_ask(&mut self, broker: &BrokerId, ticket: Ticket, request: Ask) {
        let Some(id) = self.running(broker) else {
            return self.finish_request(ticket, Outcome::Lost);
        };
        self.expect_answer(id, ticket, self.config.command_limit);
        if let Ask::Merge(merge) = &request {
            self.retries.reset(&merge.bundle);
            self.retries.reset(&merge.neighbour);
        }
        let deadline = None;
        self.step(
            id,
            protocol::Event::Ask {
                ticket,
                request,
                deadline,
            },
        );
    }

    /// Records the deadline of a request, and returns it in the local time of its process.
    fn expect_answer(&mut self, id: NodeId, ticket: Ticket, limit: Duration) -> Tick {
        let clock = self.node(id).clock;
        let deadline = clock.local(self.queue.now()).after(limit);
        // The conversion to local time and back may lose a nanosecond.
        let due = clock.true_time(deadline).after(Duration::from_nanos(2));
        self.answers.on_request(ticket, id, due);
        deadline
    }

    /// Delivers an input to a process, or queues it while the process is paused.
    pub(in crate::sim) fn deliver(&mut self, id: NodeId, input: protocol::Event) {
        match self.node(id).state {
            ProcessState::Running => self.step(id, input),
            ProcessState::Paused => {
                let event = Event::Deliver(id, input);
                self.node_mut(id).mailbox.push(event);
            }
            ProcessState::Ended => {}
        }
    }

    pub(in crate::sim) fn step(&mut self, id: NodeId, input: protocol::Event) {
        self.trace_node(id, format_args!("{}", EventText(&input)));
        let mut touched = Vec::new();
        let is_item = matches!(
            input,
            protocol::Event::Tail(TailItem::Payload { .. }) | protocol::Event::Jumped(_)
        );
        if let protocol::Event::HookDone { id: hook, end } = &input {
            touched.extend(self.on_hook_done(id, *hook, end.is_ok()));
        }
        let entry = self.entry_for_balancer(id, &input);
        self.step_and_check(id, touched, input);
        if let Some((position, entry)) = entry {
            self.record_recent_move(id, position, &entry);
        }
        if is_item {
            let node = self.node(id);
            let result = self.history.fold.check(&node.broker, node.protocol.table());
            self.record_violation(result);
        }
    }

    /// Takes a step, which may change whether the process serves the `touched` bundles.
    fn step_and_check(&mut self, id: NodeId, mut touched: Vec<BundleId>, event: protocol::Event) {
        let command = TrackedCommand::from_event(&event, self.node(id).protocol.table());
        if let protocol::Event::Ask { request, .. } = &event
            && let Some(broker) = request.broker()
            && self.members().session_of(broker).is_none()
        {
            self.registry_rate.on_unknown_broker();
        }
        let changes_members = may_change_members(&event);
        let true_time = self.queue.now();
        let node = self.node_mut(id);
        let now = node.clock.local(true_time);
        let before = ServingState {
            session: node.protocol.session().map(|holder| holder.session),
            has_lease: node.protocol.lease_deadline() > Some(now),
        };
        let machine = &mut node.protocol.machine;
        let mut effects: Vec<_> = machine.step(now, event).collect();
        effects.extend(machine.step(now, protocol::Event::Flush));
        if let Some(command) = command {
            self.outcomes.on_request(command, &effects);
        }
        for effect in &effects {
            if let protocol::Command::Applied(applied) = effect {
                let changes = applied.outcome.iter().flatten();
                touched.extend(changes.map(|change| change.bundle.clone()));
                let result = self
                    .history
                    .first_valid
                    .check(&self.node(id).broker, applied);
                self.record_violation(result);
            }
        }
        let jumped = effects
            .iter()
            .any(|effect| matches!(effect, protocol::Command::Jumped { .. }));
        self.run_effects(id, effects);
        if cfg!(debug_assertions) {
            let has_lease = self.node(id).protocol.lease_deadline() > Some(now);
            let all = jumped || changes_members || has_lease != before.has_lease;
            check_routes(self.node(id), now, (!all).then_some(&touched));
        }
        self.update_served(id, &before, jumped, touched);
        self.drop_overdue_hooks(id);
        self.schedule_wake(id);
        self.schedule_application(id, true_time);
    }

    /// Updates the bundles that the process serves, and checks those that the step added.
    fn update_served(
        &mut self,
        id: NodeId,
        before: &ServingState,
        jumped: bool,
        touched: Vec<BundleId>,
    ) {
        let true_time = self.queue.now();
        let node = self.node_mut(id);
        let now = node.clock.local(true_time);
        let session = node.protocol.session().map(|holder| holder.session);
        let ready = node.protocol.is_ready(now);
        let has_lease = node.protocol.lease_deadline() > Some(now);
        let is_first_ready = ready && !node.was_ready;
        node.was_ready |= ready;
        let added: Vec<_> = if jumped || session != before.session || has_lease != before.has_lease
        {
            node.refresh(true_time);
            node.serves.clone().into_iter().collect()
        } else {
            let mut added = Vec::new();
            for bundle in touched {
                match node.is_mine(true_time, &bundle) {
                    Some(fence) => {
                        node.serves.insert(bundle.clone(), fence);
                        added.push((bundle, fence));
                    }
                    None => _ = node.serves.remove(&bundle),
                }
            }
            added
        };
        for (bundle, _) in &added {
            self.handovers.on_serving(id, bundle);
            self.availability.served(bundle);
        }
        self.check_owners(id, added);
        if is_first_ready && self.permanent.places_at_startup {
            self.queue.schedule(Duration::ZERO, Event::Place(id));
        }
    }

    /// Checks all bundles that all processes serve, as after a step.
    pub(in crate::sim) fn check_all_owners(&mut self) {
        for id in (0..self.nodes.len()).map(NodeId) {
            let serves = self.node(id).serves.clone().into_iter().collect();
            self.check_owners(id, serves);
        }
    }

    pub(in crate::sim) fn check_owners(&mut self, id: NodeId, added: Vec<(BundleId, Fence)>) {
        let node = self.node(id);
        if node.state != ProcessState::Running || added.is_empty() || self.clocks_are_unreliable() {
            return;
        }
        let now = self.queue.now();
        let claimed = added
            .into_iter()
            .filter(|(bundle, _)| node.is_mine(now, bundle).is_some());
        let claimed: Vec<_> = claimed.collect();
        let result = check_one_owner(&self.nodes, node, now, &claimed);
        self.record_violation(result);
    }

    /// Checks that an assignment or transfer does not complete while its `acquire` is running.
    /// The exceptions are those of docs/guarantees.md.
    fn check_not_early(
        &self,
        id: NodeId,
        ticket: Ticket,
        answer: &Answer,
    ) -> Result<(), Violation> {
        let node = self.node(id);
        if let Answer::Done { fence, .. } = answer
            && let Some((bundle, fence)) = self.outcomes.moved_by(ticket).zip(*fence)
            && node.protocol.table().facts().rules_version >= OFFERS_SINCE
            && let Some(owner) = self.handovers.acquiring(bundle, fence, self)
            && !self.node(owner).clock_has_jumped
            && (owner == id || !self.node(owner).protocol.machine.confirms_first())
        {
            return Err(Violation::WrongOutcome {
                ticket,
                broker: node.broker.clone(),
                answer: answer.outcome(),
                what: "its `acquire` hook is still running",
            });
        }
        Ok(())
    }

    /// Runs the effects of a step.
    pub(in crate::sim) fn run_effects(&mut self, id: NodeId, mut effects: Vec<protocol::Command>) {
        // Preparations go first. Recorded seeds depend on this order.
        effects.sort_by_key(|effect| !matches!(effect, protocol::Command::Prepare(_)));
        for effect in effects {
            if !matches!(effect, protocol::Command::Applied(_)) {
                self.trace_node(id, format_args!("{}", CommandText(&effect)));
            }
            if let Some(application) = self.handlers.applications.get(&id) {
                application.observe(&effect);
            }
            match effect {
                protocol::Command::Append { entry, guard } => {
                    self.send_append(id, Append { entry, guard })
                }
                protocol::Command::Registry(call) => self.send_request(id, call),
                protocol::Command::Prepare(preparation) => self.run_preparation(id, preparation),
                protocol::Command::RunHook {
                    id: hook,
                    hook: what,
                } => self.run_hook(id, hook, &what),
                protocol::Command::Answer { ticket, answer } => {
                    let broker = self.node(id).broker.clone();
                    let result = self.answers.on_answer(&broker, ticket);
                    self.record_violation(result);
                    let result = self.check_not_early(id, ticket, &answer);
                    self.record_violation(result);
                    let result = self.outcomes.on_answer(&broker, ticket, &answer);
                    self.record_violation(result);
                    self.overload.on_answer(id, ticket, &answer);
                    self.finish_request(ticket, Outcome::Answered(answer));
                }
                protocol::Command::Closed(report) => {
                    let result = check_closed(self.node(id), self.queue.now());
                    self.record_violation(result);
                    let result = self.handovers.check_closed(id, self);
                    self.record_violation(result);
                    self.node_mut(id).closed = Some(report);
                    self.end_node(id, "has closed");
                }
                protocol::Command::StopServing(_)
                | protocol::Command::CancelSplit(_)
                | protocol::Command::Applied(_)
                | protocol::Command::Jumped { .. } => {}
            }
        }
    }
}

/// Whether an event may change the members or the session of the broker that gets it.
fn may_change_members(event: &protocol::Event) -> bool {
    match event {
        protocol::Event::Registry(answer) => !matches!(
            **answer,
            RegistryAnswer::Renewed { result: Ok(()), .. } | RegistryAnswer::Campaigned { .. }
        ),
        _ => matches!(event, protocol::Event::Close { .. }),
    }
}
