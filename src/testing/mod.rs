//! Test your hooks in a simulated cluster, in virtual time and on one thread.
//!
//! deedbook itself is tested with this cluster, which runs the production protocol, registry, log
//! and table. Time passes only when the test advances it, and all randomness comes from one seed.
//! A test adds brokers with its own [`OwnershipHandler`](crate::channel::OwnershipHandler) or
//! [jobs](Builder::configured_by), sends commands, and injects faults:
//!
//! | fault | method |
//! | --- | --- |
//! | a process crashes or restarts | [`crash`](SimulatedCluster::crash), [`restart`](SimulatedCluster::restart) |
//! | it shuts down gracefully | [`close`](SimulatedCluster::close), [`close_report`](SimulatedCluster::close_report) |
//! | it is paused, and resumes as a zombie | [`pause`](SimulatedCluster::pause) |
//! | another process takes its name | [`replace`](SimulatedCluster::replace) |
//! | it cannot reach the log | [`cut_log`](SimulatedCluster::cut_log) |
//! | it cannot reach the registry | [`cut_registry`](SimulatedCluster::cut_registry) |
//! | its appends are lost | [`lose_appends`](SimulatedCluster::lose_appends) |
//! | it lags behind the log | [`slow_tail`](SimulatedCluster::slow_tail) |
//! | its machine is suspended | [`jump_clock`](SimulatedCluster::jump_clock) |
//! | hooks fail, panic, hang, retry or take minutes | [`break_hooks`](SimulatedCluster::break_hooks) with a [`HookFault`] |
//! | the application's storage is down | [`cut_storage`](SimulatedCluster::cut_storage) |
//! | all of these at random | [`Builder::faults`] |
//!
//! After each event the cluster checks deedbook's guarantees: each key has at most one owner,
//! `release` ends before the next `acquire` begins, fencing tokens grow, and keys are served while
//! a healthy broker can serve them. After a violation, each `advance` fails with the trace.
//! [`quiesce`](SimulatedCluster::quiesce) ends all faults and checks that the cluster recovers.
//!
//! # Examples
//!
//! A bundle moves from `a` to `b`, and returns when `b` crashes. The handler records its calls.
//! [`Builder::rules`] selects the protocol of [`Channel::join`](crate::Channel::join). Without it,
//! brokers behave as in release 0.1.0, and never call `prepare`.
//!
//! ```
//! use deedbook::channel::{Completion, OwnershipHandler};
//! use deedbook::ids::{BrokerId, BundleId, Fence, KeyRange, Namespace};
//! use deedbook::protocol::{Action, Origin, Request};
//! use deedbook::state::RULES_VERSION;
//! use deedbook::testing::SimulatedCluster;
//! use std::sync::mpsc::{self, Sender};
//! use std::time::Duration;
//!
//! #[derive(Clone)]
//! struct Recorder(BrokerId, Sender<String>);
//!
//! impl Recorder {
//!     fn record(&self, hook: &str, done: Completion) {
//!         self.1.send(format!("{} {hook}", self.0)).unwrap();
//!         done.done();
//!     }
//! }
//!
//! impl OwnershipHandler for Recorder {
//!     fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
//!         self.record("prepare", done);
//!     }
//!     fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
//!         self.record("acquire", done);
//!     }
//!     fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
//!         self.record("release", done);
//!     }
//! }
//!
//! let (a, b): (BrokerId, BrokerId) = ("a".parse()?, "b".parse()?);
//! let (sender, calls) = mpsc::channel();
//! let mut builder = SimulatedCluster::builder(1).rules(RULES_VERSION);
//! for broker in [&a, &b] {
//!     let recorder = Recorder(broker.clone(), sender.clone());
//!     builder = builder.handled_by(broker.clone(), move || recorder.clone());
//! }
//! let mut cluster = builder.build()?;
//! assert!(cluster.advance_until_ready(Duration::from_secs(10))?);
//!
//! let namespace: Namespace = "acme/orders".parse()?;
//! let bundle = BundleId::new(namespace.clone(), KeyRange::FULL);
//! let request = |action| Request::Bundle { bundle: bundle.clone(), expected: None, action };
//! cluster.command(&a, Request::CreateNamespace { namespace, cuts: None, expected: None })??;
//! cluster.command(&a, request(Action::Assign { destination: Some(a.clone()) }))??;
//! assert_eq!(calls.try_iter().last().unwrap(), "a acquire");
//!
//! cluster.command(&a, request(Action::Transfer { destination: b.clone() }))??;
//! assert_eq!(Vec::from_iter(calls.try_iter()), ["b prepare", "a release", "b acquire"]);
//!
//! cluster.crash(&b);
//! let served = |cluster: &SimulatedCluster| cluster.is_mine(&a, &bundle).is_some();
//! assert!(cluster.advance_until(Duration::from_secs(120), served)?);
//! assert_eq!(calls.try_iter().last().unwrap(), "a acquire");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod conformance;

pub use crate::sim::{
    Builder, Delays, Failure, FaultKind, Faults, HookFault, HookKind, HookPlan, Outcome,
    SimulatedCluster, Span, Violation,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `SimulatedCluster`")]
pub use SimulatedCluster as Cluster;
