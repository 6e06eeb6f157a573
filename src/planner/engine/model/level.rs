//! Separates sustained load from bursts in a series of samples.

/// A bundle whose amount changes by more than this factor has jumped.
const JUMP_FACTOR: f64 = 1.6;

/// A background that changes by more than this many points has jumped.
const JUMP_POINTS: f64 = 9.0;

/// This many steady rounds offset one round of a burst.
const STEADY_ROUNDS: u16 = 4;

/// After this many bursts without enough steady rounds between them, bursts count as load.
const BURSTS_MAX: u16 = 3;

/// The share of a remembered burst that is left after a steady round.
const BURST_DECAY: f64 = 0.998;

/// How samples become a level.
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Smoothing {
    /// The share of its history in a level.
    pub(in crate::planner) history_ratio: f64,
    /// A jump counts once it has lasted longer; 0: jumps are samples like others.
    pub(in crate::planner) burst_rounds: u16,
    /// The same for a background.
    pub(in crate::planner) background_rounds: u16,
}

/// The lasting part of an amount. Small, because each bundle has one in each dimension.
#[derive(Clone, Copy, Debug)]
pub(super) struct Level {
    /// Not a number before the first sample.
    value: f32,
    /// For how many rounds in a row samples were far from the value.
    jumped: u16,
    /// Grows in bursts, and falls in steady rounds.
    volatility: u16,
}

/// A broker's usage apart from its bundles: other programs, and the error of inferred amounts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Background {
    level: Level,
    /// The height of the current burst.
    burst: f64,
    /// The typical height of past bursts.
    bursts: f64,
}

impl Default for Level {
    fn default() -> Self {
        Self {
            value: f32::NAN,
            jumped: 0,
            volatility: 0,
        }
    }
}

impl Level {
    pub(super) fn value(self) -> f64 {
        if self.value.is_nan() {
            0.0
        } else {
            self.value.into()
        }
    }

    /// Whether the last sample was set aside as a burst.
    pub(super) const fn is_held(self) -> bool {
        self.jumped > 0
    }

    /// Records the amount of a bundle.
    #[inline]
    pub(super) fn observe(&mut self, sample: f64, smoothing: Smoothing) {
        let value = f64::from(self.value);
        // The first sample is not a jump: comparisons with its missing value fail.
        if sample > value * JUMP_FACTOR || sample * JUMP_FACTOR < value {
            self.jump(sample, smoothing);
        } else {
            self.follow(sample, smoothing);
        }
    }

    fn jump(&mut self, sample: f64, smoothing: Smoothing) {
        let rounds = smoothing.burst_rounds;
        let restless = rounds.saturating_mul(STEADY_ROUNDS * BURSTS_MAX);
        self.volatility = self
            .volatility
            .saturating_add(STEADY_ROUNDS)
            .min(restless.saturating_mul(2));
        if self.value.is_nan() || self.volatility >= restless {
            self.follow(sample, smoothing);
        } else if self.jumped < rounds {
            self.jumped += 1;
        } else {
            (self.value, self.jumped) = (sample as f32, 0);
        }
    }

    fn follow(&mut self, sample: f64, smoothing: Smoothing) {
        let history = if self.value.is_nan() {
            0.0
        } else {
            smoothing.history_ratio
        };
        self.value = (sample + (self.value() - sample) * history) as f32;
        self.jumped = 0;
        self.volatility = self.volatility.saturating_sub(1);
    }
}

impl Background {
    pub(super) fn value(&self) -> f64 {
        self.level.value()
    }

    /// Returns the usual height of its bursts. A much higher one counts at once.
    pub(super) fn burst_height(&self) -> f64 {
        if self.bursts < self.burst / 2.0 {
            self.burst
        } else {
            self.bursts
        }
    }

    /// Records a sample of a broker with `slope` points per unit.
    pub(super) fn observe(&mut self, sample: f64, slope: f64, smoothing: Smoothing) {
        let smoothing = Smoothing {
            burst_rounds: smoothing.background_rounds,
            ..smoothing
        };
        let rise = sample - self.value();
        if rise * slope > JUMP_POINTS {
            self.level.jump(sample, smoothing);
            self.burst = if self.level.is_held() {
                self.burst.max(rise)
            } else {
                0.0
            };
            return;
        }
        let is_steady =
            self.level.volatility < smoothing.burst_rounds.saturating_mul(STEADY_ROUNDS * 2);
        if rise * slope < -JUMP_POINTS && is_steady {
            // A decrease counts immediately. Otherwise a broker would keep shedding after its load
            // has left.
            self.level.value = f32::NAN;
        }
        self.level.follow(sample, smoothing);
        self.bursts = match std::mem::take(&mut self.burst) {
            0.0 => self.bursts * BURST_DECAY,
            burst if self.bursts < burst / 2.0 => burst,
            burst => f64::midpoint(self.bursts, burst),
        };
    }
}
