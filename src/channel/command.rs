//! Commands, and those about one bundle: assign, transfer, unload, split, merge.

use super::core::Core;
use super::handle::Channel;
use super::replies::ReplyTo;
use super::results::CommandResult;
use crate::balance::find_cuts;
use crate::ids::{BrokerId, BundleId, Cuts, Position};
use crate::pending::{self, Pending};
use crate::planner::split::{SplitStrategy, TopicLoad};
use crate::protocol::{Action, Ask, Merge, Request};
use std::time::Duration;

/// A command about one subject, with the version that it expects and its time limit.
#[derive(Debug)]
#[must_use = "nothing is asked before one of the commands is called"]
pub struct Command<'a, Subject, Seen> {
    core: &'a Core,
    subject: Subject,
    expected: Option<Seen>,
    within: Option<Duration>,
}

impl<'a, Subject, Seen> Command<'a, Subject, Seen> {
    pub(super) const fn new(core: &'a Core, subject: Subject) -> Self {
        Self {
            core,
            subject,
            expected: None,
            within: None,
        }
    }

    /// Has the command refused unless its subject is as the caller saw it. `seen` is the version of
    /// a bundle, that is the position of its last change; the [version](Channel::version_of) of a
    /// namespace, [`Position::ZERO`] for one that is absent; or the session of a broker. Default:
    /// any.
    pub fn expecting(mut self, seen: Seen) -> Self {
        self.expected = Some(seen);
        self
    }

    /// How long to wait for completion. Default:
    /// [`Config::command_limit`](crate::protocol::Config::command_limit).
    pub fn within(mut self, limit: Duration) -> Self {
        self.within = Some(limit);
        self
    }

    /// Asks the protocol for what `request` makes of the subject and the expected version.
    pub(super) fn submit(
        self,
        request: impl FnOnce(Subject, Option<Seen>) -> Request,
    ) -> Pending<CommandResult> {
        let (completer, pending) = pending::channel();
        let request = request(self.subject, self.expected);
        self.core
            .submit(request, self.within, ReplyTo::Command(completer));
        pending
    }
}

/// A command about one bundle.
///
/// # Examples
///
/// ```no_run
/// # fn f(channel: deedbook::channel::Channel, bundle: deedbook::ids::BundleId) {
/// use std::time::Duration;
///
/// let version = channel.row(&bundle).map(|row| row.version).unwrap_or_default();
/// let unloaded = channel.on(&bundle).expecting(version).within(Duration::from_secs(5)).unload();
/// # let _ = unloaded.wait();
/// # }
/// ```
pub type BundleCommand<'a> = Command<'a, BundleId, Position>;

