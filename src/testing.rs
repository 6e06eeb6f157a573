//! For the tests of embedders: a whole cluster with their hooks, in virtual time and on one thread.
//!
//! deedbook itself is tested with this cluster. It has the same protocol, registry, log and table
//! as in production. Time passes only when the test says so, and all chance is drawn from one seed.
//! A test adds brokers with its own [`OwnershipHandler`](crate::channel::OwnershipHandler), gives
//! commands, and causes the faults that production will meet:
//!
//! | what | how |
//! | --- | --- |
//! | a process dies, or starts again | [`crash`](SimulatedCluster::crash), [`restart`](SimulatedCluster::restart) |
//! | it leaves in order | [`close`](SimulatedCluster::close), [`close_report`](SimulatedCluster::close_report) |
//! | it stands still, and goes on as a zombie | [`pause`](SimulatedCluster::pause) |
//! | another process takes its name | [`replace`](SimulatedCluster::replace) |
//! | it cannot reach the log | [`cut_log`](SimulatedCluster::cut_log) |
//! | it cannot reach the registry | [`cut_registry`](SimulatedCluster::cut_registry) |
//! | its appends get lost | [`lose_appends`](SimulatedCluster::lose_appends) |
//! | its tail is late | [`slow_tail`](SimulatedCluster::slow_tail) |
//! | its machine sleeps | [`jump_clock`](SimulatedCluster::jump_clock) |
//! | its hooks are slow | [`set_hooks`](SimulatedCluster::set_hooks), or keep the completion |
//! | some of these by chance | [`Builder::faults`] |
//!
//! After each event the cluster checks what deedbook guarantees: two brokers never both say "mine",
//! fences grow, every request ends, and so on. Once a guarantee is broken, each `advance` fails
//! with the trace. [`quiesce`](SimulatedCluster::quiesce) ends all faults and checks that the
//! cluster heals.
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
