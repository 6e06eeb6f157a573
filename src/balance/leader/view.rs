//! Selects the reports that a round uses.

use super::LeaderBalancer;
use super::arrivals::exclude_outdated_reports;
use super::jobs::BalancedBundles;
use crate::balance::cluster_view::ClusterView;
use crate::balance::counted_load::{count, has_numbers, list};
use crate::balance::{LoadView, Reported, Splitter, served_namespaces};
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::{Constraints, Context, Profiles};
use crate::protocol::MemberHistory;
use crate::table::Table;
use std::collections::BTreeSet;

impl LeaderBalancer {
    pub(super) fn view(
        &mut self,
        now: Tick,
        cluster: &ClusterView<'_>,
        mut reports: Vec<Reported>,
        profiles: Profiles,
    ) -> (LoadView, Constraints) {
        let ClusterView {
            table,
            brokers,
            history,
            ..
        } = cluster;
        self.balancer
            .track_failures(table, cluster.failures.clone());
        let mut view = match (&mut self.scope, cluster.protocol) {
            (BalancedBundles::Jobs(traffic, cool_downs), Some(protocol)) => {
                reports.retain(|report| {
                    now.since(report.at) <= self.schedule.report_ttl
                        && protocol.is_destination(&report.broker)
                });
                let weighed = traffic.weigh(now, protocol, brokers, &reports, &profiles);
                let cooling_down = cool_downs.update(now, traffic, &weighed);
                let mut view = self.select(now, weighed, |_| true);
                view.load.recently_moved.extend(cooling_down);
                view
            }
            _ => self.select_members(now, table, brokers, reports, profiles),
        };
        self.correct(now, table, history, &mut view);
        (view, self.constraints(cluster))
    }

    fn constraints(&self, cluster: &ClusterView<'_>) -> Constraints {
        let Some(protocol) = cluster.protocol else {
            return cluster.constraints.clone();
        };
        let mut constraints = served_namespaces::constraints(protocol, &cluster.brokers);
        // A leader that balances by count plans the moves of partitions too, and then leaves them
        // to their coordinators. If they were pinned, it would move other bundles in their place.
        if matches!(self.scope, BalancedBundles::Jobs(..)) || !self.shedder().ignores_load() {
            self.scope.pin_others(protocol, &mut constraints);
        }
        constraints
    }

    /// Returns what a round would see, given the members that may own bundles and the reports.
    /// For tools that plan without being a broker.
    #[doc(hidden)]
    pub fn view_of(
        &mut self,
        now: Tick,
        table: &Table,
        brokers: &[BrokerId],
        (reports, profiles): (Vec<Reported>, Profiles),
    ) -> LoadView {
        let view = self.select_members(now, table, brokers, reports, profiles);
        self.correct_by_table(now, table, view)
    }

    /// Selects the reports of these brokers, or derives them from the table to balance by count.
    fn select_members(
        &mut self,
        now: Tick,
        table: &Table,
        brokers: &[BrokerId],
        mut reports: Vec<Reported>,
        mut profiles: Profiles,
    ) -> LoadView {
        let members: BTreeSet<_> = brokers.iter().collect();
        let of_members = reports
            .iter()
            .filter(|report| members.contains(&report.broker));
        if self.shedder().ignores_load() {
            reports = count(now, table, brokers);
            profiles = Profiles::new();
        } else if self.shedder().counts_bundles()
            && !has_numbers(of_members.map(|report| &report.load), &profiles)
        {
            reports = list(now, table, brokers);
        }
        self.balancer.observe_profiles(profiles);
        self.select(now, reports, |broker| members.contains(broker))
    }

    /// Returns the strategy's input other than the load, such as the brokers' profiles and the
    /// budget of moves, as computed for the most recent `LoadView`.
    #[doc(hidden)]
    #[must_use]
    pub const fn context(&self) -> &Context {
        self.balancer.context()
    }

    /// Selects the fresh reports of the brokers that `is_candidate` accepts, and corrects them for
    /// the moves in flight. Other brokers are excluded, so that no bundle moves to a missing
    /// broker. This is the first step of [`run`](Self::run).
    #[doc(alias = "load_view")]
    pub fn look(
        &mut self,
        now: Tick,
        table: &Table,
        reports: Vec<Reported>,
        is_candidate: impl Fn(&BrokerId) -> bool,
    ) -> LoadView {
        let view = self.select(now, reports, is_candidate);
        self.correct_by_table(now, table, view)
    }

    fn select(
        &self,
        now: Tick,
        reports: Vec<Reported>,
        is_candidate: impl Fn(&BrokerId) -> bool,
    ) -> LoadView {
        let mut view = LoadView::default();
        for report in reports {
            let Reported {
                broker,
                mut load,
                at,
            } = report;
            load.age = now.since(at);
            if load.age > self.schedule.report_ttl {
                view.stale.push(broker);
            } else if !is_candidate(&broker) {
                view.leaving.push(broker);
            } else {
                view.load.brokers.insert(broker, load);
            }
        }
        view
    }

    /// Corrects the load reports in `view` from the table alone, for a caller that has no protocol,
    /// and so no history of members.
    fn correct_by_table(&mut self, now: Tick, table: &Table, mut view: LoadView) -> LoadView {
        self.balancer.follow_table(now, table);
        self.correct(now, table, &MemberHistory::default(), &mut view);
        view
    }

    /// Corrects the reports for the moves and splits in flight, and for bundles that have just arrived.
    fn correct(&mut self, now: Tick, table: &Table, history: &MemberHistory, view: &mut LoadView) {
        let reported = std::mem::take(&mut view.load);
        view.load = self.balancer.correct(now, table, history, reported);
        if let (BalancedBundles::Cluster, Some(earlier)) = (&self.scope, &self.earlier_rounds)
            && !self.shedder().is_reference()
            && !self.shedder().ignores_load()
        {
            exclude_outdated_reports(view, table, earlier);
        }
        let splits = self.splitter.iter().flat_map(Splitter::under_way);
        for bundle in splits.map(|order| &order.split.bundle) {
            for broker_load in view.load.brokers.values_mut() {
                broker_load.bundles.remove(bundle);
            }
        }
    }
}
