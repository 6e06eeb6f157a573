//! Reads the list of members. While it is unchanged, the server sends only the heartbeat counts.
//!
//! Every broker needs all counts, so that any survivor can end a session after one TTL. Counts only
//! grow, so the last digit of each is enough. Their sum shows whether one has grown by ten or more.

use crate::expiry::Lease;
use crate::sql::Row;
use deedbook::ids::{Epoch, Position, SessionToken};
use deedbook::log::{Leader, MemberInfo, Members, SessionEnd};
use std::collections::BTreeMap;
use std::time::Duration;

/// The cluster's members and their leases, from one read of the SQL view `members`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing {
    pub(crate) members: Members,
    /// The leases of sessions, sorted by token.
    pub(crate) leases: Vec<Lease>,
    /// The leases that have run out.
    pub(crate) expired: Vec<Lease>,
    /// A lease that stands in for all sessions that a failover or restore may have lost; `None`
    /// outside a recovery. Its token is the position at which the log continues.
    pub(crate) recovery: Option<Lease>,
    /// The longest TTL of the sessions that look dead by the server's clock.
    pub(crate) overdue: Option<Duration>,
    /// A checksum that detects changes of the member list: the sum of the hashes of each row's
    /// `kind`, `token` and `overdue` columns. Heartbeats alone do not change it.
    digest: i128,
}

impl Listing {
    /// Returns the query for the member list. Without `known`, it selects each row of the view
    /// `members` with its hash. With `known`, it selects one summary row: the sum of the hashes,
    /// the last digit of each heartbeat count, and the sum of the counts.
    ///
    /// A single query that chose between the two would cost the server more than either.
    pub(crate) fn query(schema: &str, only_reads: bool, known: Option<&Self>) -> String {
        // Nobody may be left to end the sessions of dead brokers.
        let filter = if only_reads {
            "where overdue is not true"
        } else {
            ""
        };
        // The other columns of a session never change, and a new epoch changes the row `newest`.
        let hash = "hashtextextended(concat_ws(' ', kind, token, overdue), 0)";
        let of_leases = "filter (where kind in ('active', 'draining', 'replaced'))";
        let columns = match known {
            None => format!("{hash}, *"),
            Some(_) => format!(
                "sum({hash}), string_agg((number % 10)::text, '' order by token) {of_leases}, \
                 sum(number) {of_leases}"
            ),
        };
        format!("select {columns} from {schema}.members {filter}")
    }

    /// Parses the answer to [`query`](Self::query). Returns `None` if it is malformed, or if
    /// `known` is too old to complete it.
    pub(crate) fn read(rows: &[Row], known: Option<&Self>, own_ttl: Duration) -> Option<Self> {
        let Some(known) = known else {
            return Self::parse(rows, own_ttl);
        };
        let summary = rows.first()?;
        if summary.text(0)?.parse() != Ok(known.digest) {
            return None;
        }
        let total = summary.text(2).unwrap_or("0").parse().ok()?;
        known.with_counts(summary.text(1).unwrap_or_default(), total)
    }

    fn with_counts(&self, last_digits: &str, total: u128) -> Option<Self> {
        let mut listing = self.clone();
        let mut digits = last_digits.chars();
        let mut sum = 0;
        for lease in &mut listing.leases {
            let digit = u64::from(digits.next()?.to_digit(10)?);
            lease.beats += (10 + digit - lease.beats % 10) % 10;
            sum += u128::from(lease.beats);
        }
        (sum == total).then_some(listing)
    }

    pub(crate) fn is_guest(&self, session: SessionToken) -> bool {
        let member = self.members.sessions().get(&session);
        member.is_some_and(|member| self.members.is_guest(&member.broker))
    }

    fn parse(rows: &[Row], own_ttl: Duration) -> Option<Self> {
        // The view always has the row `newest`.
        rows.first()?;
        let mut listing = Self::default();
        let mut sessions = BTreeMap::new();
        let mut leader = None;
        let mut newest = Position::ZERO;
        let mut rules = Vec::new();
        let mut ends = Vec::new();
        let mut metadata = Vec::new();
        for row in rows {
            listing.digest += row.text(0)?.parse::<i128>().ok()?;
            let token = row.number(2)?;
            let beats = row.number(3).unwrap_or(0);
            let ttl = Duration::from_millis(row.number(4).unwrap_or(0));
            let session = SessionToken::new(token);
            match row.text(1)? {
                kind @ ("active" | "draining") => {
                    let broker = row.text(6)?.parse().ok()?;
                    let draining = kind == "draining";
                    sessions.insert(session, MemberInfo { broker, draining });
                    rules.push((session, row.number(5)?.try_into().ok()?));
                    listing.leases.push(Lease { token, beats, ttl });
                    metadata.extend(row.text(8).map(|text| (session, text)));
                    listing.overdue = listing.overdue.max(row.is_true(7).then_some(ttl));
                }
                "replaced" => {
                    ends.push((session, SessionEnd::Replaced));
                    listing.leases.push(Lease { token, beats, ttl });
                }
                "expired" => ends.push((session, SessionEnd::Expired)),
                "closed" => ends.push((session, SessionEnd::Closed)),
                "leader" => {
                    let epoch = Epoch::new(row.number(3)?);
                    leader = Some(Leader { epoch, session });
                }
                "recovering" => {
                    let ttl = ttl.max(own_ttl);
                    // The first session after the recovery gets this token, and has no heartbeats
                    // yet. With an equal count it would inherit this lease's age, and expire at
                    // once.
                    let beats = u64::MAX;
                    listing.recovery = Some(Lease { token, beats, ttl });
                }
                "newest" => newest = Position::new(token),
                _ => return None,
            }
        }
        listing.leases.sort_unstable();
        let members = Members::new(sessions, leader, newest);
        listing.members = members
            .with_rules(rules)
            .with_ends(ends)
            .with_metadata(metadata);
        Some(listing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_completed_exactly_or_not_at_all() {
        let lease = |beats| Lease {
            token: beats,
            beats,
            ttl: Duration::ZERO,
        };
        let known = Listing {
            leases: vec![lease(8), lease(95)],
            ..Listing::default()
        };
        for first in 8..30_u64 {
            for second in 95..120 {
                let digits = format!("{}{}", first % 10, second % 10);
                let listing = known.with_counts(&digits, (first + second).into());
                let counts = listing.map(|it| [it.leases[0].beats, it.leases[1].beats]);
                assert_eq!(
                    counts,
                    (first < 18 && second < 105).then_some([first, second])
                );
            }
        }
    }
}
