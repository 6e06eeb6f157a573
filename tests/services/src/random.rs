//! Seeded random numbers.

/// A SplitMix64 generator. It costs nothing to seed, so each bundle can have its own.
#[derive(Debug)]
pub struct Random(pub u64);

impl Random {
    /// Draws a uniformly distributed number of at least 0 and less than 1.
    pub fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ (bits >> 31)) >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Draws an exponentially distributed number with a mean of about 1, capped at 5.
    pub fn skewed(&mut self) -> f64 {
        (-(1.0 - self.uniform()).ln()).min(5.0)
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let index = (self.uniform() * choices.len() as f64) as usize;
        *choices.get(index).expect("there is a choice")
    }

    pub(crate) fn one_in(&mut self, count: u32) -> bool {
        self.uniform() * f64::from(count) < 1.0
    }
}
