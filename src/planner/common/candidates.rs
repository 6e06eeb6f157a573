//! The bundles that a broker may shed, biggest first.

use super::kept_bundles::KeptBundles;
use crate::ids::BundleId;
use crate::planner::{BrokerLoad, BundleLoad, KeepReason, Measure};

/// A bundle of known load, with its traffic in the requested measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) bundle: &'a BundleId,
    pub(crate) load: &'a BundleLoad,
    pub(crate) traffic: f64,
    /// Whether all the bundle's traffic rates are valid. This is computed while the report is read
    /// sequentially.
    pub(crate) is_sound: bool,
}

/// A cursor over a broker's bundles, in descending order of traffic.
#[derive(Debug)]
pub(crate) struct Candidates<'a> {
    /// The remaining bundles, the one with the most traffic first.
    sorted: std::vec::IntoIter<Candidate<'a>>,
    /// Whether `next` also returns bundles above its size limit, so that the plan can say why they
    /// stay.
    all: bool,
}

impl<'a> Candidates<'a> {
    /// Sorts a broker's bundles by traffic. Bundles of unknown load are left out, and recorded in
    /// `kept_bundles`.
    pub(crate) fn new(
        broker_load: &'a BrokerLoad,
        measure: Measure,
        kept_bundles: &mut KeptBundles,
    ) -> Self {
        let mut known = Vec::with_capacity(broker_load.bundles.len());
        for (bundle, load) in &broker_load.bundles {
            match load {
                Some(load) => known.push(Candidate {
                    bundle,
                    load,
                    traffic: measure.of(&load.short_term),
                    is_sound: load.short_term.is_sound(),
                }),
                None => kept_bundles.add(bundle, KeepReason::NoData),
            }
        }
        Self {
            sorted: biggest_first(&known, |candidate| candidate.traffic).into_iter(),
            all: kept_bundles.is_explained(),
        }
    }

    /// Returns the biggest bundle not returned yet; ties are broken by name. Permanently skips
    /// bundles with more traffic than `most`, unless the plan records why each bundle stays.
    pub(crate) fn next(&mut self, most: f64) -> Option<Candidate<'a>> {
        self.sorted.find(|one| self.all || one.traffic <= most)
    }
}

/// Sorts by descending size; equal ones keep their order.
pub(crate) fn biggest_first<T: Copy>(all: &[T], size: impl Fn(&T) -> f64) -> Vec<T> {
    // Plain integers sort several times faster: the leading bits of the size, then the index.
    let index_bits = (all.len() as u64).next_power_of_two() - 1;
    let keys = (0..)
        .zip(all)
        .map(|(index, item)| !size(item).to_bits() & !index_bits | index);
    let mut keys: Vec<u64> = keys.collect();
    keys.sort_unstable();
    let mut sorted = Vec::with_capacity(all.len());
    sorted.extend(
        keys.iter()
            .filter_map(|key| all.get((key & index_bits) as usize)),
    );
    // This exact sort takes only one pass, unless sizes are negative or differ in their last bits
    // only.
    sorted.sort_by(|a, b| size(b).total_cmp(&size(a)));
    sorted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{KeyRange, Namespace};

    #[test]
    fn sort_is_exact_for_close_or_negative_sizes() {
        let sizes = [1.0, -2.0, 1.0_f64.next_up(), 0.0, 1.0, -1.0, f64::INFINITY];
        let sorted = biggest_first(&[0, 1, 2, 3, 4, 5, 6], |index: &usize| sizes[*index]);
        assert_eq!(sorted, [6, 2, 0, 4, 3, 5, 1]);
    }

    /// Bundles that fit come in the same order, whether or not the others are returned too.
    #[test]
    fn candidate_order_is_independent_of_the_size_limit() {
        let namespace = Namespace::new("t/n").unwrap();
        let mut broker = BrokerLoad::default();
        for at in 0..1000 {
            let mut load = BundleLoad::default();
            // Five of each size, in no order.
            load.short_term.message_rate_in = f64::from((at * 7919_u32) % 200);
            let range = KeyRange::new(at, at + 1).unwrap();
            let bundle = BundleId::new(namespace.clone(), range);
            broker.bundles.insert(bundle, Some(load));
        }
        let taken = |explained| {
            let mut kept_bundles = KeptBundles::new(explained, 0);
            let mut candidates = Candidates::new(&broker, Measure::Messages, &mut kept_bundles);
            let mut remaining = 5000.0;
            let mut taken = Vec::new();
            while let Some(next) = candidates.next(remaining) {
                if next.traffic <= remaining {
                    remaining -= next.traffic;
                    taken.push((next.traffic, next.bundle));
                }
            }
            taken
        };
        let expected = taken(true);
        assert_eq!(expected, taken(false));
        let mut sorted = expected.clone();
        sorted.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
        assert_eq!(expected, sorted);
        assert!(expected.len() > 25, "{expected:?}");
    }
}
