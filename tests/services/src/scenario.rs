//! The service and the event that a seed stands for.

use crate::Random;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An ordinary service with two brokers, and one thing that happens to it. Times are in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Scenario {
    pub seed: u64,
    pub event: Event,
    /// The timeout of the event's command, or the length of the outage.
    pub seconds: u32,
    /// The service's write-back cache. With `None`, each request commits its write.
    pub cache: Option<Cache>,
    pub prepares: bool,
    /// The percentage of one pool that all requests together need. With 0 they only use the cache.
    pub load: u32,
    /// Whether the load consists of more and shorter requests.
    pub fast_requests: bool,
    pub connections: u16,
    /// If set, statements use the application's own pool, which refuses after this many seconds.
    pub own_pool_timeout: Option<f64>,
    pub bundles: u32,
    /// The mean time, in seconds, for which opening a bundle holds a connection.
    pub open_time: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The broker that owns all bundles closes.
    Close,
    /// The broker that owns all bundles is drained, and then closes.
    Drain,
    /// A second broker joins, and gets half of the bundles.
    Join,
    /// The only broker opens a second namespace.
    Namespace,
    /// A broker with half of the bundles stops without flushing.
    Crash,
    /// PostgreSQL shuts down cleanly, and starts again.
    Restart,
}

/// How a write-back service treats its cache.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cache {
    /// Whether `release` closes the cache before it flushes.
    pub closes: bool,
    /// Whether `release` repeats its flush until it succeeds or is fenced.
    pub retries: bool,
    pub flushes_on_timer: bool,
    /// The mean time, in seconds, for which the flush of `release` holds a connection.
    pub flush_time: f64,
}

impl Scenario {
    pub fn draw(seed: u64) -> Self {
        use Event::{Close, Crash, Drain, Join, Namespace, Restart};

        // Add new draws at the end, so that seeds keep their other properties.
        let mut random = Random(seed);
        let event = random.pick(&[Close, Close, Drain, Drain, Join, Namespace, Crash, Restart]);
        let has_cache = random.pick(&[true, true, false]);
        let load = random.pick(&[0, 5, 5, 60, 60, 150]);
        let connections = random.pick(&[2, 5, 5, 10, 10, 10, 16]);
        let bundles = random.pick(&[16, 32, 64, 128, 128, 256, 512]);
        let mut hook_time = || {
            // The hooks of all bundles together fill one pool for this long.
            let total = random.pick(&[0.5, 2.0, 5.0, 10.0]);
            (total * f64::from(connections) / f64::from(bundles)).min(1.0)
        };
        let open_time = hook_time();
        let flush_time = hook_time();
        Self {
            seed,
            event,
            load: if has_cache { load } else { load.max(5) },
            connections,
            bundles,
            open_time,
            seconds: match event {
                Close => 30,
                Drain => random.pick(&[30, 60, 300]),
                Restart => random.pick(&[2, 5, 12]),
                Join | Namespace | Crash => 60,
            },
            cache: has_cache.then(|| Cache {
                closes: false,
                retries: random.one_in(2),
                flushes_on_timer: random.one_in(2),
                flush_time,
            }),
            prepares: random.one_in(3),
            fast_requests: random.one_in(4),
            own_pool_timeout: Some(random.pick(&[1.0, 2.0])).filter(|_| random.one_in(3)),
        }
    }

    /// Makes `release` close the cache and retry its flush, if the service has a cache.
    pub fn with_safe_cache(mut self) -> Self {
        if let Some(cache) = &mut self.cache {
            cache.closes = true;
            cache.retries = true;
        }
        self
    }

    pub fn is_overloaded(&self) -> bool {
        self.load > 100
    }

    /// Requests per second. Most services get few, which saves CPU time.
    pub fn request_rate(&self) -> f64 {
        if self.fast_requests {
            10.0 * f64::from(self.connections)
        } else if self.load < 60 {
            10.0
        } else {
            2.0 * f64::from(self.connections)
        }
    }

    /// Returns the mean time, in seconds, for which a request holds a connection.
    pub fn request_time(&self) -> f64 {
        f64::from(self.load) / 100.0 * f64::from(self.connections) / self.request_rate()
    }

    /// Whether the event's timeout is at least three times what the slower hook needs for all bundles.
    pub(crate) fn has_ample_time(&self) -> bool {
        let flush_time = self.cache.map_or(0.0, |cache| cache.flush_time);
        let work = self.open_time.max(flush_time) * f64::from(self.bundles);
        f64::from(self.seconds) >= 3.0 * work / f64::from(self.connections)
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} ({} s), {} bundles",
            self.event, self.seconds, self.bundles
        )?;
        write!(f, ", {} connections", self.connections)?;
        if let Some(timeout) = self.own_pool_timeout {
            write!(f, ", own pool ({timeout} s)")?;
        }
        write!(f, ", load {} % at {}/s", self.load, self.request_rate())?;
        let hook = if self.prepares { "prepare" } else { "acquire" };
        write!(f, ", {hook} {:.2} s", self.open_time)?;
        let Some(cache) = self.cache else {
            return write!(f, ", write-through");
        };
        write!(f, ", flush {:.2} s", cache.flush_time)?;
        for (is_set, name) in [
            (cache.closes, "closes"),
            (cache.retries, "retries"),
            (cache.flushes_on_timer, "timer"),
        ] {
            if is_set {
                write!(f, ", {name}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_seeds_hand_over_caches_with_each_kind_of_pool_and_request() {
        let kinds: std::collections::BTreeSet<_> = (0..60)
            .map(Scenario::draw)
            .filter(|it| it.cache.is_some())
            .filter(|it| matches!(it.event, Event::Close | Event::Drain | Event::Join))
            .map(|it| (it.own_pool_timeout.is_some(), it.fast_requests))
            .collect();
        assert_eq!(kinds.len(), 4, "{kinds:?}");
    }
}
