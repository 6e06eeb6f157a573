//! Commands about namespaces and brokers.

use super::command::Command;
use super::core::Core;
use super::handle::Channel;
use super::queue::Message;
use super::replies::ReplyTo;
use super::results::{CommandError, CommandResult, Completed, command_result};
use crate::ids::{BrokerId, Cuts, Namespace, Position, SessionToken};
use crate::pending::{self, Pending};
use crate::protocol::Request;
use crate::state::{Phase, Rejection, View};
use std::sync::Arc;

/// A command about one namespace.
///
/// # Examples
///
/// ```
/// use deedbook::channel::{Channel, CommandError};
/// use deedbook::ids::Position;
/// use deedbook::protocol::Refused;
/// use std::time::Duration;
///
/// let broker = Channel::builder("broker-1:8080".parse()?).start()?;
/// assert!(broker.wait_ready(Duration::from_secs(10)));
/// let namespace = "acme/orders".parse()?;
/// broker.on_namespace(&namespace).expecting(Position::ZERO).create(None).wait_result()?;
///
/// // It exists already.
/// let again = broker.on_namespace(&namespace).expecting(Position::ZERO).create(None).wait()?;
/// assert!(matches!(again, Err(CommandError::Refused(Refused::StaleNamespace { .. }))));
///
/// let seen = broker.version_of(&namespace);
/// let limit = Duration::from_secs(5);
/// broker.on_namespace(&namespace).expecting(seen).within(limit).delete().wait_result()?;
/// assert_eq!(broker.version_of(&namespace), Position::ZERO);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub type NamespaceCommand<'a> = Command<'a, Namespace, Position>;

impl NamespaceCommand<'_> {
    /// Creates the namespace, divided at `cuts`; all its bundles are free. Completes when it
    /// exists.
    pub fn create(self, cuts: Option<Cuts>) -> Pending<CommandResult> {
        self.submit(|namespace, expected| Request::CreateNamespace {
            namespace,
            cuts,
            expected,
        })
    }

    /// Deletes the namespace and all its bundles. Completes when it is gone.
    pub fn delete(self) -> Pending<CommandResult> {
        self.submit(|namespace, expected| Request::DeleteNamespace {
            namespace,
            expected,
        })
    }
}

/// A command about one broker.
///
/// # Examples
///
/// A drained broker gives away its bundles; the others take them.
///
/// ```
/// use deedbook::channel::{Channel, Cluster};
/// use deedbook::ids::{BundleId, KeyRange};
/// use std::time::Duration;
///
/// let cluster = Cluster::memory();
/// let start = |name: &str| {
///     Channel::builder(name.parse().unwrap()).cluster(cluster.clone()).start()
/// };
/// let (a, b) = (start("a:8080")?, start("b:8080")?);
/// let limit = Duration::from_secs(10);
/// assert!(a.wait_ready(limit) && b.wait_ready(limit));
/// let namespace: deedbook::ids::Namespace = "acme/orders".parse()?;
/// a.create_namespace(&namespace, None).wait_result()?;
/// let bundle = BundleId::new(namespace, KeyRange::FULL);
/// a.on(&bundle).assign("a:8080".parse()?).wait_result()?;
///
/// b.on_broker(&"a:8080".parse()?).within(limit).drain().wait_result()?;
/// assert!(b.row(&bundle).is_some_and(|row| row.record.holder().is_none_or(|of| {
///     of.broker.as_str() == "b:8080"
/// })));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub type BrokerCommand<'a> = Command<'a, BrokerId, SessionToken>;

impl BrokerCommand<'_> {
    /// Empties the broker: it gets no more bundles, and gives its own to the brokers that placement
    /// chooses; a bundle that no broker may take becomes free. Completes when the broker has none
    /// left; if the time is over before, [`NotEmpty`](super::CommandError::NotEmpty) lists the
    /// rest. The broker stays empty until its process ends or [ends the drain](Channel::end_drain):
    /// it answers look-ups and may lead, but owns nothing.
    pub fn drain(self) -> Pending<CommandResult> {
        self.submit(|broker, expected| Request::Drain { broker, expected })
    }
}

