//! The embedder's handle of a broker, and the threads that run it.
//!
//! All decisions are made below, in [`protocol`](crate::protocol). This module gives it events, and
//! carries out the effects that it returns. One thread at a time does that, the one that *drives*:
//!
//! ```text
//!  embedder's threads          the log                 registry thread     standby thread
//!  commands, look-ups,     entries, and answers        sessions, members   due timers
//!  ends of hooks           to appends                        |                  |
//!         +----------------------+-------------+-------------+------------------+
//!                                              v
//!                                         event queue
//!                                              |
//!      driver thread:    a batch of events, a step of the protocol each  <-->  a round of hooks
//!                                              |
//!         +---------------+--------------------+------------------+
//!         v               v                    v                  v
//!      replies        listeners          appends, calls      balancer thread,
//!     to callers     of the table        of the registry     compactor thread
//! ```
//!
//! [`is_mine`](Channel::is_mine), [`route`](Channel::route), reads of the table, and look-ups whose
//! answer is known do not pass through the queue. `is_mine` takes no lock, nor does `route` for
//! what this broker serves: `Layouts` lead from a key to its bundle, `OpenBundles` from there to
//! what the embedder opened, and `Holdings` say whether it counts.
//!
//! # The way of a command
//!
//! 1. `command.rs`: [`Channel::transfer`] makes a request of its arguments.
//! 2. `core.rs`: `Core::submit` keeps the caller in `Replies`, and adds the request to the `Queue`.
//! 3. `driver.rs`: the thread that drives steps the protocol, which appends entries and runs hooks
//!    ([its part of the way](crate::protocol)).
//! 4. `replies.rs`: once the table shows the goal, the protocol answers, and the caller gets the
//!    result.
//!
//! # Threads
//!
//! `threads.rs` starts and ends them.
//!
//! | thread | does | waits for |
//! | --- | --- | --- |
//! | `deedbook-driver` | drives, and calls the embedder's hooks, in turn | an event; the return of a hook |
//! | `deedbook-standby` | keeps the timers; drives while hooks hold the driver thread up; ends the broker | the next timer; a slow hook |
//! | `deedbook-tail` | reads the log; sleeps while a log of this process passes its entries on by itself | the log; room in the event queue |
//! | `deedbook-registry` | calls the registry: sessions, members, leadership | the next call, and the registry |
//! | `deedbook-balance` | plans rounds while this broker leads | a message; the next round |
//! | `deedbook-loads` | reads all load reports, if placement needs them and the store may wait | the next own report; the store |
//!
//! Besides these run the threads of the log, and that of the compactor once this broker has led.
//! Threads of the embedder never drive, since they may hold locks that a listener wants.
//!
//! # Queues
//!
//! | queue | from | to | bound |
//! | --- | --- | --- | --- |
//! | events of the `Queue` | all threads | the one that drives | 1024 events of the log, then its reader waits; the protocol refuses requests beyond [`waiting_max`](crate::protocol::Config::waiting_max) |
//! | hooks of the `Queue` | the one that drives | `deedbook-driver` | one hook for each bundle |
//! | registry calls | the one that drives | `deedbook-registry` | none: timers space them out |
//! | balancer's messages | the one that drives; handles | `deedbook-balance` | none: one for each move that ends |
//! | [`Subscription`] | the one that drives | the subscriber | [`size_max`](SubscriptionConfig::size_max), then one net change for each bundle |
//!
//! # Locks
//!
//! A lock that the last column does not name is never taken inside. Listeners, hooks and answers
//! run outside all locks but `stepper`, for which only the end of the broker waits. Two calls of
//! the embedder's code run while `protocol` is held to read: that of [`Channel::read`] and the
//! first one of [`Channel::wait_until`].
//!
//! | lock | guards | held | may be locked inside |
//! | --- | --- | --- | --- |
//! | `Driver::stepper` | what only the driving thread uses | while a thread drives | all but `balancer` and `splitter` |
//! | `Core::protocol` | the protocol and its table | to write: one step, or a change by a handle; to read: a look | to read: `Replies`, `Listeners`, `Outages`, `recent` |
//! | `Queue::state` | the events, the hooks, and who drives | to add or take some | |
//! | `SharedReader::reader` | the place in the log | while entries are read; only the tail thread waits for it | the log's locks, `Queue::state` |
//! | `Replies::waiting` | callers that wait | to add or take one | |
//! | `Listeners::list` | the listeners | to add one, or to take all out before they are called | |
//! | `Progress::error` | why the log can't be read | to copy it | |
//! | `Outages::dead` | since when owners are dead | to read or replace it | |
//! | `FailedHooks::last` | the hooks that failed last | to add or copy some | |
//! | `OpenBundle::kept` | what keeps a value of the embedder alive | to take it out | |
//! | `Completion`'s state | whether a hook has ended | to note that | |
//! | `LoadReports::reader` | the way to the thread that reads load reports | to ask or start it | |
//! | `BalancerHandle::balancer` | the balancer | for a whole round | `recent`, `shown`, `protocol` to read |
//! | `BalancerHandle::recent` | bundles that moved lately | to note or to copy them | |
//! | `BalancerHandle::shown` | the state that handles see | to copy a pointer | |
//! | `OwnSplits::splitter` | the splitter | while a round is planned | `progress`, `protocol` to read |
//! | `OwnSplits::progress` | how splits ended | to note or to copy it | |
//! | `Inner::thread` | the standby thread | to take it out, before it is joined | |

mod admin;
mod async_handler;
mod balancing;
mod builder;
mod bulk;
mod cluster;
mod command;
mod compaction;
mod core;
mod driver;
mod effects;
mod failed_hooks;
mod follower;
mod guarded_placement;
mod handle;
mod handler;
mod health;
mod hook_run;
mod layouts;
mod listeners;
mod load_reports;
mod loads;
mod metrics;
mod open_bundles;
mod outages;
mod partitions;
mod progress;
mod queue;
mod registry_calls;
mod releases;
mod replies;
mod results;
mod route;
mod router;
mod served;
mod splitting;
mod status;
mod subscription;
mod tail;
mod tasks;
mod threads;
mod trace;

pub use admin::{BrokerCommand, NamespaceCommand};
pub use async_handler::{AsyncHandler, HookError, HookTask, Spawn};
pub use balancing::Balancing;
pub use builder::{Builder, StartError};
pub use bulk::{BulkCommand, BulkResult};
pub use cluster::Cluster;
pub use command::{BundleCommand, Command};
pub use failed_hooks::FailedHook;
pub use follower::Follower;
pub use handle::Channel;
pub use handler::{Completion, Ignore, OwnershipHandler};
#[cfg(feature = "sim")]
pub(crate) use handler::{HookCall, HookReport};
pub use health::Health;
pub use metrics::{METRICS, Metric, MetricKind, Sample};
pub use outages::NotServed;
pub use results::{CommandError, CommandResult, Completed, LookUpError, LookUpResult, Owner};
#[cfg(feature = "sim")]
pub(crate) use results::{command_result, look_up_result};
pub use route::Routing;
pub use router::Route;
pub use served::{Loss, Served};
pub use splitting::Splitting;
pub use status::Status;
pub use subscription::{NextUpdate, Subscription, SubscriptionConfig, Update};
#[cfg(feature = "sim")]
pub(crate) use tasks::polled_once;
