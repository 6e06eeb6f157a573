//! The lasting traffic of a single bundle, for callers that have no reports of whole brokers.

use super::level::{Level, Smoothing};
use crate::clock::Tick;
use crate::planner::Traffic;

/// A moving average of one bundle's traffic. Unlike the strategies' estimator, it does not restart
/// at a sudden change, because only a strategy's hit counts can tell such a change from a burst.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AverageTraffic {
    messages: Level,
    bytes: Level,
    measured_at: Tick,
}

impl AverageTraffic {
    pub(crate) fn new(measured_at: Tick, sample: Traffic) -> Self {
        Self {
            messages: Level::new(sample.messages()),
            bytes: Level::new(sample.bytes()),
            measured_at,
        }
    }

    /// Adds a sample, unless an earlier round has seen it already. The time since the previous
    /// sample is multiplied by `speedup`.
    pub(crate) fn record(&mut self, measured_at: Tick, sample: Traffic, speedup: u32) {
        if measured_at <= self.measured_at {
            return;
        }
        let elapsed = measured_at.since(self.measured_at);
        let smoothing = Smoothing::after(Some(elapsed.saturating_mul(speedup)));
        self.messages.average(sample.messages(), smoothing);
        self.bytes.average(sample.bytes(), smoothing);
        self.measured_at = measured_at;
    }

    /// Returns the average traffic, with both directions counted as incoming.
    pub(crate) fn get(&self) -> Traffic {
        Traffic {
            message_rate_in: self.messages.value(),
            throughput_in: self.bytes.value(),
            ..Traffic::default()
        }
    }
}