/// The commands about namespaces and brokers, in their short forms.
impl<T> Channel<T> {
    /// A command about one namespace: create, delete.
    pub fn on_namespace(&self, namespace: &Namespace) -> NamespaceCommand<'_> {
        NamespaceCommand::new(self.core(), namespace.clone())
    }

    /// Creates a namespace, divided at `cuts`; all its bundles are free. Completes when it exists.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::ids::{Cuts, KeyRange};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let namespace = "acme/orders".parse()?;
    /// broker.create_namespace(&namespace, Cuts::even(KeyRange::FULL, 4)).wait_result()?;
    /// assert_eq!(broker.read(|table| table.row_count()), 4);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn create_namespace(
        &self,
        namespace: &Namespace,
        cuts: Option<Cuts>,
    ) -> Pending<CommandResult> {
        self.on_namespace(namespace).create(cuts)
    }

    /// Creates a namespace, unless it exists already. That is a success too, so each broker may
    /// call this when it starts. An existing namespace keeps its bundles, whatever `cuts` says, and
    /// the result has the position of their last change. A namespace that is being deleted is a
    /// [conflict](CommandError::Conflict).
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::ids::{Cuts, KeyRange};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let namespace = "acme/orders".parse()?;
    /// broker.ensure_namespace(&namespace, Cuts::even(KeyRange::FULL, 4)).wait_result()?;
    /// broker.ensure_namespace(&namespace, None).wait_result()?;
    /// assert_eq!(broker.read(|table| table.row_count()), 4);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn ensure_namespace(
        &self,
        namespace: &Namespace,
        cuts: Option<Cuts>,
    ) -> Pending<CommandResult> {
        let core = Arc::clone(&self.parts().core);
        if core.is_ready()
            && let Some(found) = existing(&core, namespace)
        {
            return pending::ready(Ok(found));
        }
        let (completer, pending) = pending::channel();
        let request = Request::CreateNamespace {
            namespace: namespace.clone(),
            cuts,
            expected: None,
        };
        let asked = Arc::clone(&core);
        // Another broker may create the namespace at the same time.
        let reply = move |answer| {
            let result = command_result(answer).or_else(|error| match &error {
                CommandError::Conflict {
                    rejection: Rejection::NamespaceExists { namespace },
                    ..
                } => existing(&asked, namespace).ok_or(error),
                _ => Err(error),
            });
            completer.complete(result);
        };
        core.submit(request, None, ReplyTo::Internal(Box::new(reply)));
        pending
    }

    /// Deletes a namespace and all its bundles, which their owners release first. Completes when it
    /// is gone.
    ///
    /// # Examples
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
    /// broker.place(&bundle).wait_result()?;
    ///
    /// broker.delete_namespace(bundle.namespace()).wait_result()?;
    /// assert_eq!(broker.row(&bundle), None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn delete_namespace(&self, namespace: &Namespace) -> Pending<CommandResult> {
        self.on_namespace(namespace).delete()
    }

    /// A command about one broker: drain.
    pub fn on_broker(&self, broker: &BrokerId) -> BrokerCommand<'_> {
        BrokerCommand::new(self.core(), broker.clone())
    }

    /// Empties a broker: it gets no more bundles, and gives away its own. Completes when it has
    /// none left.
    ///
    /// # Examples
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
    /// broker.place(&bundle).wait_result()?;
    ///
    /// // No other broker can take the bundle, so it becomes free.
    /// broker.drain(&"a:8080".parse()?).wait_result()?;
    /// assert!(broker.owned().is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn drain(&self, broker: &BrokerId) -> Pending<CommandResult> {
        self.on_broker(broker).drain()
    }

    /// Undoes a drain of this broker. Completes once it may get bundles again, at once if it is not
    /// drained; [abandoned](crate::pending::Abandoned) if it closes. It begins a new session for
    /// that, so it closes the bundles that it still has, and opens them again.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{BundleId, Channel, Cluster, KeyRange};
    /// use std::time::Duration;
    ///
    /// let broker = Channel::join(Cluster::memory(), "a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// broker.create_namespace(bundle.namespace(), None).wait_result()?;
    /// broker.drain(&"a:8080".parse()?).wait_result()?;
    /// assert!(broker.place(&bundle).wait_result().is_err());
    ///
    /// broker.end_drain().wait()?;
    /// broker.place(&bundle).wait_result()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn end_drain(&self) -> Pending<()> {
        let (completer, pending) = pending::channel();
        self.core().queue.push(Message::EndDrain(completer));
        pending
    }
}

/// The result of a creation whose namespace exists already; none if it is absent or being deleted.
fn existing(core: &Core, namespace: &Namespace) -> Option<Completed> {
    let protocol = core.protocol.read();
    let phase = protocol.table().namespace(namespace);
    (phase == Some(Phase::Live)).then(|| Completed {
        position: protocol.version_of(namespace),
        fence: None,
    })
}