impl BundleCommand<'_> {
    /// Gives a free bundle to the broker that you name; [`place`](Self::place) leaves the choice to
    /// placement. Completes when that broker owns it, as with [`transfer`](Self::transfer).
    pub fn assign(self, destination: BrokerId) -> Pending<CommandResult> {
        self.change(Action::Assign {
            destination: Some(destination),
        })
    }

    /// Gives a free bundle to the broker that placement chooses; [`assign`](Self::assign) names the
    /// broker. Completes when that broker owns it.
    pub fn place(self) -> Pending<CommandResult> {
        self.change(Action::Assign { destination: None })
    }

    /// Moves an owned bundle to another broker. Completes when the log says that this broker owns
    /// the bundle: its `acquire` hook is done then, unless that takes very long.
    ///
    /// The owner serves until the destination has [prepared](super::OwnershipHandler::prepare). If
    /// that fails, the command is [superseded](super::CommandError::Superseded) and the bundle
    /// stays. A transfer to the owner itself cancels a transfer, split or merge that has not
    /// completed.
    pub fn transfer(self, destination: BrokerId) -> Pending<CommandResult> {
        self.change(Action::Transfer { destination })
    }

    /// Moves an owned bundle anywhere else: placement chooses the broker. Completes as
    /// [`transfer`](Self::transfer) does.
    pub fn move_away(self) -> Pending<CommandResult> {
        let (completer, pending) = pending::channel();
        let (bundle, expected) = (self.subject, self.expected);
        self.core.submit(
            Ask::MoveAway { bundle, expected },
            self.within,
            ReplyTo::Command(completer),
        );
        pending
    }

    /// Takes a bundle from its owner. Completes when the bundle is free.
    pub fn unload(self) -> Pending<CommandResult> {
        self.change(Action::Unload)
    }

    /// Divides an owned bundle at `cuts`. Completes when the children are served.
    pub fn split(self, cuts: Cuts) -> Pending<CommandResult> {
        self.change(Action::Split { cuts })
    }

    /// Divides an owned bundle where the strategy cuts it, whether or not it is too big. `topics`
    /// is the load of its topics, which its owner knows best; a strategy that [cuts in the
    /// middle](crate::planner::split::cut_in_the_middle) needs none. Completes when the bundle's
    /// owner owns the children. A bundle that changes meanwhile is left alone.
    ///
    /// # Examples
    ///
    /// A bundle with three topics, so that two and one can be parted.
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::ids::{BundleId, KeyRange};
    /// use deedbook::planner::split::{Config, SplitAlgorithm, SplitStrategy, TopicLoad};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("broker-1:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let namespace: deedbook::ids::Namespace = "acme/orders".parse()?;
    /// broker.create_namespace(&namespace, None).wait_result()?;
    /// let bundle = BundleId::new(namespace.clone(), KeyRange::FULL);
    /// broker.place(&bundle).wait_result()?;
    ///
    /// let strategy = SplitStrategy::new(Config {
    ///     algorithm: SplitAlgorithm::TopicCountEquallyDivide,
    ///     ..Config::default()
    /// })?;
    /// let topics = [10, 20, 4_000].map(|key| TopicLoad { key, ..TopicLoad::default() });
    /// broker.on(&bundle).split_by(&strategy, &topics).wait_result()?;
    /// let children = broker.owned();
    /// assert_eq!(children[0].range(), KeyRange::new(0, 15)?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn split_by(
        self,
        strategy: &SplitStrategy,
        topics: &[TopicLoad],
    ) -> Pending<CommandResult> {
        let protocol = self.core.protocol.read();
        let cuts = find_cuts(strategy, &self.subject, topics, protocol.table());
        drop(protocol);
        match cuts {
            Ok((version, cuts)) => {
                let expected = self.expected.unwrap_or(version);
                self.expecting(expected).split(cuts)
            }
            Err(refused) => pending::ready(Err(refused.into())),
        }
    }

    /// Makes one bundle of this one and a neighbour that the same broker owns. Completes when that
    /// broker owns the merged bundle.
    pub fn merge(self, neighbour: BundleId) -> Pending<CommandResult> {
        let (completer, pending) = pending::channel();
        let merge = Merge {
            bundle: self.subject,
            expected: self.expected,
            neighbour,
        };
        self.core
            .submit(Ask::Merge(merge), self.within, ReplyTo::Command(completer));
        pending
    }

    fn change(self, action: Action) -> Pending<CommandResult> {
        self.submit(|bundle, expected| Request::Bundle {
            bundle,
            expected,
            action,
        })
    }
}

