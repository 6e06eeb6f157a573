//! A leader on a real server whose clock can skip hours, so that tests can use the default policy.

use super::horizon;
use crate::{TIMEOUT, until};
use deedbook::channel::Builder;
use deedbook::clock::{BootClock, Clock, ManualClock, Tick};
use deedbook::ids::Epoch;
use deedbook::log::ReadError;
use deedbook::{BundleId, Channel, Cluster, KeyRange};
use std::sync::Arc;
use std::time::Duration;

/// The session TTL for a [`Leader`], which outlasts the time that it skips.
pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

pub struct Leader {
    pub channel: Channel,
    pub cluster: Cluster,
    skipped: ManualClock,
}

#[derive(Debug)]
struct SkippingClock(ManualClock);

impl Clock for SkippingClock {
    fn now(&self) -> Tick {
        BootClock.now().after(self.0.now().since(Tick::ZERO))
    }
}

impl Leader {
    /// Starts the broker `leader`, and waits until it leads.
    pub fn start(engine: &Cluster, configure: impl FnOnce(Builder) -> Builder) -> Self {
        let skipped = ManualClock::default();
        let clock = Arc::new(SkippingClock(skipped.clone()));
        let cluster = Cluster::on(engine.log().clone(), engine.registry().clone(), clock);
        let cluster = cluster.loads_in(engine.loads().clone());
        let builder = Channel::join(cluster.clone(), "leader".parse().unwrap());
        let channel = configure(builder).start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        until("the leader has written its first entries", || {
            channel.read(|table| {
                table.facts().epoch != Epoch::default() && table.facts().rules_version > 1
            })
        });
        Self {
            channel,
            cluster,
            skipped,
        }
    }

    /// Advances the clock, and returns when the broker has noticed that.
    pub fn skip_minutes(&self, minutes: u64) {
        self.skipped.advance(Duration::from_secs(60 * minutes));
        let absent = BundleId::new("absent/bundle".parse().unwrap(), KeyRange::FULL);
        // The second lookup is answered after the periodic work that follows the first.
        for _ in 0..2 {
            assert!(self.channel.owner(&absent).wait_result().is_err());
        }
    }

    /// Makes a change, and skips hours until the leader has written a snapshot and trimmed the log.
    pub fn compact_after(&self, change: impl FnOnce()) {
        let before = horizon(&self.cluster);
        change();
        until("the log is compacted", || {
            self.skip_minutes(60);
            matches!(
                self.cluster.log().tail(before),
                Err(ReadError::Trimmed { .. })
            )
        });
    }
}
