//! The protocol as one state machine: the only place that reaches all of its parts.
//!
//! It takes each input to the part that it is about, and says what else follows from it. A part
//! borrows what it uses, and no more: the constructors at the end of this file say what that is.

use super::answer::Answer;
use super::appends::Appends;
use super::ask::Ask;
use super::awaiting_members::AwaitingMembers;
use super::bundles::Bundles;
use super::clean_up::CleanUp;
use super::commands::Commands;
use super::config::Config;
use super::destinations::Destinations;
use super::drain;
use super::election::Election;
use super::given_away::GivenAway;
use super::holdings::Holdings;
use super::hook::HookId;
use super::io::{Effect, Input, Ticket};
use super::leadership::Leadership;
use super::look_ups::{LookUps, WaitingLookUps};
use super::membership::Membership;
use super::operations::Operations;
use super::output::Output;
use super::ownership::Ownership;
use super::preparations::Preparations;
use super::requests::Requests;
use super::timers::Timer;
use super::view::BrokerView;
use super::wanted::Wanted;
use crate::clock::{Tick, UnixTime};
use crate::ids::BrokerId;
use crate::log::{Payload, TailItem};
use crate::planner::Placement;
use crate::state::{Row, State};
use crate::table::{RowChange, RowHint};
use std::sync::Arc;
use std::time::Duration;

mod closing;
mod draining;
mod log;
mod readers;
mod registry;
mod version_2;

/// One broker's part in the protocol of ownership.
///
/// # Examples
///
/// A broker begins by registering. It acts once its session lives and it has read the log to its
/// end.
///
/// ```
/// use deedbook::clock::Tick;
/// use deedbook::protocol::{AtRandom, Config, Effect, Protocol};
///
/// let broker = "broker-1:8080".parse().unwrap();
/// let (protocol, effects) =
///     Protocol::start(broker, Config::default(), Box::new(AtRandom::default()), Tick::ZERO);
/// assert!(matches!(effects[..], [Effect::Register]));
/// assert!(protocol.session().is_none());
/// ```
#[derive(Debug)]
pub struct Protocol {
    /// What it knows. All parts read this.
    view: BrokerView,
    destinations: Destinations,
    appends: Appends,
    bundles: Bundles,
    preparations: Preparations,
    /// What it serves, for other threads.
    holdings: Arc<Holdings>,
    operations: Operations,
    look_ups: WaitingLookUps,
    awaiting_members: AwaitingMembers,
    wanted: Wanted,
    /// Only the elected leader has one.
    leadership: Option<Leadership>,
    /// What it hands over while it closes.
    given_away: GivenAway,
    output: Output,
}

impl Protocol {
    /// A broker that has read nothing yet, and its first effects.
    #[must_use]
    pub fn start(
        me: BrokerId,
        config: Config,
        placement: Box<dyn Placement>,
        now: Tick,
    ) -> (Self, Vec<Effect>) {
        let mut protocol = Self {
            destinations: Destinations::new(placement, config.constraints.clone()),
            view: BrokerView::new(me, config, now),
            appends: Appends::default(),
            bundles: Bundles::default(),
            preparations: Preparations::default(),
            holdings: Arc::default(),
            operations: Operations::default(),
            look_ups: WaitingLookUps::default(),
            awaiting_members: AwaitingMembers::default(),
            wanted: Wanted::default(),
            leadership: None,
            given_away: GivenAway::default(),
            output: Output::default(),
        };
        protocol.membership().register();
        let effects = protocol.output.take_effects();
        (protocol, effects)
    }

    /// Says what time of day it is at `now`. Entries carry it, for people only
    /// ([`Entry::written_at`](crate::state::Entry::written_at)). Without it they carry none.
    pub const fn tell_time(&mut self, now: Tick, time: UnixTime) {
        self.view.told_time = Some((now, time));
    }

    /// Says that every earlier process of this broker's name is gone: the broker takes their
    /// bundles over without waiting. Call it before the first step.
    pub const fn replace_predecessor(&mut self) {
        self.view.session.replaces_predecessor = true;
    }

    /// Says that a hook is alive at `now`: its [limit](Config::hook_limit) begins again.
    pub fn hook_progressed(&mut self, now: Tick, id: HookId) {
        self.bundles.on_progress(now, id);
    }

    /// Takes one input at `now`, and gives the effects to run, in order.
    pub fn step(&mut self, now: Tick, input: Input) -> Vec<Effect> {
        self.advance(now, input);
        self.send()
    }

