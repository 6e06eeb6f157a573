//! The safe mode of the uniform strategy.

use super::UniformShedder;
use crate::planner::common::demand::Demand;
use crate::planner::common::rebalancer::{Participant, Rank, Rebalancer};
use crate::planner::{Measure, StopReason, Trigger};

/// The most and the least traffic of all participants, in exact numbers; ties are broken by name.
#[derive(Clone, Copy, Debug)]
struct Spread<'a> {
    measure: Measure,
    busiest: Participant<'a>,
    /// The traffic of the busiest broker, in messages or bytes per second.
    most: f64,
    /// The traffic of the idlest broker, in messages or bytes per second.
    least: f64,
}

impl<'a> Spread<'a> {
    /// Finds the most and the least traffic among `participants`. Returns `None` if there are none.
    fn new(participants: &[Participant<'a>], measure: Measure) -> Option<Self> {
        let traffic = |participant: &Participant<'_>| measure.of(&participant.traffic);
        let more = |a: Participant<'a>, b: &Participant<'a>| {
            if traffic(b) > traffic(&a) { *b } else { a }
        };
        let first = *participants.first()?;
        let busiest = participants.iter().skip(1).fold(first, more);
        Some(Self {
            measure,
            busiest,
            most: traffic(&busiest),
            least: participants
                .iter()
                .map(traffic)
                .fold(f64::INFINITY, f64::min),
        })
    }

    /// Returns the busiest broker's traffic divided by the idlest one's.
    fn factor(&self) -> f64 {
        if self.most > self.least {
            self.most / self.least
        } else {
            1.0
        }
    }

    /// Returns by how many percent the busiest broker's traffic exceeds the idlest one's.
    fn percent(&self) -> f64 {
        (self.factor() - 1.0) * 100.0
    }
}

impl UniformShedder {
    pub(super) fn decide_safely(&self, rebalancer: &mut Rebalancer<'_>) {
        let participants = rebalancer.participants().to_vec();
        let spread = |measure| Spread::new(&participants, measure);
        let (Some(messages), Some(bytes)) = (spread(Measure::Messages), spread(Measure::Bytes))
        else {
            return;
        };
        let due: Vec<_> = [messages, bytes]
            .into_iter()
            .filter(|spread| self.is_due(spread))
            .collect();
        for participant in &participants {
            let stopped = match due.first() {
                Some(spread) => StopReason::NotTheBusiest {
                    measure: spread.measure,
                    busiest: spread.busiest.broker.id.clone(),
                },
                None => StopReason::EvenEnough {
                    messages_percent: messages.percent(),
                    bytes_factor: bytes.factor(),
                },
            };
            rebalancer.draft.stop(participant.broker.id, stopped);
        }
        if due
            .iter()
            .any(|spread| self.relieve(rebalancer, spread) > 0.0)
        {
            return;
        }
        // A busiest broker that cannot shed must not hold up the others.
        for spread in due {
            let mut others = Vec::from_iter(participants.iter().map(|&busiest| Spread {
                busiest,
                most: spread.measure.of(&busiest.traffic),
                ..spread
            }));
            others
                .retain(|other| other.busiest.index != spread.busiest.index && self.is_due(other));
            others.sort_by(|a, b| b.most.total_cmp(&a.most));
            if others
                .iter()
                .any(|other| self.relieve(rebalancer, other) > 0.0)
            {
                return;
            }
        }
    }

    fn is_due(&self, spread: &Spread<'_>) -> bool {
        let (lead, limit) = match spread.measure {
            Measure::Messages => (spread.percent(), self.config.messages_percent),
            Measure::Bytes => (spread.factor(), self.config.bytes_factor),
        };
        limit > 0.0 && lead > limit
    }

    /// Sheds from the busiest broker. Returns the traffic shed, per second.
    fn relieve<'a>(&self, rebalancer: &mut Rebalancer<'a>, spread: &Spread<'a>) -> f64 {
        let Spread {
            measure,
            busiest,
            most,
            least,
        } = *spread;
        let trigger = Trigger::Busiest {
            measure,
            most,
            least,
        };
        let amount = (most - least) * self.config.unload_ratio_max;
        let demand = Demand {
            measure,
            minimum: self.minimum(measure),
            amount,
            // A lower ratio is a limit that the user has chosen.
            may_overshoot: self.config.unload_ratio_max >= 0.5,
            enough: amount,
            bundles_max: self.bundles_max(),
            limit_points: f64::INFINITY,
        };
        rebalancer.rank_by(Rank::Traffic(measure));
        rebalancer.relieve(&busiest, trigger, demand)
    }
}
