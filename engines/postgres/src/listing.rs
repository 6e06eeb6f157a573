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

/// The view `members`, read once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing {
    pub(crate) members: Members,
    /// The leases of sessions, by token.
    pub(crate) leases: Vec<Lease>,
    /// The leases that have run out.
    pub(crate) expired: Vec<Lease>,
    /// After a failover or restore: a lease that represents all lost ones. Its token is the
    /// position at which the log continues.
    pub(crate) recovery: Option<Lease>,
    /// The longest TTL of the sessions that look dead by the server's clock.
    pub(crate) overdue: Option<Duration>,
    /// A hash of everything but the heartbeat counts.
    digest: i128,
}

impl Listing {
    /// The query for the list. Its columns are the digest, the last digits of the counts, their
    /// sum, and those of the view. If the digest is that of `known`, there is one row with only the
    /// first three.
    pub(crate) fn query(schema: &str, only_reads: bool, known: Option<&Self>) -> String {
        // Nobody may be left to end the sessions of dead brokers.
        let filter = if only_reads {
            "where overdue is not true"
        } else {
            ""
        };
        let known = known.map_or(i128::MAX, |known| known.digest);
        // The other columns of a session never change, and a new epoch changes the row `newest`.
        format!(
            "with listed as (select * from {schema}.members {filter}) \
             select digest, case when kind is null then digits end, total, listed.* \
             from (select sum(hashtextextended(concat_ws(' ', kind, token, overdue), 0)) digest \
                 from listed) summary \
             cross join (select string_agg((number % 10)::text, '' order by token) digits, \
                 sum(number) total from listed \
                 where kind in ('active', 'draining', 'replaced')) counts \
             left join listed on digest <> '{known}'"
        )
    }

    /// Reads the answer to [`query`](Self::query). `None` if it is malformed, or if `known` is too
    /// old to complete it.
    pub(crate) fn read(rows: &[Row], known: Option<&Self>, own_ttl: Duration) -> Option<Self> {
        let first = rows.first()?;
        if first.text(3).is_some() {
            return Self::parse(rows, own_ttl);
        }
        let total = first.text(2).unwrap_or("0").parse().ok()?;
        known?.with_counts(first.text(1).unwrap_or_default(), total)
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
        let mut listing = Self {
            digest: rows.first()?.text(0)?.parse().ok()?,
            ..Self::default()
        };
        let mut sessions = BTreeMap::new();
        let mut leader = None;
        let mut newest = Position::ZERO;
        let mut rules = Vec::new();
        let mut ends = Vec::new();
        let mut metadata = Vec::new();
        for row in rows {
            let token = row.number(4)?;
            let beats = row.number(5).unwrap_or(0);
            let ttl = Duration::from_millis(row.number(6).unwrap_or(0));
            let session = SessionToken::new(token);
            match row.text(3)? {
                kind @ ("active" | "draining") => {
                    let broker = row.text(8)?.parse().ok()?;
                    let draining = kind == "draining";
                    sessions.insert(session, MemberInfo { broker, draining });
                    rules.push((session, row.number(7)?.try_into().ok()?));
                    listing.leases.push(Lease { token, beats, ttl });
                    metadata.extend(row.text(10).map(|text| (session, text)));
                    listing.overdue = listing.overdue.max(row.is_true(9).then_some(ttl));
                }
                "replaced" => {
                    ends.push((session, SessionEnd::Replaced));
                    listing.leases.push(Lease { token, beats, ttl });
                }
                "expired" => ends.push((session, SessionEnd::Expired)),
                "closed" => ends.push((session, SessionEnd::Closed)),
                "leader" => {
                    let epoch = Epoch::new(row.number(5)?);
                    leader = Some(Leader { epoch, session });
                }
                "recovering" => {
                    let ttl = ttl.max(own_ttl);
                    // The first session after the recovery gets this token, and has no heartbeats
                    // yet. With an equal count it would inherit this lease's age, and expire at once.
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