    /// Takes a [`step`](Self::step) with each input, until one has effects or preparations. What
    /// they append waits for [`send`](Self::send), to share entries with the steps that follow.
    pub(crate) fn step_gathering(
        &mut self,
        now: Tick,
        inputs: impl IntoIterator<Item = Input>,
    ) -> Vec<Effect> {
        for input in inputs {
            self.advance(now, input);
            if !self.output.is_empty() {
                break;
            }
        }
        self.output.take_effects()
    }

    /// Takes an emptied list of effects back, to use its memory again.
    pub(crate) fn reuse(&mut self, empty: Vec<Effect>) {
        self.output.reuse(empty);
    }

    /// Gives the effects, with as many entries as may be under way.
    pub(crate) fn send(&mut self) -> Vec<Effect> {
        self.output
            .timers
            .drop_ended(|id| self.bundles.is_running(id));
        if !self.view.leaving.is_closed() {
            self.appends.send(&self.view, &mut self.output);
        }
        self.output.take_effects()
    }

    fn advance(&mut self, now: Tick, input: Input) {
        self.view.now = self.view.now.max(now);
        if self.view.leaving.is_closed() {
            self.on_input_when_closed(input);
        } else {
            self.on_input(input);
            while !self.view.leaving.is_closed()
                && let Some(timer) = self.output.timers.pop_due(self.view.now)
            {
                self.on_timer(timer);
            }
            if !self.view.leaving.is_closed() {
                self.reconcile();
                self.close_if_empty();
            }
        }
        let session = self.view.session.token().unwrap_or_default();
        let certain_until = self.view.certain_until().unwrap_or_default();
        self.holdings.set_session(session, certain_until);
    }

    /// Reconciles what was touched, until nothing is left: hooks and appends first, then the
    /// requests whose answer is known.
    fn reconcile(&mut self) {
        self.touch_last_bundles();
        loop {
            if let Some((bundle, hint)) = self.bundles.next_touched() {
                self.ownership().reconcile(&bundle, hint);
                // This broker names itself once it serves, and that depends on its hooks.
                self.look_ups.touch(&bundle);
            } else if let Some(bundle) = self.operations.next_touched() {
                self.operations
                    .check_bundle(&self.view, &mut self.output, &bundle);
            } else if let Some(bundle) = self.look_ups.next_touched() {
                self.look_ups().check_bundle(&bundle);
            } else {
                return drain::check_all(&mut self.operations, &self.view, &mut self.output);
            }
        }
    }

    /// Marks all that depends on a bundle's row: it is reconciled before the step ends.
    fn touch(&mut self, change: &RowChange, hint: RowHint) {
        let bundle = &change.bundle;
        self.bundles.touch_hinted(bundle, hint);
        if matches!(
            Row::state_of(change.after.as_ref()),
            State::Deleted | State::Init
        ) {
            self.bundles.on_replaced(bundle);
        }
        self.operations.touch(bundle);
        self.look_ups.touch(bundle);
        if let Some(leadership) = &mut self.leadership {
            leadership.on_change(&self.view, &mut self.output, change);
        }
    }

    /// Marks all bundles that this broker holds, is promised or serves, and all look-ups.
    fn touch_own(&mut self) {
        let (table, me) = (&self.view.table, &self.view.me);
        let own = table.holders().filter(|holder| holder.broker == *me);
        let held = own.flat_map(|holder| table.held_by(holder));
        for (bundle, _) in held.chain(table.destined_to(me)) {
            self.bundles.touch(bundle);
        }
        self.bundles.touch_served();
        self.look_ups.touch_all();
        self.touch_offers();
    }

    /// Marks all bundles that are offered or prepared.
    fn touch_offers(&mut self) {
        let offered = self.view.table.offers().map(|(bundle, _)| bundle);
        for bundle in offered.chain(self.preparations.bundles()) {
            self.bundles.touch(bundle);
        }
    }

