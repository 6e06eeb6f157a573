//! Finds departed brokers whose sessions can be removed from the table's metadata, without I/O.
//!
//! The table keeps the session of every author, so changing pod names would make it grow forever. A
//! signal removes all sessions up to a given one. That includes older brokers that still hold
//! bundles, and in a new session they would reclaim those with new fencing tokens. So each of them
//! follows the signal with an empty entry. It is rejected, but restores the session for readers and
//! writers of every release.
//!
//! A write removes the names once 500 to 1,000 of them hold no bundle. That changes no row and no
//! verdict, but takes a few more positions in the log. A name stays for as long as more than
//! [`RESTORED_MAX`] brokers with older sessions still hold bundles.

use crate::ids::{Holder, SessionToken};
use crate::table::Table;
use std::collections::HashSet;

/// The minimum number of departed brokers that justifies a scan of the rows and a write to remove
/// them.
const DEPARTED_MIN: usize = 500;

/// The maximum number of sessions that are added back after old sessions are removed. Even with the
/// longest names, their entries fit into one frame with the entry that removes the sessions, so a
/// crash cannot separate them.
const RESTORED_MAX: usize = 2_000;

/// The sessions to remove from the table.
pub(super) struct Departed {
    /// The newest session to remove. All older sessions are removed with it.
    pub(super) newest: SessionToken,
    /// The removed sessions that must be added back, because their brokers still hold bundles.
    pub(super) restored: Vec<Holder>,
}

impl Departed {
    /// Returns whether to search for departed brokers again: the table knows at least
    /// [`DEPARTED_MIN`] more brokers than `names_before`.
    pub(super) fn is_search_due(table: &Table, names_before: usize) -> bool {
        table.facts().sessions.len() >= names_before + DEPARTED_MIN
    }

    /// Finds the brokers that hold no bundle. Returns `None` if fewer than [`DEPARTED_MIN`] can be
    /// removed.
    pub(super) fn find(table: &Table) -> Option<Self> {
        // `Table::holders` would build indexes, which every later write has to maintain.
        let holders = table.rows().filter_map(|(_, row)| row.record.holder());
        let holders: HashSet<_> = holders.map(|holder| &holder.broker).collect();
        let mut sessions = Vec::from_iter(&table.facts().sessions);
        sessions.sort_by_key(|(_, session)| **session);

        let (holding, mut departed): (Vec<_>, Vec<_>) = sessions
            .into_iter()
            .partition(|(broker, _)| holders.contains(broker));
        if let Some((_, limit)) = holding.get(RESTORED_MAX) {
            departed.retain(|(_, session)| session < limit);
        }
        if departed.len() < DEPARTED_MIN {
            return None;
        }
        let newest = *departed.last()?.1;
        let restored = holding
            .into_iter()
            .take_while(|(_, session)| **session <= newest)
            .map(|(broker, session)| Holder::new(broker.clone(), *session))
            .collect();
        Some(Self { newest, restored })
    }
}
