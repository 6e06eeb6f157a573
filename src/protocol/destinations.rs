//! Which broker gets a bundle.

pub(super) mod failures;
pub(super) mod handovers;

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{AvoidReason, ClusterLoad, Constrained, Constraints, Placement};
use crate::protocol::destinations::handovers::Handovers;
use crate::protocol::io::answer::Refused;
use crate::protocol::io::config::Config;
use crate::protocol::session::view::BrokerView;
use crate::state::{Offer, Row};
use crate::table::RowChange;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;

/// Chooses brokers for bundles, and checks those that a command names.
#[derive(Debug)]
pub(crate) struct Destinations {
    placement: Constrained,
    pub(crate) handovers: Handovers,
    /// The recent choices, oldest first. Placement counts them, but they may never reach the log.
    chosen: VecDeque<(Tick, BundleId)>,
}

impl Destinations {
    pub(crate) fn new(placement: Box<dyn Placement>, config: &Config) -> Self {
        Self {
            placement: Constrained::new(placement, config.constraints.clone()),
            handovers: Handovers::new(config.clone()),
            chosen: VecDeque::new(),
        }
    }

    pub(crate) const fn constraints(&self) -> &Constraints {
        self.placement.constraints()
    }

    pub(crate) fn constrain(&mut self, constraints: Constraints) {
        self.placement.constrain(constraints);
    }

    pub(crate) fn observe(&mut self, load: &ClusterLoad) {
        self.placement.observe(load);
    }

    /// Takes in a change of the table, with its author if that is known.
    pub(crate) fn on_change(
        &mut self,
        view: &BrokerView,
        author: Option<&BrokerId>,
        change: &RowChange,
    ) {
        self.follow(view, &change.bundle, change.after.as_ref());
        // A replay says nothing about how long its handovers took.
        let author = author.filter(|_| view.caught_up);
        self.handovers
            .on_change(view.now, author, change, &view.table);
    }

    /// Takes in a new member list.
    pub(crate) fn on_members(&mut self, view: &BrokerView) {
        if let Some(members) = view.members.list() {
            self.handovers.on_members(view.now, members, &view.table);
        }
        self.expire_choices(view);
    }

    /// Tells placement which broker has a bundle, or is about to get it.
    fn follow(&mut self, view: &BrokerView, bundle: &BundleId, row: Option<&Row>) {
        let offered = view.table.offer(bundle).and_then(Offer::destination);
        let offered = offered.filter(|broker| view.is_destination(broker));
        let broker = row.and_then(|row| {
            let holder = row.record.holder().map(|holder| &holder.broker);
            offered.or(row.record.destination()).or(holder)
        });
        self.placement.follow(bundle, broker);
    }

    /// Replaces old choices by what the table says.
    fn expire_choices(&mut self, view: &BrokerView) {
        while let Some((at, _)) = self.chosen.front()
            && view.now.since(*at) >= view.config.in_flight_limit
            && let Some((_, bundle)) = self.chosen.pop_front()
        {
            self.follow(view, &bundle, view.table.get(&bundle));
        }
    }

    /// A broker for the bundle, other than `without`; none if no broker may have it.
    pub(crate) fn place(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        without: Option<&BrokerId>,
    ) -> Option<BrokerId> {
        self.place_among(view, bundle, &view.destinations(without))
    }

    /// A broker for the bundle, other than its current owner or destination.
    pub(crate) fn place_anew(&mut self, view: &BrokerView, bundle: &BundleId) -> Option<BrokerId> {
        let row = view.table.get(bundle)?;
        let holder = row.record.holder().map(|holder| &holder.broker);
        self.place(view, bundle, row.record.destination().or(holder))
    }

    /// Another broker than this one for the bundle; `rather_not` only if no third may have it.
    pub(crate) fn place_elsewhere(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        rather_not: Option<&BrokerId>,
    ) -> Option<BrokerId> {
        let third = rather_not.and_then(|other| {
            let mut candidates = view.destinations(Some(other)).into_owned();
            candidates.retain(|broker| *broker != view.me);
            self.place_among(view, bundle, &candidates)
        });
        third.or_else(|| self.place(view, bundle, Some(&view.me)))
    }

    /// A new destination for an offer of this broker that makes no progress, if it is time: one
    /// that is not avoided, and if possible has not had the offer.
    pub(crate) fn redirect(&mut self, view: &BrokerView, bundle: &BundleId) -> Option<BrokerId> {
        let tried = self.handovers.to_redirect(view.now, bundle)?;
        let mut usable = view.destinations(Some(&view.me)).into_owned();
        usable.retain(|broker| Some(broker) != tried.last() && self.is_usable(view, broker));
        let mut untried = usable.clone();
        untried.retain(|broker| !tried.contains(broker));
        let placed = self.place_among(view, bundle, &untried);
        let placed = placed.or_else(|| self.place_among(view, bundle, &usable))?;
        self.handovers.on_redirect(bundle);
        Some(placed)
    }