    fn on_input(&mut self, input: Input) {
        match input {
            Input::Tail(TailItem::Payload { position, payload }) => match payload {
                Payload::Entry(entry) => self.on_entry(position, &entry),
                Payload::Member(member) => self.on_member(position, &member),
            },
            Input::Tail(TailItem::CaughtUp { .. }) => self.on_caught_up(),
            Input::Jumped(table) => self.on_jump(*table),
            Input::ReadFailed => {
                self.view.read_failed = true;
                self.stop_reading();
            }
            Input::Appended { id, result } => {
                let resolution = self
                    .appends
                    .on_answer(&self.view, &mut self.output, id, result);
                if let Some(resolution) = resolution {
                    self.on_resolved(id, resolution);
                }
            }
            Input::Registry(answer) => self.on_registry(answer),
            Input::Ask {
                ticket,
                request,
                deadline,
            } => self.on_request(ticket, Ask::Request(request), deadline),
            Input::HookDone { id, result } => {
                let (view, output) = (&self.view, &mut self.output);
                match self.preparations.on_hook_done(view, output, id, &result) {
                    Some(cause) => self.bundles.touch(&cause),
                    None => self.bundles.on_hook_done(view, output, id, &result),
                }
            }
            Input::Load(load) => self.destinations.observe(&load),
            Input::Constrain(constraints) => self.destinations.constrain(*constraints),
            Input::Close { deadline } => self.on_close(deadline),
            Input::Wake => {}
        }
    }

    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Register => self.membership().register_if_due(),
            Timer::Renew => self.membership().renew_if_due(),
            Timer::Members => self.membership().list_members_if_due(),
            Timer::CleanUp => self.clean_up(),
            Timer::Deadline(ticket) => self.requests().time_out(ticket),
            Timer::Hook(id) => self.bundles.check_hook(&self.view, &mut self.output, id),
            Timer::GiveUp(session) if self.view.session.token() == Some(session) => {
                self.end_session()
            }
            Timer::GiveUp(_) => {}
            Timer::Confirm(id) => {
                self.bundles.touch_running(id);
                self.bundles.check_hook(&self.view, &mut self.output, id);
            }
            Timer::Resend(id) => self.appends.resend(id, &mut self.output),
            Timer::Reconcile(bundle) => self.bundles.touch(&bundle),
            Timer::CloseHurry => {
                self.view.leaving.hurry();
                self.touch_own();
            }
            Timer::CloseReserve => self.close(),
        }
    }

    fn on_request(&mut self, ticket: Ticket, request: Ask, deadline: Option<Tick>) {
        if self.view.leaving.is_closed() {
            self.requests().refuse(ticket, &request, Answer::Closed);
        } else if self.requests().begin(ticket, request, deadline) {
            self.membership().list_members_at_once();
        }
    }

    /// Plans a clean-up round, if this broker leads.
    fn plan_clean_up(&mut self, wait: Duration) {
        if self.leadership.is_some() {
            self.output.set(self.view.now.after(wait), Timer::CleanUp);
        }
    }

    fn clean_up(&mut self) {
        if let Some(leadership) = &mut self.leadership {
            let mut clean_up = CleanUp {
                view: &self.view,
                leadership,
                destinations: &mut self.destinations,
                appends: &mut self.appends,
                output: &mut self.output,
            };
            clean_up.run();
        }
    }

    fn membership(&mut self) -> Membership<'_> {
        Membership {
            reads: self.view.reads(),
            read_to: self.view.table.next(),
            me: &self.view.me,
            config: &self.view.config,
            now: self.view.now,
            session: &mut self.view.session,
            members: &mut self.view.members,
            output: &mut self.output,
        }
    }

    const fn election(&mut self) -> Election<'_> {
        Election {
            view: &self.view,
            leadership: &mut self.leadership,
            appends: &mut self.appends,
            output: &mut self.output,
        }
    }

    fn ownership(&mut self) -> Ownership<'_> {
        Ownership {
            view: &self.view,
            bundles: &mut self.bundles,
            preparations: &mut self.preparations,
            destinations: &mut self.destinations,
            appends: &mut self.appends,
            holdings: &self.holdings,
            output: &mut self.output,
        }
    }

    fn look_ups(&mut self) -> LookUps<'_> {
        self.requests().look_ups
    }

    fn requests(&mut self) -> Requests<'_> {
        Requests {
            look_ups: LookUps {
                waiting: &mut self.look_ups,
                holdings: &self.holdings,
                commands: Commands {
                    view: &self.view,
                    operations: &mut self.operations,
                    destinations: &mut self.destinations,
                    appends: &mut self.appends,
                    output: &mut self.output,
                },
            },
            awaiting_members: &mut self.awaiting_members,
            wanted: &mut self.wanted,
        }
    }
}
