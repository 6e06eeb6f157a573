//! Polls the state of a cluster.

use super::advice::judge;
use super::health::Hooks;
use super::outage::Outage;
use super::overview::Overview;
use crate::Error;
use crate::commands::live::connection::Connection;
use crate::commands::live::history::ClusterHistory;
use crate::engine::is_unavailable;
use deedbook::balance::Reported;
use deedbook::clock::UnixTime;
use deedbook::protocol::signals::apply_undrains;
use std::sync::Arc;

/// How long load reports are cached before they are collected again, in seconds. Brokers report
/// once a minute.
const LOADS_KEPT: u64 = 10;

/// Polls the state of a cluster.
pub(super) struct Observer {
    pub(super) connection: Connection,
    history: ClusterHistory,
    loads: Vec<Reported>,
    /// When the loads were collected.
    collected: UnixTime,
}

impl Observer {
    /// Creates an observer that has read the log to its end and collected the load reports.
    pub(super) fn start(connection: Connection) -> Result<Self, Error> {
        let mut history = ClusterHistory::new(Arc::clone(&connection.history));
        if let Some(members) = connection.members()? {
            history.set_members(&members);
        }
        history.catch_up()?;
        Ok(Self {
            loads: connection.loads(),
            collected: UnixTime::now(),
            connection,
            history,
        })
    }

    pub(super) fn history(&self) -> &ClusterHistory {
        &self.history
    }

    /// Returns the report to show when `error` prevents reading the cluster.
    pub(super) fn outage(&self, error: &Error) -> Outage {
        Outage::new(&self.connection.address, error)
    }

    /// Reads the current state.
    pub(super) fn refresh_state(&mut self) -> Result<Overview, Error> {
        let members = self.connection.members()?;
        if let Some(members) = &members {
            self.history.set_members(members);
        }
        if let Err(error) = self.history.refresh() {
            if is_unavailable(&error) {
                return Err(error);
            }
            // A repair or a restore may have replaced the records that were read.
            let mut history = ClusterHistory::new(Arc::clone(&self.connection.history));
            if let Some(members) = &members {
                history.set_members(members);
            }
            history.catch_up()?;
            self.history = history;
        }
        let now = UnixTime::now();
        if now.since(self.collected).as_secs() >= LOADS_KEPT {
            (self.loads, self.collected) = (self.connection.loads(), now);
        }
        let history = &self.history;
        let members = members.map(|members| apply_undrains(members, history.table()));
        let health = members
            .as_ref()
            .map(|members| self.connection.health(members));
        let hooks = Hooks::from_reports(health.unwrap_or_default(), history.table());
        let seen = Overview::new(&self.connection, history, members, &self.loads, hooks)?;
        Ok(judge(seen))
    }
}
