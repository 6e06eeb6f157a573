//! The handle of a broker: look-ups, reads, subscriptions and closing.

use super::balancing::BalancerHandle;
use super::cluster::LogUse;
use super::core::Core;
use super::listeners::Interest;
use super::load_reports::LoadReports;
use super::queue::Message;
use super::replies::ReplyTo;
use super::results::{LookUpError, LookUpResult};
use super::router::Router;
use super::splitting::OwnSplits;
use super::subscription::{Subscription, SubscriptionConfig};
use crate::ids::{BundleId, Namespace, Position, Topic};
use crate::log::Members;
use crate::pending::{self, Completer, Pending};
use crate::protocol::{CloseReport, Event, Mine, Refused, Request};
use crate::state::Row;
use crate::sync::Mutex;
use crate::sync::thread::{self, JoinHandle};
use crate::table::Table;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The handle of a broker. Cheap to clone. [`close`](Channel::close) ends the broker in order; when
/// the last handle is dropped, the broker stops at once, as if its process had died.
///
/// After `close`, look-ups say where clients go, as far as the broker knew when it closed.
///
/// # Examples
///
/// ```
/// use deedbook::channel::{Channel, Cluster};
/// use deedbook::ids::{Cuts, KeyRange};
/// use std::time::Duration;
///
/// let broker = Channel::builder("broker-1:8080".parse()?).cluster(Cluster::memory()).start()?;
/// broker.wait_ready(Duration::from_secs(10));
///
/// let namespace = "acme/orders".parse()?;
/// broker.create_namespace(&namespace, Cuts::even(KeyRange::FULL, 4)).wait_result()?;
/// let topic = "persistent://acme/orders/eu".parse()?;
/// let owner = broker.locate(&topic, Duration::from_secs(5)).wait_result()?;
/// assert_eq!(owner.broker, Some("broker-1:8080".parse()?));
///
/// broker.close(Duration::from_secs(5)).wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// `T` is what an [`AsyncHandler`](super::AsyncHandler) opens for each bundle.
pub struct Channel<T = ()> {
    inner: Arc<Inner<T>>,
}

struct Inner<T> {
    parts: Parts,
    router: Router<T>,
    /// Guards the standby thread until it is joined.
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl<T> Clone for Channel<T> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
        }
    }
}

impl<T> fmt::Debug for Channel<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Channel").field(self.parts()).finish()
    }
}

/// What a handle works with.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) core: Arc<Core>,
    pub(super) load_reports: LoadReports,
    /// The balancer, if this broker has one.
    pub(super) balancer: Option<Arc<BalancerHandle>>,
    /// The splitter of this broker's own bundles, if it has one.
    pub(super) own_splits: Option<OwnSplits>,
    pub(super) log_use: LogUse,
}

impl<T> Drop for Inner<T> {
    fn drop(&mut self) {
        let queue = &self.parts.core.queue;
        queue.push(Message::Stop);
        // Other logs may need the very thread that drops this, if it runs tasks.
        if self.parts.log_use == LogUse::Shared {
            return;
        }
        // A listener may drop the last handle. It runs on the thread that drives, which the
        // standby thread waits for, or is.
        if queue.is_driven_here() {
            return;
        }
        let thread = self.thread.lock().take();
        if let Some(thread) = thread.filter(|thread| thread.thread().id() != thread::current().id())
        {
            let _ = thread.join();
        }
    }
}

impl<T> Channel<T> {
    pub(super) fn new(parts: Parts, router: Router<T>, thread: JoinHandle<()>) -> Self {
        Self {
            inner: Arc::new(Inner {
                parts,
                router,
                thread: Mutex::new(Some(thread)),
            }),
        }
    }

    pub(super) fn parts(&self) -> &Parts {
        &self.inner.parts
    }

    pub(super) fn router(&self) -> &Router<T> {
        &self.inner.router
    }

    pub(super) fn core(&self) -> &Core {
        &self.inner.parts.core
    }

    /// The version of a namespace: that of its bundle that changed last; [`Position::ZERO`] if it
    /// is absent.
    #[must_use]
    pub fn version_of(&self, namespace: &Namespace) -> Position {
        self.core().protocol.read().version_of(namespace)
    }

    /// Who serves a bundle, now or as soon as that is known. If it is known now, the answer does
    /// not wait for the channel's threads.
    pub fn owner(&self, bundle: &BundleId) -> Pending<LookUpResult> {
        if let Some(answer) = self.core().owner_now(bundle) {
            return pending::ready(answer);
        }
        let bundle = bundle.clone();
        self.look_up(Request::Owner { bundle }, None)
    }

