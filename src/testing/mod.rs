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
//! The embedder keeps topics open while it owns their bundle. After its process has died and
//! another broker has taken over, exactly one process has them open.
//!
//! ```
//! use deedbook::channel::{Completion, OwnershipHandler};
//! use deedbook::ids::{BrokerId, BundleId, Fence, KeyRange};
//! use deedbook::protocol::{Action, Request};
//! use deedbook::testing::SimulatedCluster;
//! use std::sync::Arc;
//! use std::sync::atomic::{AtomicUsize, Ordering};
//! use std::time::Duration;
//!
//! /// Counts what is open in this process.
//! struct Topics(Arc<AtomicUsize>);
//!
//! impl OwnershipHandler for Topics {
//!     fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
//!         self.0.fetch_add(1, Ordering::Relaxed);
//!         done.done();
//!     }
//!     fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
//!         self.0.fetch_sub(1, Ordering::Relaxed);
//!         done.done();
//!     }
//! }
//!
//! let (a, b): (BrokerId, BrokerId) = ("a:1".parse()?, "b:1".parse()?);
//! let open = Arc::new(AtomicUsize::new(0));
//! let opened_by_b = Arc::clone(&open);
//! let mut cluster = SimulatedCluster::builder(1)
//!     .handled_by(a.clone(), || Topics(Arc::default()))
//!     .handled_by(b.clone(), move || Topics(Arc::clone(&opened_by_b)))
//!     .build()?;
//! assert!(cluster.advance_until_ready(Duration::from_secs(10))?);
//!
//! let namespace: deedbook::ids::Namespace = "acme/orders".parse()?;
//! let bundle = BundleId::new(namespace.clone(), KeyRange::FULL);
//! cluster.command(&a, Request::CreateNamespace { namespace, cuts: None, expected: None })??;
//! let action = Action::Assign { destination: Some(a.clone()) };
//! cluster.command(&a, Request::Bundle { bundle: bundle.clone(), expected: None, action })??;
//! assert_eq!(cluster.owner(&bundle), Some(&a));
//!
//! cluster.crash(&a);
//! let served = |cluster: &SimulatedCluster| cluster.is_mine(&b, &bundle).is_some();
//! assert!(cluster.advance_until(Duration::from_secs(120), served)?);
//! assert_eq!(open.load(Ordering::Relaxed), 1);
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