    /// Whether a broker is not avoided, or is due for a probe.
    fn is_usable(&self, view: &BrokerView, broker: &BrokerId) -> bool {
        let avoided = self.handovers.verdict(view.now, broker);
        avoided.is_none_or(|avoided| avoided.is_probe_due())
    }

    /// The broker after this one in the bundle's ring: a fixed order of all brokers, different for
    /// each bundle. Brokers that pass a bundle along it try every broker before they try one twice,
    /// without knowing where it has been. Avoided brokers come last until all have had an attempt.
    pub(crate) fn next_in_ring(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        attempts: u32,
    ) -> Option<BrokerId> {
        let name = bundle.to_string();
        let rank =
            |broker: &BrokerId| SipHasher13::new().hash(format!("{name} {broker}").as_bytes());
        let (own, all) = (rank(&view.me), view.destinations(None));
        let is_first_round = (attempts as usize) < all.len();
        let mut ring: Vec<_> = all.iter().filter(|broker| **broker != view.me).collect();
        ring.sort_by_cached_key(|broker| {
            let is_avoided = is_first_round && self.handovers.verdict(view.now, broker).is_some();
            (is_avoided, rank(broker).wrapping_sub(own))
        });
        ring.into_iter().find_map(|broker| {
            let is_allowed = self.placement.bar(bundle, broker, &all).is_none();
            is_allowed.then(|| self.place_among(view, bundle, std::slice::from_ref(broker)))?
        })
    }

    /// Chooses an avoided broker only as a probe that is due, or if no other may have the bundle.
    fn place_among(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        candidates: &[BrokerId],
    ) -> Option<BrokerId> {
        let is_usable = |broker: &&BrokerId| self.is_usable(view, broker);
        let mut placed = None;
        if !candidates.iter().all(|broker| is_usable(&broker)) {
            let usable: Vec<_> = candidates.iter().filter(is_usable).cloned().collect();
            placed = self.placement.place(bundle, &usable);
        }
        let placed = placed.or_else(|| self.placement.place(bundle, candidates));
        let placed = placed.filter(|broker| candidates.contains(broker))?;
        self.handovers.on_probe(view.now, bundle, &placed);
        self.chosen.push_back((view.now, bundle.clone()));
        Some(placed)
    }

    /// Checks that some broker other than `owner` may have the bundle.
    pub(crate) fn check_elsewhere(
        &self,
        view: &BrokerView,
        bundle: &BundleId,
        owner: &BrokerId,
    ) -> Result<(), Refused> {
        self.check_among(bundle, &view.destinations(Some(owner)))
    }

    /// Whether a handover would probably leave the bundle unserved: all other brokers that may
    /// have it fail to acquire, and none of them is due for a probe.
    pub(crate) fn would_strand(&self, view: &BrokerView, bundle: &BundleId) -> bool {
        use AvoidReason::{AcquireFails, AcquireHangs};
        let cannot_acquire = |broker: &BrokerId| {
            let avoided = self.handovers.verdict(view.now, broker);
            avoided.is_some_and(|of| {
                matches!(of.fault, AcquireFails | AcquireHangs) && !of.is_probe_due()
            })
        };
        let all = view.destinations(Some(&view.me));
        all.iter().any(cannot_acquire) && {
            let others: Vec<_> = all
                .iter()
                .filter(|of| !cannot_acquire(of))
                .cloned()
                .collect();
            self.check_among(bundle, &others).is_err()
        }
    }

    fn check_among(&self, bundle: &BundleId, candidates: &[BrokerId]) -> Result<(), Refused> {
        let barred = self.placement.barred(bundle, candidates);
        let mut rules = Vec::new();
        for broker in candidates {
            match self
                .placement
                .deny(bundle, broker)
                .or(barred.get(broker).copied())
            {
                Some(rule) => rules.push(rule),
                None => return Ok(()),
            }
        }
        Err(Refused::NowhereToGo {
            bundle: bundle.clone(),
            rule: rules.first().copied(),
        })
    }

    /// Returns the broker if it may have the bundle.
    pub(crate) fn check(
        &self,
        view: &BrokerView,
        bundle: &BundleId,
        broker: BrokerId,
    ) -> Result<BrokerId, Refused> {
        if !view.is_destination(&broker) {
            return Err(Refused::NotADestination { broker });
        }
        // An avoided primary makes room for a secondary, as it does in placement and plans.
        let rule = self
            .placement
            .bar(bundle, &broker, &view.destinations(None))
            .and_then(|_| {
                let mut usable = view.destinations(None).into_owned();
                usable.retain(|of| *of == broker || self.handovers.verdict(view.now, of).is_none());
                self.placement.bar(bundle, &broker, &usable)
            });
        match rule {
            Some(rule) => Err(Refused::Barred { broker, rule }),
            None => Ok(broker),
        }
    }
}
