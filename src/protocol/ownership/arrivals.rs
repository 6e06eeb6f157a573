//! Prepared bundles take turns. If all asked to be released at once, each would pause until the
//! brokers have worked through all the others.

use crate::ids::{BrokerId, BundleId, IdMap};
use std::collections::VecDeque;

/// The most prepared bundles on their way from one broker to this one.
const ARRIVING_MAX: usize = 500;

/// The prepared bundles, from the end of their hook until this broker owns them.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// The source of each, and whether it is its turn.
    bundles: IdMap<BundleId, (BrokerId, bool)>,
    /// A source with slow hooks holds up no other.
    sources: IdMap<BrokerId, Source>,
}

#[derive(Debug, Default)]
struct Source {
    arriving: usize,
    waiting: VecDeque<BundleId>,
}

impl Arrivals {
    /// Whether it is the bundle's turn. If not, it waits for it.
    pub(crate) fn ask_turn(&mut self, bundle: &BundleId, from: &BrokerId) -> bool {
        let (_, has_turn) = self.bundles.entry(bundle.clone()).or_insert_with(|| {
            let source = self.sources.entry(from.clone()).or_default();
            let has_turn = source.arriving < ARRIVING_MAX;
            if has_turn {
                source.arriving += 1;
            } else {
                source.waiting.push_back(bundle.clone());
            }
            (from.clone(), has_turn)
        });
        *has_turn
    }

    /// The bundle has arrived, or does not come. Returns the one that gets its turn.
    pub(crate) fn end_turn(&mut self, bundle: &BundleId) -> Option<BundleId> {
        self.bundles.get(bundle).filter(|(_, has_turn)| *has_turn)?;
        let (from, _) = self.bundles.remove(bundle)?;
        let source = self.sources.get_mut(&from)?;
        let next = source.waiting.pop_front();
        match &next {
            Some(next) => _ = self.bundles.insert(next.clone(), (from, true)),
            None if source.arriving == 1 => _ = self.sources.remove(&from),
            None => source.arriving -= 1,
        }
        next
    }
}