/// The commands about one bundle, in their short forms.
impl<T> Channel<T> {
    /// A command about one bundle: assign, transfer, unload, split.
    pub fn on(&self, bundle: &BundleId) -> BundleCommand<'_> {
        BundleCommand::new(self.core(), bundle.clone())
    }

    /// Gives a free bundle to the broker that placement chooses. Completes when that broker owns
    /// it. To name the broker yourself, call [`on(bundle).assign(broker)`](Command::assign).
    ///
    /// # Examples
    ///
    /// The result has the fence, by which storage tells owners apart.
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::ids::{BundleId, KeyRange};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// broker.create_namespace(bundle.namespace(), None).wait_result()?;
    ///
    /// let placed = broker.place(&bundle).wait_result()?;
    /// assert_eq!(placed.fence, broker.row(&bundle).map(|row| row.fence));
    /// assert_eq!(broker.owned(), [bundle]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn place(&self, bundle: &BundleId) -> Pending<CommandResult> {
        self.on(bundle).place()
    }

    #[deprecated(note = "renamed to `place`; `on(bundle).assign(broker)` names the broker")]
    #[doc(hidden)]
    pub fn assign(&self, bundle: &BundleId) -> Pending<CommandResult> {
        self.place(bundle)
    }

    /// Moves an owned bundle to another broker. Completes when the log says that this broker owns
    /// the bundle: its `acquire` hook is done then, unless that takes very long.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::{Channel, Cluster};
    /// use deedbook::ids::{BundleId, KeyRange};
    /// use std::time::Duration;
    ///
    /// let cluster = Cluster::memory();
    /// let a = Channel::builder("a:8080".parse()?).cluster(cluster.clone()).start()?;
    /// let b = Channel::builder("b:8080".parse()?).cluster(cluster).start()?;
    /// let limit = Duration::from_secs(10);
    /// assert!(a.wait_ready(limit) && b.wait_ready(limit));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// a.create_namespace(bundle.namespace(), None).wait_result()?;
    /// a.on(&bundle).assign("a:8080".parse()?).wait_result()?;
    ///
    /// let moved = a.transfer(&bundle, &"b:8080".parse()?).wait_result()?;
    /// b.refresh(moved.position).wait()?; // until it has read as far
    /// assert_eq!(b.owned(), [bundle]);
    /// assert!(a.owned().is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn transfer(&self, bundle: &BundleId, destination: &BrokerId) -> Pending<CommandResult> {
        self.on(bundle).transfer(destination.clone())
    }

    /// Moves an owned bundle anywhere else: placement chooses the broker.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{BundleId, Channel, Cluster, KeyRange};
    /// use std::time::Duration;
    ///
    /// let cluster = Cluster::memory();
    /// let a = Channel::join(cluster.clone(), "a:8080".parse()?).start()?;
    /// let b = Channel::join(cluster, "b:8080".parse()?).start()?;
    /// let limit = Duration::from_secs(10);
    /// assert!(a.wait_ready(limit) && b.wait_ready(limit));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// a.create_namespace(bundle.namespace(), None).wait_result()?;
    /// let assigned = a.on(&bundle).assign("b:8080".parse()?).wait_result()?;
    /// b.refresh(assigned.position).wait()?; // until it has read as far
    ///
    /// let moved = b.move_away(&bundle).wait_result()?;
    /// a.refresh(moved.position).wait()?;
    /// assert_eq!(a.owned(), [bundle]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn move_away(&self, bundle: &BundleId) -> Pending<CommandResult> {
        self.on(bundle).move_away()
    }

    /// Takes a bundle from its owner. Completes when the bundle is free.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::ids::{BundleId, KeyRange};
    /// use deedbook::state::Record;
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// broker.create_namespace(bundle.namespace(), None).wait_result()?;
    /// broker.place(&bundle).wait_result()?;
    ///
    /// broker.unload(&bundle).wait_result()?;
    /// assert_eq!(broker.row(&bundle).map(|row| row.record), Some(Record::Free));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn unload(&self, bundle: &BundleId) -> Pending<CommandResult> {
        self.on(bundle).unload()
    }

    /// Divides an owned bundle at `cuts`. Completes when its owner owns the children.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::ids::{BundleId, Cuts, KeyRange};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// broker.create_namespace(bundle.namespace(), None).wait_result()?;
    /// broker.place(&bundle).wait_result()?;
    ///
    /// let halves = Cuts::even(bundle.range(), 2).unwrap();
    /// broker.split(&bundle, halves.clone()).wait_result()?;
    /// assert!(broker.owned().into_iter().eq(bundle.children(&halves)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn split(&self, bundle: &BundleId, cuts: Cuts) -> Pending<CommandResult> {
        self.on(bundle).split(cuts)
    }

    /// Makes one bundle of two neighbours that one broker owns. Completes when that broker owns the
    /// merged bundle.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{BundleId, Channel, Cluster, Cuts, KeyRange};
    /// # use std::time::Duration;
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?).start()?;
    /// # assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let whole = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
    /// let halves: Vec<_> = whole.children(&cuts).collect();
    /// broker.create_namespace(whole.namespace(), Some(cuts)).wait_result()?;
    /// for half in &halves {
    ///     broker.place(half).wait_result()?;
    /// }
    /// broker.merge(&halves[0], &halves[1]).wait_result()?;
    /// assert_eq!(broker.owned(), [whole]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn merge(&self, bundle: &BundleId, neighbour: &BundleId) -> Pending<CommandResult> {
        self.on(bundle).merge(neighbour.clone())
    }
}
