//! Stateless random numbers: the same key gives the same number, in any order of calls.

use siphasher::sip::SipHasher13;
use std::hash::Hasher;

/// A stateless random number generator, which derives each number from the seed, a purpose, a
/// stream and an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::sim) struct KeyedRng {
    seed: u64,
}

impl KeyedRng {
    pub(in crate::sim) const fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// A uniformly distributed number in `[0, 1)`.
    pub(in crate::sim) fn unit(self, purpose: &str, stream: u64, index: u64) -> f64 {
        let mut hasher = SipHasher13::new_with_keys(self.seed, stream);
        hasher.write(purpose.as_bytes());
        hasher.write_u64(index);
        // An `f64` represents 53 bits exactly.
        (hasher.finish() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// A normally distributed number with mean 0 and standard deviation 1.
    pub(in crate::sim) fn normal(self, purpose: &str, stream: u64, index: u64) -> f64 {
        let first = 1.0 - self.unit(purpose, stream, index);
        let second = self.unit("angle", stream, index);
        (-2.0 * first.ln()).sqrt() * (std::f64::consts::TAU * second).cos()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_reproducible_and_well_distributed() {
        let rng = KeyedRng::new(7);
        assert_eq!(rng.unit("a", 1, 2), rng.unit("a", 1, 2));
        assert_ne!(rng.unit("a", 1, 2), rng.unit("b", 1, 2));
        assert_ne!(rng.unit("a", 1, 2), KeyedRng::new(8).unit("a", 1, 2));
        let count = 20_000;
        let units: f64 = (0..count).map(|at| rng.unit("a", 1, at)).sum();
        assert!((units / count as f64 - 0.5).abs() < 0.01);
        let normal = || (0..count).map(|at| rng.normal("a", 1, at));
        assert!((normal().sum::<f64>() / count as f64).abs() < 0.03);
        let squares: f64 = normal().map(|number| number * number).sum();
        assert!((squares / count as f64 - 1.0).abs() < 0.05);
    }
}