    /// Who serves a topic. Assigns nothing.
    pub fn owner_of(&self, topic: &Topic) -> Pending<LookUpResult> {
        let protocol = self.core().protocol.read();
        let found = protocol.table().at_key(topic.namespace(), topic.key());
        let (bundle, is_caught_up) = (
            found.map(|(bundle, _)| bundle.clone()),
            protocol.is_caught_up(),
        );
        drop(protocol);
        match bundle {
            Some(bundle) => self.owner(&bundle),
            None if !is_caught_up => pending::ready(Err(LookUpError::Refused(Refused::NotReady))),
            None => {
                let namespace = topic.namespace().clone();
                let refused = Refused::UnknownNamespace { namespace };
                pending::ready(Err(LookUpError::Refused(refused)))
            }
        }
    }

    /// Who serves a topic; assigns its bundle if that has no owner. A thousand callers together
    /// cost one entry in the log.
    pub fn locate(&self, topic: &Topic, within: Duration) -> Pending<LookUpResult> {
        self.locate_key(topic.namespace(), topic.key(), within)
    }

    /// As [`locate`](Channel::locate), by a key.
    pub fn locate_key(
        &self,
        namespace: &Namespace,
        key: u32,
        within: Duration,
    ) -> Pending<LookUpResult> {
        let core = self.core();
        if !core.is_running()
            && let Some(last_known) = core.owner_of_key(namespace, key)
        {
            return pending::ready(last_known);
        }
        let namespace = namespace.clone();
        self.look_up(Request::Locate { namespace, key }, Some(within))
    }

    /// Whether this broker owns the bundle now, with the fence for writes to storage; if not, why
    /// not. In doubt the answer is never "yes". It never waits: call it for each request that you
    /// serve.
    #[must_use]
    pub fn is_mine(&self, bundle: &BundleId) -> Mine {
        self.core().is_mine(bundle)
    }

    /// The bundles that this broker holds, in order.
    #[must_use]
    pub fn owned(&self) -> Vec<BundleId> {
        let protocol = self.core().protocol.read();
        protocol.held().map(|(bundle, _)| bundle.clone()).collect()
    }

