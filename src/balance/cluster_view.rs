//! What the leader's loop reads of a cluster, besides its load.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Epoch};
use crate::log::Members;
use crate::planner::{Avoided, Constraints};
use crate::protocol::{Config, MemberHistory, Protocol, WindowState, Windows};
use crate::state::Scope;
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A cluster at one moment. A broker reads it from its protocol, and a scenario supplies its own.
#[derive(Debug)]
pub(crate) struct ClusterView<'a> {
    pub(crate) table: &'a Table,
    /// The term in which this broker balances, or `None` if it is not in charge of balancing.
    pub(crate) term: Option<Epoch>,
    /// The members that may own bundles.
    pub(crate) brokers: Vec<BrokerId>,
    pub(crate) history: &'a MemberHistory,
    pub(crate) constraints: &'a Constraints,
    pub(crate) failures: Failures,
    /// The broker's protocol, or `None` in a scenario. It is needed for jobs, for brokers that
    /// serve only some namespaces, and for departures that are still in progress.
    pub(crate) protocol: Option<&'a Protocol>,
}

/// The failing brokers and bundles at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Failures {
    pub(super) avoided: BTreeMap<BrokerId, Avoided>,
    /// The bundles that fail on every broker in turn. Their load counts for no broker.
    pub(super) retried: Arc<BTreeSet<BundleId>>,
    /// The state of the limit (window) on moves to each failing broker, by scope. Scopes in which
    /// the broker is not limited are omitted.
    pub(super) windows: BTreeMap<BrokerId, BTreeMap<Scope, WindowState>>,
    pub(super) retry_interval: Duration,
}

impl<'a> ClusterView<'a> {
    pub(super) fn of(now: Tick, protocol: &'a Protocol, term: Option<Epoch>) -> Self {
        let members = protocol.members().into_iter();
        let brokers = members
            .flat_map(|members| members.sessions().values())
            .map(|member| member.broker.clone())
            .filter(|broker| protocol.is_destination(broker));
        Self {
            table: protocol.table(),
            term,
            brokers: brokers.collect(),
            history: protocol.history(),
            constraints: protocol.constraints(),
            failures: Failures::of(now, protocol),
            protocol: Some(protocol),
        }
    }
}

impl Default for Failures {
    fn default() -> Self {
        Self {
            avoided: BTreeMap::new(),
            retried: Arc::default(),
            windows: BTreeMap::new(),
            retry_interval: Config::default().retry_interval,
        }
    }
}

impl Failures {
    /// Reads the current failures from a protocol. `now` is the time on the protocol's clock.
    pub(crate) fn of(now: Tick, protocol: &Protocol) -> Self {
        let mut failures = Self {
            avoided: protocol.avoided(now),
            retried: protocol.retried(),
            windows: BTreeMap::new(),
            retry_interval: protocol.retry_interval(),
        };
        failures.read_windows(
            now,
            protocol.windows(),
            protocol.table(),
            protocol.members(),
        );
        failures
    }

    pub(super) fn read_windows(
        &mut self,
        now: Tick,
        windows: &Windows,
        table: &Table,
        members: Option<&Members>,
    ) {
        self.windows.clear();
        for (broker, record) in &table.attempts().brokers {
            let session = members.and_then(|members| members.session_of(broker));
            for (scope, streak) in &record.streaks {
                // The table keeps the failures of an earlier session until the new one writes.
                let is_current = session.is_none_or(|session| streak.applies_to(session));
                let state = windows.get(now, broker, scope);
                if is_current && state != WindowState::Open {
                    let states = self.windows.entry(broker.clone()).or_default();
                    states.insert(scope.clone(), state);
                }
            }
        }
    }

    pub(super) fn window(&self, broker: &BrokerId, scope: &Scope) -> WindowState {
        let state = self
            .windows
            .get(broker)
            .and_then(|states| states.get(scope));
        state.copied().unwrap_or(WindowState::Open)
    }
}
