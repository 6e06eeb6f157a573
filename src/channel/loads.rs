//! What a handle does about load: reports, constraints, balancing and splitting.

use super::balancing::{BalancerHandle, Balancing};
use super::handle::Channel;
use super::queue::Message;
use super::splitting::{OwnSplits, Splitting};
use crate::balance::Switch;
use crate::pending::{self, Pending};
use crate::planner::split::Topics;
use crate::planner::{BrokerLoad, Constraints, LoadReport, Plan};
use crate::protocol::Event;

impl<T> Channel<T> {
    /// Reports the load of this broker, in place of its last report; best once a minute. It never
    /// waits for the other brokers or for etcd. The leader
    /// balances by these reports, placement chooses by them, and this broker
    /// [splits](super::Builder::split) bundles that are too big.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::planner::{BrokerLoad, Resource};
    ///
    /// let broker = Channel::builder("broker-1:8080".parse()?).start()?;
    /// broker.report_load(BrokerLoad {
    ///     cpu: Some(Resource::new(35.0, 100.0)),
    ///     ..BrokerLoad::default()
    /// });
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn report_load(&self, load: BrokerLoad) {
        self.report_load_by_topic(load, Topics::new());
    }

    /// As [`report_load`](Self::report_load), with the load of single topics, so that a split cuts
    /// between them. Only this broker uses the topics.
    pub fn report_load_by_topic(&self, load: BrokerLoad, topics: Topics) {
        self.report_by_topic(load.into(), topics);
    }

    /// As [`report_load`](Self::report_load), with the application's own metrics, the labels of
    /// this broker, and what moves cost. The payback strategy goes by them.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::planner::LoadReport;
    /// use deedbook::{Channel, Cluster, Strategy};
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?)
    ///     .balance(Strategy::Payback)
    ///     .start()?;
    /// let sessions = [("acme/chat/0x00000000_0xffffffff".parse()?, 7.0)];
    /// broker.report(LoadReport::new().label("zone", "a").amounts("sessions", sessions));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn report(&self, report: LoadReport) {
        self.report_by_topic(report, Topics::new());
    }

    /// As [`report`](Self::report), with the load of single topics for splits.
    pub fn report_by_topic(&self, report: LoadReport, topics: Topics) {
        if let Some(splits) = self.parts().own_splits.as_ref() {
            splits.run_round(self.core(), report.clone(), topics);
        }
        let parts = self.parts();
        parts.load_reports.publish(&parts.core, report);
    }

    /// Replaces the constraints under which this broker places, moves and balances; it
    /// [starts](crate::protocol::Config::constraints) with those of its configuration. Use it
    /// during a rolling upgrade, for instance, in which [versions](Constraints::versions) change,
    /// and call it on all brokers.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::planner::Constraints;
    ///
    /// let broker = Channel::builder("broker-1:8080".parse()?).start()?;
    /// broker.constrain(Constraints {
    ///     versions: [("broker-1:8080".parse()?, "3.0.2".parse()?)].into(),
    ///     ..Constraints::default()
    /// });
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn constrain(&self, constraints: Constraints) {
        let input = Event::Constrain(Box::new(constraints));
        self.core().queue.push(Message::Step(input));
    }

    /// Turns splitting by this broker of its own bundles on or off, or pauses it. False if this
    /// broker has no splitter ([`Builder::split`](super::Builder::split)).
    pub fn switch_splitting(&self, switch: Switch) -> bool {
        let splits = self.parts().own_splits.as_ref();
        splits.inspect(|splits| splits.switch(switch)).is_some()
    }

    /// The state of splitting by this broker of its own bundles; none if it has no splitter.
    #[must_use]
    pub fn splitting(&self) -> Option<Splitting> {
        self.parts().own_splits.as_ref().map(OwnSplits::state)
    }

    /// Turns balancing by this broker on or off, or pauses it. If it is not on, no round and no
    /// move begins after this returns. False if this broker has no balancer
    /// ([`Builder::balance`](super::Builder::balance)).
    pub fn switch_balancing(&self, switch: Switch) -> bool {
        let balancer = self.parts().balancer.as_deref();
        balancer
            .inspect(|balancer| balancer.switch(switch))
            .is_some()
    }

    /// Plans the next round of balancing as a dry run: what it would move, and why the rest stays.
    /// Changes nothing. It works on any broker with a balancer, also if that does not lead or is
    /// off; none without a balancer.
    ///
    /// It reads the load reports of all brokers, and waits for them. An async program awaits
    /// [`plan_balancing`](Self::plan_balancing) instead.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::channel::Channel;
    /// use deedbook::planner::Strategy;
    ///
    /// let broker = Channel::builder("broker-1:8080".parse()?).balance(Strategy::Avg).start()?;
    /// let plan = broker.dry_run_balancing().unwrap();
    /// assert!(plan.moves.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn dry_run_balancing(&self) -> Option<Plan> {
        let balancer = self.parts().balancer.as_deref()?;
        Some(balancer.dry_run(self.core()))
    }

    /// The same as [`dry_run_balancing`](Self::dry_run_balancing), planned on a thread of the
    /// channel. [Abandoned](crate::pending::Abandoned) if this broker has no balancer or has ended.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{Channel, Cluster, Strategy};
    ///
    /// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?)
    ///     .balance(Strategy::Avg)
    ///     .start()?;
    /// let plan = broker.plan_balancing().wait()?; // or .await
    /// assert!(plan.moves.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn plan_balancing(&self) -> Pending<Plan> {
        let (completer, pending) = pending::channel();
        if let Some(balancer) = self.parts().balancer.as_deref() {
            balancer.plan_later(completer);
        }
        pending
    }

    #[deprecated(note = "renamed to `dry_run_balancing`")]
    #[doc(hidden)]
    #[must_use]
    pub fn rehearse_balancing(&self) -> Option<Plan> {
        self.dry_run_balancing()
    }

    /// The state of balancing by this broker; none if it has no balancer. While a round is planned,
    /// this is the state before it.
    #[must_use]
    pub fn balancing(&self) -> Option<Balancing> {
        self.parts().balancer.as_deref().map(BalancerHandle::state)
    }
}
