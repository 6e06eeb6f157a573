//! Prepared bundles take turns. If all asked to be released at once, each would pause until the
//! brokers have worked through all the others.
//!
//! From a drained broker they arrive one at a time, until this broker has served one of them. So a
//! broker that cannot acquire interrupts one bundle, which then goes back.

use crate::ids::{BrokerId, BundleId, IdMap};
use crate::protocol::ownership::bundles::Stage;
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
    /// The drained brokers from which this one has acquired a bundle.
    pub(crate) proven_to: Vec<BrokerId>,
}

#[derive(Debug, Default)]
struct Source {
    arriving: usize,
    waiting: VecDeque<BundleId>,
    is_trial: bool,
}

impl Source {
    const fn has_room(&self) -> bool {
        self.arriving < if self.is_trial { 1 } else { ARRIVING_MAX }
    }
}

impl Arrivals {
    /// Whether it is the bundle's turn. If not, it waits for it.
    pub(crate) fn ask_turn(&mut self, bundle: &BundleId, from: &BrokerId, is_drain: bool) -> bool {
        let (_, has_turn) = self.bundles.entry(bundle.clone()).or_insert_with(|| {
            let source = self.sources.entry(from.clone()).or_default();
            source.is_trial = is_drain && !self.proven_to.contains(from);
            let has_turn = source.has_room();
            if has_turn {
                source.arriving += 1;
            } else {
                source.waiting.push_back(bundle.clone());
            }
            (from.clone(), has_turn)
        });
        *has_turn
    }

    /// The bundle has arrived, or does not come. Returns those that get their turn.
    pub(crate) fn end_turn(
        &mut self,
        bundle: &BundleId,
        stage: impl FnOnce() -> Option<Stage>,
    ) -> Vec<BundleId> {
        let mut admitted = Vec::new();
        let Some((from, true)) = self.bundles.get(bundle).cloned() else {
            return admitted;
        };
        let Some(source) = self.sources.get_mut(&from) else {
            return admitted;
        };
        match source.is_trial.then(stage).flatten() {
            Some(Stage::Acquiring { .. }) => return admitted,
            Some(Stage::Acquired { .. }) => {
                source.is_trial = false;
                self.proven_to.push(from.clone());
            }
            _ => {}
        }
        self.bundles.remove(bundle);
        source.arriving -= 1;
        while source.has_room()
            && let Some(next) = source.waiting.pop_front()
        {
            source.arriving += 1;
            self.bundles.insert(next.clone(), (from.clone(), true));
            admitted.push(next);
        }
        if source.arriving == 0 {
            self.sources.remove(&from);
        }
        admitted
    }
}
