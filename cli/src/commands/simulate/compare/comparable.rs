//! The runs of a comparison that can be compared, also if it was interrupted.

use crate::Error;
use crate::text::count;
use crate::trials::{End, Run, Variant};
use deedbook::sim::measures::History;
use std::time::Duration;

/// The runs that can be compared.
#[derive(Debug)]
pub(super) struct Comparable {
    /// The seeds that every remaining variant was run with.
    pub(super) seeds: Vec<u64>,
    /// The indices of the remaining variants, in order.
    pub(super) variants: Vec<usize>,
    pub(super) histories: Vec<(Run, History)>,
    /// What was omitted, in words.
    pub(super) notes: Vec<String>,
}

impl Comparable {
    /// Selects the runs of those seeds that every variant has completed. `executed` must be sorted
    /// by seed. If no run of the first seed is complete, uses that seed's runs, cut to the length
    /// of the shortest.
    ///
    /// # Errors
    ///
    /// [`Error::Interrupted`] if nothing can be compared.
    pub(super) fn new(
        variants: &[Variant],
        executed: Vec<(Run, (History, End))>,
    ) -> Result<Self, Error> {
        let first = executed.first().map_or(0, |(run, _)| run.seed);
        let ended = |(_, (_, end)): &&(Run, (History, End))| *end == End::Whole;
        let mut whole: Vec<Run> = executed.iter().filter(ended).map(|(run, _)| *run).collect();
        let mut notes = Vec::new();
        let mut rounds = usize::MAX;
        if !whole.iter().any(|run| run.seed == first) {
            let begun = executed.iter().filter(|(run, _)| run.seed == first);
            let begun: Vec<_> = begun
                .map(|(run, (history, _))| (*run, history.moments.len()))
                .collect();
            rounds = begun.iter().map(|(_, rounds)| *rounds).min().unwrap_or(0);
            whole = begun.into_iter().map(|(run, _)| run).collect();
            let rounds = count(rounds, "round");
            notes.push(format!(
                "stopped before any run was complete: only the first {rounds} are compared"
            ));
        }
        let has = |seed, variant| whole.contains(&Run { seed, variant });
        let (kept, left): (Vec<usize>, Vec<usize>) =
            (0..variants.len()).partition(|&variant| has(first, variant));
        if kept.is_empty() || rounds == 0 {
            return Err(Error::Interrupted);
        }
        let left = left.into_iter().filter_map(|variant| variants.get(variant));
        notes.extend(left.map(|left| format!("{} did not run and is omitted", left.name)));
        let mut seeds: Vec<u64> = whole.iter().map(|run| run.seed).collect();
        seeds.dedup();
        seeds.retain(|&seed| kept.iter().all(|&variant| has(seed, variant)));
        let wanted = |(run, _): &(Run, _)| seeds.contains(&run.seed) && has(run.seed, run.variant);
        let histories = executed.into_iter().filter(wanted);
        let histories = histories.map(|(run, (mut history, _))| {
            history.truncate(rounds);
            (run, history)
        });
        Ok(Self {
            histories: histories.collect(),
            variants: kept,
            seeds,
            notes,
        })
    }

    /// Makes all runs as long as the longest. A run ends when its cluster has settled, so a quick
    /// strategy would otherwise have fewer good rounds in its averages than a slow one.
    pub(super) fn aligned(mut self, interval: Duration) -> Self {
        let lengths = self
            .histories
            .iter()
            .map(|(_, history)| history.moments.len());
        let rounds = lengths.max().unwrap_or(0);
        for (_, history) in &mut self.histories {
            history.extend_to(rounds, interval);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use deedbook::planner::{Mode, Strategy};
    use deedbook::sim::measures::{Cost, Moment};

    fn variants() -> Vec<Variant> {
        let strategies = [Strategy::Avg, Strategy::Global].into_iter();
        strategies
            .map(|strategy| Variant::new(strategy.settings(Mode::Safe), None))
            .collect()
    }

    fn executed(seed: u64, variant: usize, rounds: u32, end: End) -> (Run, (History, End)) {
        let moment = |round| Moment {
            round,
            at: Duration::ZERO,
            standings: Vec::new(),
            cost: Cost::default(),
        };
        let history = History {
            moments: (1..=rounds).map(moment).collect(),
            ..History::default()
        };
        (Run { seed, variant }, (history, end))
    }

    fn lengths(kept: &Comparable) -> Vec<(u64, usize, usize)> {
        let histories = kept.histories.iter();
        histories
            .map(|(run, history)| (run.seed, run.variant, history.moments.len()))
            .collect()
    }

    #[test]
    fn only_seeds_of_all_variants_are_compared() {
        let runs = vec![
            executed(7, 0, 9, End::Whole),
            executed(7, 1, 9, End::Whole),
            executed(8, 0, 9, End::Whole),
            executed(8, 1, 4, End::Cut),
        ];
        let kept = Comparable::new(&variants(), runs).unwrap();
        assert_eq!(kept.seeds, [7]);
        assert_eq!(lengths(&kept), [(7, 0, 9), (7, 1, 9)]);
        assert!(kept.notes.is_empty());
    }

    #[test]
    fn incomplete_runs_are_compared_up_to_the_shortest() {
        let runs = vec![executed(7, 0, 5, End::Cut), executed(7, 1, 3, End::Cut)];
        let kept = Comparable::new(&variants(), runs).unwrap();
        assert_eq!(lengths(&kept), [(7, 0, 3), (7, 1, 3)]);
        assert!(kept.notes[0].contains("first 3 rounds"), "{:?}", kept.notes);
    }

    #[test]
    fn variant_that_did_not_run_is_omitted_and_named() {
        let runs = vec![executed(7, 0, 9, End::Whole), executed(7, 1, 3, End::Cut)];
        let kept = Comparable::new(&variants(), runs).unwrap();
        assert_eq!((kept.variants.len(), kept.seeds.len()), (1, 1));
        assert_eq!(kept.notes, ["global did not run and is omitted"]);
        let nothing = Comparable::new(&variants(), Vec::new());
        assert!(matches!(nothing, Err(Error::Interrupted)));
    }
}