    /// The members, as this broker last listed them: the living brokers, which of them leave or are
    /// drained, and the leader. Empty before the first list. A change takes a moment to show here.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let members = broker.members();
    /// for member in members.sessions().values() {
    ///     println!("{} {}", member.broker, if member.draining { "leaves" } else { "stays" });
    /// }
    /// if let Some((_, leader)) = members.leader_holder() {
    ///     println!("{} leads", leader.broker);
    /// }
    /// assert!(members.session_of(&"a:8080".parse()?).is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn members(&self) -> Members {
        let protocol = self.core().protocol.read();
        protocol.members().cloned().unwrap_or_default()
    }

    /// The row of a bundle, as far as the log has been read; none if there is no such bundle.
    #[must_use]
    pub fn row(&self, bundle: &BundleId) -> Option<Row> {
        self.read(|table| table.get(bundle).cloned())
    }

    /// Gives `read` the table. No entry is applied meanwhile, so all that it reads belongs
    /// together: be brief.
    ///
    /// `read` may call the channel. It must not wait for a command or lookup that it has started,
    /// which cannot complete before `read` returns: such a wait panics.
    pub fn read<R>(&self, read: impl FnOnce(&Table) -> R) -> R {
        read(self.core().protocol.read().table())
    }

    /// A copy of the whole table.
    #[must_use]
    pub fn snapshot(&self) -> Table {
        self.read(Clone::clone)
    }

    /// Calls `listener` with each change of any row, in log order, after the table has it. After a
    /// jump to a snapshot it gets the net change of each row once. It runs on threads of the
    /// channel, one at a time: be brief, and wait for nothing of this channel.
    pub fn listen(&self, mut listener: impl FnMut(&BundleId, Option<&Row>) + Send + 'static) {
        self.core().listeners.add(move |change| {
            listener(&change.bundle, change.after.as_ref());
            Interest::Stays
        });
    }

    /// The changes of the table from now on, to be read at any pace: a slow reader holds up neither
    /// the channel nor other readers. Uses the [default settings](SubscriptionConfig).
    #[must_use = "dropped, it ends"]
    pub fn subscribe(&self) -> Subscription {
        self.subscribe_with(&SubscriptionConfig::default())
    }

    /// As [`subscribe`](Self::subscribe), with settings.
    #[must_use = "dropped, it ends"]
    pub fn subscribe_with(&self, config: &SubscriptionConfig) -> Subscription {
        let (subscription, mut sender) = Subscription::new(config);
        let listeners = &self.core().listeners;
        listeners.add_keeping(move |notice| Interest::stays_if(sender.send(notice.shared())));
        subscription
    }

    /// As [`subscribe`](Self::subscribe), for one bundle.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::{Channel, Update};
    /// use deedbook::ids::{BundleId, KeyRange};
    /// use deedbook::state::State;
    /// use std::time::Duration;
    ///
    /// let broker = Channel::builder("a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// let bundle = BundleId::new("acme/orders".parse()?, KeyRange::FULL);
    /// let watch = broker.watch(&bundle);
    /// broker.create_namespace(bundle.namespace(), None).wait_result()?;
    ///
    /// let Some(Update::Changed(change)) = watch.next_for(Duration::from_secs(10))? else {
    ///     panic!("it was created");
    /// };
    /// assert_eq!(change.after.map(|row| row.record.state()), Some(State::Free));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use = "dropped, it ends"]
    pub fn watch(&self, bundle: &BundleId) -> Subscription {
        let (subscription, mut sender) = Subscription::new(&SubscriptionConfig::default());
        let watched = bundle.clone();
        self.core().listeners.add_keeping(move |notice| {
            Interest::stays_if(if notice.change.bundle == watched {
                sender.send(notice.shared())
            } else {
                sender.is_wanted()
            })
        });
        subscription
    }

    /// Completes once `wanted` accepts the row of a bundle. It is called with the present row, and
    /// at each change. The answer is the accepted row; none if the bundle was absent.
    pub fn wait_until(
        &self,
        bundle: &BundleId,
        wanted: impl Fn(Option<&Row>) -> bool + Send + 'static,
    ) -> Pending<Option<Row>> {
        let (completer, pending) = pending::channel();
        let watched = bundle.clone();
        // No entry is applied while this is held, so that no change is missed in between.
        let protocol = self.core().protocol.read();
        let row = protocol.table().get(bundle);
        if wanted(row) {
            completer.complete(row.cloned());
            return pending;
        }
        let mut completer = Some(completer);
        self.core().listeners.add(move |change| {
            let row = change.after.as_ref();
            if change.bundle != watched || !wanted(row) {
                // The listener ends with the last caller that waits.
                return Interest::stays_if(completer.as_ref().is_some_and(Completer::is_wanted));
            }
            if let Some(completer) = completer.take() {
                completer.complete(row.cloned());
            }
            Interest::Ends
        });
        pending
    }

    /// Completes once the table has read a position of the log, whether the entry there was
    /// accepted or rejected. [Abandoned](pending::Abandoned) if the channel ends before.
    ///
    /// A listener may wait for the position of the change that it gets, which the table has
    /// already, but not for a later one: no entry is applied while a listener runs.
    #[must_use = "it completes later"]
    pub fn refresh(&self, position: Position) -> Pending<()> {
        let (completer, pending) = pending::channel();
        self.core().refresh(position, completer);
        pending
    }

    /// Completes once the broker takes commands: its session is certain and it has read the log to
    /// its end. [Abandoned](pending::Abandoned) if the broker ends before. A thread can use
    /// [`wait_ready`](Self::wait_ready).
    ///
    /// # Examples
    ///
    /// On any runtime:
    ///
    /// ```
    /// use deedbook::{Channel, Cluster};
    /// use std::error::Error;
    ///
    /// async fn start(cluster: Cluster) -> Result<Channel, Box<dyn Error>> {
    ///     let broker = Channel::builder("a:8080".parse()?).cluster(cluster).start()?;
    ///     broker.ready().await?;
    ///     broker.create_namespace(&"acme/orders".parse()?, None).await??;
    ///     Ok(broker)
    /// }
    /// ```
    pub fn ready(&self) -> Pending<()> {
        self.core().ready()
    }

    /// Blocks the thread until the broker takes commands, as [`ready`](Self::ready) says. False if
    /// that takes longer than `limit`, or if the broker ends before.
    #[must_use]
    pub fn wait_ready(&self, limit: Duration) -> bool {
        self.ready().wait_for(limit) == Some(Ok(()))
    }

    /// Whether the broker takes commands.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.core().is_ready()
    }

    /// Closes the broker gracefully: it hands over or frees its bundles, resigns as leader and ends
    /// its session. The report lists the bundles that it could not hand over within the timeout.
    ///
    /// `release` is called for every open bundle, even if the log is unreachable or `within` is
    /// zero. The last releases get [`close_reserve`](crate::protocol::Config::close_reserve), which
    /// may overrun a timeout shorter than twice that reserve. If one is still running after that,
    /// the session is left to expire, which delays the takeover.
    pub fn close(&self, within: Duration) -> Pending<CloseReport> {
        let (completer, pending) = pending::channel();
        let core = self.core();
        core.protocol.note_dependent();
        core.replies.add_close(completer);
        let deadline = core.clock.now().after(within);
        core.queue.push(Message::Step(Event::Close { deadline }));
        pending
    }

    fn look_up(&self, request: Request, within: Option<Duration>) -> Pending<LookUpResult> {
        let (completer, pending) = pending::channel();
        self.core()
            .submit(request, within, ReplyTo::LookUp(completer));
        pending
    }
}
