//! The uniform strategy: the busiest broker sheds a share of its difference to the idlest.

mod config;
mod extremes;
mod safe;

pub use config::Config;

use crate::ids::BrokerId;
use crate::planner::common::draft::Draft;
use crate::planner::common::model::{Estimator, Scoring};
use crate::planner::common::unsettled::UnreportedMoves;
use crate::planner::strategies::two_modes::two_modes;
use crate::planner::{BrokerLoad, KeepReason, Measure, StopReason, Trigger, Wanted, Weights};
use extremes::Extremes;

/// Sheds from the broker with the most messages, if it has far more than the one with the fewest: a
/// share of the difference, the biggest bundle that fits first. If messages do not differ enough,
/// the strategy compares bytes instead.
///
/// [`Mode::Reference`](crate::planner::Mode::Reference) decides like Apache Pulsar and leaves the
/// destination to placement. Only traffic counts, not the capacity of a broker. Bundles without
/// traffic leave with the others. Amounts are kept in 32 bits: traffic beyond 2 GiB per second is
/// not seen. [`Mode::Safe`](crate::planner::Mode::Safe), the default, differs:
///
/// - Amounts are exact, and any difference from a broker without traffic is large.
/// - If nothing can move by messages, the strategy tries bytes.
/// - Each bundle gets its destination before it leaves: among the brokers that are allowed to own
///   it, the one with the least traffic of that measure. It moves only if the sum of the squares of
///   both scores falls, whether CPU and memory follow messages or bytes.
/// - Bundles without traffic stay.
/// - A broker whose report does not show a move yet is excluded, for at most three rounds.
#[derive(Clone, Debug, Default)]
pub struct UniformShedder {
    config: Config,
    estimator: Estimator,
    unreported: UnreportedMoves,
}

two_modes!(UniformShedder as Uniform, _ => Scoring::by_resources(Weights::default()));

impl UniformShedder {
    fn decide_like_reference(&self, draft: &mut Draft<'_>) {
        let messages = Extremes::new(draft.brokers(), Measure::Messages);
        let bytes = Extremes::new(draft.brokers(), Measure::Bytes);
        let uneven = self.uneven(messages, bytes);
        for (broker, _) in draft.brokers() {
            let stopped = match uneven.and_then(|uneven| Some((uneven.measure, uneven.busiest?))) {
                Some((measure, (busiest, _))) => StopReason::NotTheBusiest {
                    measure,
                    busiest: busiest.clone(),
                },
                None => StopReason::EvenEnough {
                    messages_percent: messages.percent(),
                    bytes_factor: bytes.factor(),
                },
            };
            draft.stop(broker, stopped);
        }
        if let Some((uneven, busiest)) = uneven.and_then(|uneven| Some((uneven, uneven.busiest?))) {
            self.shed(draft, busiest, &uneven);
        }
    }

    /// Returns `messages` if the busiest and the idlest broker differ too much by messages, or else
    /// `bytes` if they differ too much by bytes. Returns `None` if the cluster is even by both
    /// measures. A threshold of zero turns its measure off.
    fn uneven<'a>(&self, messages: Extremes<'a>, bytes: Extremes<'a>) -> Option<Extremes<'a>> {
        let Config {
            messages_percent,
            bytes_factor,
            ..
        } = self.config;
        if messages_percent > 0.0 && messages.percent() > messages_percent {
            Some(messages)
        } else if bytes_factor > 0.0 && bytes.factor() > bytes_factor {
            Some(bytes)
        } else {
            None
        }
    }

    /// Sheds from the busiest broker.
    fn shed<'a>(
        &self,
        draft: &mut Draft<'a>,
        busiest: (&'a BrokerId, &'a BrokerLoad),
        extremes: &Extremes<'a>,
    ) {
        let measure = extremes.measure;
        let mut remaining = extremes.share(self.config.unload_ratio_max);
        let wanted = Wanted {
            measure,
            amount: f64::from(remaining),
            minimum: self.minimum(measure),
        };
        let trigger = Trigger::Busiest {
            measure,
            most: extremes.most,
            least: extremes.least,
        };
        draft.trigger(busiest.0, trigger);
        if wanted.amount < wanted.minimum {
            return draft.stop(busiest.0, StopReason::TooLittle { wanted });
        }
        let mut count = 0;
        let bundles_max = self.bundles_max();
        draft.shed(busiest, (measure, wanted.amount), |traffic| {
            if count >= bundles_max {
                return Some(KeepReason::CountReached);
            }
            let fits = traffic <= f64::from(remaining);
            if !fits {
                return Some(KeepReason::TooBig {
                    traffic,
                    remaining: f64::from(remaining),
                    measure,
                });
            }
            remaining = remaining.saturating_sub(truncated(traffic));
            count += 1;
            None
        });
    }

    /// Returns the least amount worth a move, per second.
    const fn minimum(&self, measure: Measure) -> f64 {
        match measure {
            Measure::Messages => self.config.message_rate_min,
            Measure::Bytes => self.config.throughput_min,
        }
    }

    fn bundles_max(&self) -> usize {
        self.config.bundles_max.unwrap_or(usize::MAX)
    }
}

/// Truncates a bundle's traffic to an integer, as Apache Pulsar does before subtracting it.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the reference truncates it to an integer, saturating"
)]
const fn truncated(traffic: f64) -> i32 {
    traffic as i32
}
