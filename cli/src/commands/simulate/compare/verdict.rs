//! Which strategy does best, in a sentence or two.

use super::output::VariantOutput;
use super::performance::Performance;
use crate::judge::Gain;
use crate::measures::shown;

/// Returns the verdict, and the index of the best strategy if one is clearly the best.
pub(super) fn judge(variants: &[VariantOutput]) -> (String, Option<usize>) {
    let mut order: Vec<(usize, &VariantOutput)> = variants.iter().enumerate().collect();
    order.sort_by(|(_, one), (_, other)| {
        one.performance.cost().total_cmp(&other.performance.cost())
    });
    let Some((first, leader)) = order.first().copied() else {
        return (String::new(), None);
    };
    let order = order.into_iter().map(|(_, performance)| performance);
    let gain_over =
        |other: &VariantOutput| Gain::new(&other.performance.costs, &leader.performance.costs);
    let (beaten, level): (Vec<_>, Vec<_>) = order.partition(|other| gain_over(other).is_clear());
    let [spread, moved] = figures(&level);
    let moves = |moved: &str| match moved {
        "0" => "nothing moves".to_owned(),
        moved => format!("{moved} % of all traffic moves"),
    };
    let result = format!(
        "the brokers are {spread} points apart on average, and {}",
        moves(&moved)
    );
    let next = beaten.first().map_or_else(String::new, |next| {
        let [spread, moved] = figures(&[next]);
        format!(
            " Next is {}: {spread} points, and {}.",
            next.name,
            moves(&moved)
        )
    });
    let names: Vec<&str> = level
        .iter()
        .map(|performance| performance.name.as_str())
        .collect();
    match names.as_slice() {
        [only] if beaten.is_empty() => (format!("With {only} {result}."), None),
        [best] => (format!("{best} does best: {result}.{next}"), Some(first)),
        [names @ .., last] => {
            let names = names.join(", ");
            let verdict = if level.iter().all(|other| gain_over(other).is_negligible()) {
                format!("{names} and {last} do equally well: {result}.{next}")
            } else {
                let seeds = leader.performance.costs.len();
                // Four times the seeds halve the standard error.
                let more = 4 * seeds;
                format!(
                    "{seeds} seeds cannot tell {names} and {last} apart; try --seeds {more}. \
                     With these strategies {result}.{next}"
                )
            };
            (verdict, None)
        }
        [] => (String::new(), None),
    }
}

/// Formats the spread and the moved traffic of these strategies, each as a number or a range.
fn figures(variants: &[&VariantOutput]) -> [String; 2] {
    let getters: [fn(&Performance) -> Option<f64>; 2] = [
        |performance| performance.spread,
        |performance| performance.moved,
    ];
    getters.map(|getter| {
        let values = || {
            variants
                .iter()
                .filter_map(|variant| getter(&variant.performance))
        };
        let least = shown(values().reduce(f64::min));
        let greatest = shown(values().reduce(f64::max));
        if least == greatest {
            least
        } else {
            format!("{least} to {greatest}")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trials::Variant;
    use deedbook::planner::{Mode, Strategy};

    /// Builds the output of a strategy with the given cost for each seed.
    fn variant(name: &str, costs: &[f64], moved: f64) -> VariantOutput {
        let variant = Variant {
            name: name.to_owned(),
            ..Variant::new(Strategy::Avg.settings(Mode::Safe), None)
        };
        let mut output = VariantOutput::new(&variant, &[], &[], 1.0);
        output.performance = Performance {
            costs: costs.to_vec(),
            spread: Some(costs[0] * 2.0),
            moved: Some(moved),
            spreads: Vec::new(),
        };
        output
    }

    #[test]
    fn winner_is_named_with_the_runner_up() {
        let slow = variant("slow", &[9.0, 9.5], 50.0);
        let quick = variant("quick", &[4.0, 4.5], 120.0);
        let (verdict, best) = judge(&[slow, quick]);
        let expected = "quick does best: the brokers are 8 points apart on average, and 120 % of \
                        all traffic moves. Next is slow: 18 points, and 50 % of all traffic moves.";
        assert_eq!((verdict.as_str(), best), (expected, Some(1)));
    }

    #[test]
    fn tie_has_no_winner() {
        // The first one is ahead by less than anyone would see.
        let a = variant("a", &[4.0, 4.0, 4.0], 0.0);
        let b = variant("b", &[4.1, 4.1, 4.1], 0.0);
        let c = variant("c", &[4.2, 3.9, 4.1], 0.0);
        let (verdict, best) = judge(&[a, b, c]);
        let expected = "a, c and b do equally well: the brokers are 8 to 8.4 points apart on \
                        average, and nothing moves.";
        assert_eq!((verdict.as_str(), best), (expected, None));
    }

    #[test]
    fn difference_that_varies_between_seeds_is_no_tie() {
        // The mean gains are 6 and 0 points, with standard errors of 5.5 and 2.1.
        for costs in [[5.0, 4.0, 21.0], [5.0, 0.0, 7.0]] {
            let steady = variant("a", &[4.0, 4.0, 4.0], 0.0);
            let (verdict, best) = judge(&[steady, variant("b", &costs, 0.0)]);
            let expected = "3 seeds cannot tell a and b apart; try --seeds 12. With these \
                            strategies the brokers are 8 to 10 points apart on average, and \
                            nothing moves.";
            assert_eq!((verdict.as_str(), best), (expected, None));
        }
    }

    #[test]
    fn single_strategy_is_not_called_a_winner() {
        let (verdict, best) = judge(&[variant("avg", &[3.0], 10.0)]);
        let expected = "With avg the brokers are 6 points apart on average, and 10 % of all \
                        traffic moves.";
        assert_eq!((verdict.as_str(), best), (expected, None));
        assert_eq!(judge(&[]), (String::new(), None));
    }
}
