//! The load of a running cluster, as its leader sees it.

use super::connection::Connection;
use super::members::guest;
use super::story::Story;
use crate::Error;
use crate::engine::is_address;
use deedbook::balance::{Balancer, Config, LeaderBalancer, Schedule};
use deedbook::clock::{BootClock, Clock};
use deedbook::planner::{ClusterLoad, Context, Mode, Settings, Strategy};
use deedbook::protocol::signals::apply_undrains;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The input of a plan.
pub(crate) struct Seen {
    pub(crate) load: ClusterLoad,
    pub(crate) context: Context,
    /// The strategies to plan with.
    pub(crate) strategies: Vec<Settings>,
}

/// Whether the user has named the strategies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Named,
    /// A cluster whose brokers report no load is balanced by count instead.
    Default,
}

/// Reads the cluster, if the only path is the address of one.
pub(crate) fn reported_load(
    paths: &[PathBuf],
    strategies: &[Settings],
    choice: Choice,
) -> Result<Option<Seen>, Error> {
    match paths {
        [address] if is_address(address) => Ok(Some(read(address, strategies.to_vec(), choice)?.0)),
        _ => Ok(None),
    }
}

/// Reads the reports of the live brokers that may get bundles, with each bundle in flight at its
/// destination. Also returns the reader of the log.
pub(super) fn read(
    address: &Path,
    mut strategies: Vec<Settings>,
    choice: Choice,
) -> Result<(Seen, Story), Error> {
    let connection = Connection::open(address)?;
    let members = connection.members()?.unwrap_or_default();
    let mut story = Story::new(Arc::clone(&connection.history));
    story.know_members(&members);
    story.catch_up()?;
    let members = apply_undrains(members, story.table());
    let sessions = members.sessions().values();
    let staying = sessions.filter(|of| !of.draining && guest(&of.broker).is_none());
    let brokers: Vec<_> = staying.map(|of| of.broker.clone()).collect();
    let reports = connection.loads();
    if choice == Choice::Default && !reports.iter().any(|of| brokers.contains(&of.broker)) {
        strategies = vec![Strategy::Count.settings(Mode::Safe)];
    }
    // Strategies that are compared share one view, which must have the reports if one needs them.
    let by_load = strategies
        .iter()
        .find(|of| of.strategy() != Strategy::Count);
    let viewer = by_load
        .cloned()
        .unwrap_or(Strategy::Count.settings(Mode::Safe));
    let mut balancer = Balancer::new(viewer.build()?, Config::default());
    story.show_to(&mut balancer);
    let mut leader = LeaderBalancer::new(balancer, Schedule::default());
    let reports = (reports, connection.profiles());
    let view = leader.view_of(BootClock.now(), story.table(), &brokers, reports);
    if view.load.brokers.is_empty() {
        let address = address.to_owned();
        return Err(Error::NoLoad { address });
    }
    let mut context = Context::default();
    context.profiles.clone_from(&leader.context().profiles);
    context.avoided.clone_from(&leader.context().avoided);
    let seen = Seen {
        load: view.load,
        context,
        strategies,
    };
    Ok((seen, story))
}
