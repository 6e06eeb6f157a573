//! One broker's part in the ownership protocol: a state machine with a single
//! `step(now, event) -> commands`. [`Protocol`] reads its state, and adapts it for external
//! drivers.
//!
//! It has no I/O, clock, thread or randomness of its own: the channel drives it in real time, the
//! simulator in virtual time. Programs that embed a [`Channel`](crate::Channel) need only
//! [`Config`] and the result types.

// # Level-triggered
//
// What a broker does about a bundle follows from two things: the bundle's row, and how far the
// broker's own hooks are. It never follows from how the broker came to know the row, so reading
// the log late ends like reading it live (invariant I7). Each change only *touches* its bundle. At
// the end of the step `Machine::reconcile` compares what the rows want with what is done, and
// closes the gap: it runs hooks, appends the next entry, and answers the requests whose goal is
// reached. So no code says "now answer": the answer follows from the row.
//
// # A transfer, step by step
//
// A client asks broker A, the owner, to move a bundle to broker B. Each line names a broker, and
// the event of its step. `Ownership::reconcile` is in `ownership.rs`, and so on.
//
// 1. A, `Event::Ask`: `Requests::begin` → `Commands::begin` → `plan` checks the command against
//    the row. `Operations::add` notes the goal "owned by B", and `Appends::send` sends the first
//    entry, *Releasing to B*.
// 2. A, `Event::Tail`: `Machine::on_entry` applies the entry to the table and touches the
//    bundle; `Ownership::reconcile` runs `Hook::Release`.
// 3. A, `Event::HookDone`: `Bundles::on_hook_done` touches the bundle; `Ownership::reconcile`
//    appends the second entry, *Assigning to B*, whose position is B's fence.
// 4. B, `Event::Tail`: B reads that it is assigned the bundle; `Ownership::reconcile` runs
//    `Hook::Acquire`.
// 5. B, `Event::HookDone`: `Ownership::reconcile` appends the third entry, *Owned by B*.
// 6. A, `Event::Tail`: `Operations::check_bundle` finds the goal reached, and gives the
//    answer. B reads the same, and `Holdings::is_mine` says yes.
//
// Under protocol version 2 the first entry is an offer, and A continues
// serving. B reads it and prepares (`ownership/offers.rs`). When that is done, B
// appends *Releasing to B*, and the transfer continues with step 2.
//
// # Parts
//
// `Machine` (`machine.rs`) takes each event to its part, and alone reaches all of them. A part
// is a struct of borrows: `&mut` for what it changes, and `&BrokerView` for what all parts read.
//
// | part | its job | changes, beside the output |
// | --- | --- | --- |
// | `Membership` | session and member list | `Session`, `MemberList` |
// | `Ownership` | hooks, and this broker's next step with a bundle | `Bundles`, `Preparations`, `Appends`, `Publisher` |
// | `Requests` over `LookUps` over `Commands` | what is asked, until it is answered | `Operations`, `WaitingLookUps`, `AwaitingMembers`, `Appends` |
// | `Election`, `CleanUp` | leading: orphans, old parents of splits, deleted namespaces | `Leadership`, `Appends` |
//
// `Output` collects commands, timers and counters.

mod answer;
mod appends;
mod arrivals;
mod ask;
mod awaiting_members;
mod bundles;
mod clean_up;
mod commands;
mod config;
mod counters;
mod destinations;
mod drain;
mod election;
mod event;
mod failures;
mod given_away;
mod goal;
mod handovers;
mod holdings;
mod hook;
mod hook_runs;
mod io;
mod lane;
mod leadership;
mod leaving;
mod look_ups;
mod machine;
mod members;
mod membership;
mod operations;
mod output;
mod ownership;
mod preparations;
mod requests;
mod session;
pub mod signals;
mod startup;
mod timers;
mod touched;
mod unserved;
mod view;
mod wanted;

pub use crate::planner::{AtRandom, Placement};
pub use answer::{Answer, Refused};
pub use appends::ENTRIES_UNDER_WAY_MAX;
pub use config::Config;
pub use counters::{Counters, HookTimes};
#[doc(hidden)]
pub use handovers::Handovers;
pub use holdings::Holdings;
pub(crate) use holdings::Server;
pub use hook::{Hook, HookId, HookResult, Origin, OverdueHook, Preparation};
pub use io::{Action, CloseReport, Merge, Mine, NotMine, RegistryAnswer, Request, Ticket, Wait};
pub use machine::Protocol;
pub use unserved::UnservedBundle;

pub use crate::compat::protocol::{Effect, Input};

pub(crate) use ask::Ask;
pub(crate) use event::{Command, Event, RegistryCall};
pub(crate) use hook::HookEnd;
pub(crate) use startup::Startup;
