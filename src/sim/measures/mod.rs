//! Measures how a strategy handles a cluster: round by round, and in total.

mod history;

pub use history::{BrokerScore, Cost, History, Moment, Moved};

#[doc(hidden)]
#[deprecated(note = "renamed to `BrokerScore`")]
pub use BrokerScore as Standing;

/// The largest difference between brokers' scores, in percentage points, at which a cluster counts
/// as evenly loaded. It equals the default low threshold of the `avg` strategy.
pub const EVEN_POINTS: f64 = 15.0;

/// A bound on how evenly any strategy could have balanced each round of a run.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Ideal {
    /// For each round, a lower bound on the spread (the highest broker score minus the lowest) of
    /// any assignment of bundles, in percentage points. The bound respects constraints and ignores
    /// the cost of moves.
    pub spreads: Vec<f64>,
}

impl Ideal {
    /// Returns the ideal value of the measure `spread`, `spread_max`, `even` or `nearly_even`.
    /// Returns `None` for any other measure, or if there are no rounds.
    #[must_use]
    pub fn of(&self, measure: &Measure) -> Option<f64> {
        let spreads = self.spreads.iter().copied();
        match measure.name {
            "spread" => mean(spreads),
            "spread_max" => spreads.reduce(f64::max),
            "even" => within(spreads, EVEN_POINTS),
            "nearly_even" => within(spreads, 20.0),
            _ => None,
        }
    }

    /// Returns by how many percentage points the [spread](Moment::spread) in `history` exceeded the
    /// ideal, on average over the rounds. Returns `None` if no round can be compared.
    #[must_use]
    pub fn lost(&self, history: &History) -> Option<f64> {
        let rounds = history.moments.iter().zip(&self.spreads);
        mean(rounds.filter_map(|(moment, least)| Some((moment.spread()? - least).max(0.0))))
    }

    /// Returns the percentage of rounds in which the run's load was even (see [`EVEN_POINTS`]),
    /// counting only the rounds in which an even load was possible; `None` if there were none.
    #[must_use]
    pub fn even_of_possible(&self, history: &History) -> Option<f64> {
        let rounds = history.moments.iter().zip(&self.spreads);
        let possible = rounds.filter(|(_, least)| **least <= EVEN_POINTS);
        within(
            possible.filter_map(|(moment, _)| moment.spread()),
            EVEN_POINTS,
        )
    }
}

/// A statistic by which runs are compared, such as the number of moves. It is computed from a run's
/// [`History`].
#[derive(Clone, Copy, Debug)]
pub struct Measure {
    /// The measure's name, the same in every release.
    pub name: &'static str,
    /// A short description of what is measured.
    pub title: &'static str,
    /// The unit of the measure's values, such as `"%"` or `"min"`. It is empty for counts.
    pub unit: &'static str,
    /// Whether lower or higher values of this measure are better.
    pub better: Better,
    /// Whether the measure also applies to a single round.
    pub is_of_rounds: bool,
    compute: fn(&History) -> Option<f64>,
}

/// Whether lower or higher values of a [`Measure`] are better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    /// Lower values are better.
    Less,
    /// Higher values are better.
    More,
}

/// The measures by which strategies are compared by default. [`Measure::all`] also includes
/// `peak_after`.
pub const MEASURES: [Measure; 16] = [
    measure("spread", "spread, average", "points", |history| {
        mean(history.spreads())
    }),
    whole_run_measure("spread_max", "spread, at worst", "points", |history| {
        history.spreads().reduce(f64::max)
    }),
    measure("deviation", "standard deviation", "points", |history| {
        mean(history.moments.iter().filter_map(Moment::deviation))
    }),
    measure("peak", "hottest versus average", "times", |history| {
        mean(history.moments.iter().filter_map(Moment::peak))
    }),
    Measure {
        better: Better::More,
        ..whole_run_measure("even", "rounds within 15 points", "%", |history| {
            within(history.spreads(), EVEN_POINTS)
        })
    },
    Measure {
        better: Better::More,
        ..whole_run_measure("nearly_even", "rounds within 20 points", "%", |history| {
            within(history.spreads(), 20.0)
        })
    },
    whole_run_measure("even_after", "time until even", "min", |history| {
        let (even, since) = history.first_even()?;
        Some((even.at.saturating_sub(since.at)).as_secs_f64() / 60.0)
    }),
    whole_run_measure(
        "even_after_sheddings",
        "sheddings until even",
        "",
        |history| {
            let (even, since) = history.first_even()?;
            Some(history.sheddings(since.round, even.round) as f64)
        },
    ),
    measure("sheddings", "sheddings", "", |history| {
        Some(history.sheddings(0, u32::MAX) as f64)
    }),
    measure("moves", "bundles moved", "", |history| {
        Some(history.moves.len() as f64)
    }),
    measure("moved", "traffic moved", "%", |history| {
        let shares = history.moves.iter().map(|moved| moved.share);
        Some(shares.fold(0.0, |sum, share| sum + share) * 100.0)
    }),
    measure("back", "moves undone", "", |history| {
        Some(history.moves.iter().filter(|moved| moved.is_back).count() as f64)
    }),
    measure("wrong", "wrong moves", "", |history| {
        Some(history.moves.iter().filter(|moved| moved.is_wrong).count() as f64)
    }),
    measure("unavailable", "bundles unavailable", "s", |history| {
        Some(history.cost().unavailable.as_secs_f64())
    }),
    measure("entries", "log entries", "", |history| {
        Some(history.cost().entries as f64)
    }),
    measure("compactions", "compactions", "", |history| {
        Some(history.cost().compactions as f64)
    }),
];

/// Measures the minutes from the start of a run until the highest broker score is first at most
/// 1.15 times the average.
const PEAK_AFTER: Measure =
    whole_run_measure("peak_after", "time until peak 1.15x", "min", |history| {
        let is_low = |moment: &&Moment| moment.peak().is_some_and(|peak| peak <= 1.15);
        Some(history.moments.iter().find(is_low)?.at.as_secs_f64() / 60.0)
    });

const fn measure(
    name: &'static str,
    title: &'static str,
    unit: &'static str,
    compute: fn(&History) -> Option<f64>,
) -> Measure {
    Measure {
        name,
        title,
        unit,
        better: Better::Less,
        is_of_rounds: true,
        compute,
    }
}

/// Creates a measure that applies only to a whole run, and for which lower values are better.
const fn whole_run_measure(
    name: &'static str,
    title: &'static str,
    unit: &'static str,
    compute: fn(&History) -> Option<f64>,
) -> Measure {
    Measure {
        is_of_rounds: false,
        ..measure(name, title, unit, compute)
    }
}

impl Measure {
    /// Returns all measures: those in [`MEASURES`], followed by `peak_after`.
    pub fn all() -> impl Iterator<Item = Self> {
        MEASURES.into_iter().chain([PEAK_AFTER])
    }

    /// Returns the measure with this name, or `None` if there is none.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|measure| measure.name == name)
    }

    /// Computes the measure's value for a history; `None` if there is nothing to measure.
    #[must_use]
    pub fn of(&self, history: &History) -> Option<f64> {
        (self.compute)(history)
    }
}

impl Moment {
    fn points(&self) -> impl Iterator<Item = f64> + '_ {
        let there = self.standings.iter().flatten();
        there.map(|standing| f64::from(standing.points))
    }

    /// Returns the highest broker score minus the lowest, in percentage points, or `None` if no
    /// broker has a score.
    #[must_use]
    pub fn spread(&self) -> Option<f64> {
        Some(self.points().reduce(f64::max)? - self.points().reduce(f64::min)?)
    }

    /// Returns the standard deviation of the brokers' scores, in percentage points, or `None` if no
    /// broker has a score.
    #[must_use]
    pub fn deviation(&self) -> Option<f64> {
        let average = mean(self.points())?;
        mean(self.points().map(|points| (points - average).powi(2))).map(f64::sqrt)
    }

    /// Returns the highest broker score divided by the average score, or `None` if there are no
    /// scores or their average is zero.
    #[must_use]
    pub fn peak(&self) -> Option<f64> {
        let average = mean(self.points()).filter(|average| *average > 0.0)?;
        Some(self.points().reduce(f64::max)? / average)
    }
}

impl History {
    fn spreads(&self) -> impl Iterator<Item = f64> {
        self.moments.iter().filter_map(Moment::spread)
    }

    /// Counts the rounds in `from..before` in which at least one bundle moved.
    fn sheddings(&self, from: u32, before: u32) -> usize {
        let moves = self.moves.iter().map(|moved| moved.round);
        let mut rounds: Vec<u32> = moves
            .filter(|round| (from..before).contains(round))
            .collect();
        rounds.dedup();
        rounds.len()
    }

    /// Returns the first evenly loaded round from the last event on, and the round of that event
    /// (or the first round, without events). Returns `None` if the load does not become even.
    fn first_even(&self) -> Option<(&Moment, &Moment)> {
        let events = self.events.iter().map(|(round, _)| *round);
        let last = events.max().unwrap_or(0);
        let mut after = self.moments.iter().skip_while(|moment| moment.round < last);
        let since = after.clone().next()?;
        let is_even =
            |moment: &&Moment| moment.spread().is_some_and(|spread| spread <= EVEN_POINTS);
        Some((after.find(is_even)?, since))
    }
}

/// Returns the percentage of `spreads` that are at most `points`, or `None` if there are none.
fn within(spreads: impl Iterator<Item = f64>, points: f64) -> Option<f64> {
    mean(spreads.map(|spread| f64::from(u8::from(spread <= points)) * 100.0))
}

fn mean(numbers: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = numbers.fold((0.0, 0.0), |(sum, count), number| {
        (sum + number, count + 1.0)
    });
    (count > 0.0).then(|| sum / count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Builds a history with one round per minute and one move for each round number in
    /// `sheddings`. A negative score stands for a broker that is down.
    fn history(scores: &[&[f32]], sheddings: &[u32]) -> History {
        let moments = (1..).zip(scores).map(|(round, scores)| Moment {
            round,
            at: MINUTE * (round - 1),
            standings: scores
                .iter()
                .map(|&points| (points >= 0.0).then_some(BrokerScore { points, bundles: 1 }))
                .collect(),
            cost: Cost {
                unavailable: Duration::from_secs(2),
                entries: round.into(),
                compactions: 0,
            },
        });
        let moves = sheddings.iter().map(|&round| Moved {
            round,
            bundle: "t/n/0x00000000_0xffffffff".parse().unwrap(),
            from: "a".parse().unwrap(),
            to: "b".parse().unwrap(),
            share: 0.25,
            because: String::new(),
            is_back: false,
            is_wrong: round == 2,
        });
        History {
            moments: moments.collect(),
            moves: moves.collect(),
            ..History::default()
        }
    }

    fn value_of(name: &str, history: &History) -> Option<f64> {
        Measure::named(name).unwrap().of(history)
    }

    #[test]
    fn measures_match_hand_computed_values() {
        let mut history = history(
            &[&[80.0, 20.0], &[60.0, 40.0], &[50.0, 40.0], &[45.0, -1.0]],
            &[1, 2, 2, 3],
        );
        let expected = [
            ("spread", 22.5),
            ("spread_max", 60.0),
            ("deviation", 11.25),
            ("peak", (1.6 + 1.2 + 50.0 / 45.0 + 1.0) / 4.0),
            ("even", 50.0),
            ("nearly_even", 75.0),
            ("even_after", 2.0),
            ("even_after_sheddings", 2.0),
            ("sheddings", 3.0),
            ("moves", 4.0),
            ("moved", 100.0),
            ("wrong", 2.0),
            ("unavailable", 8.0),
            ("entries", 10.0),
        ];
        for (name, expected) in expected {
            let found = value_of(name, &history).unwrap();
            assert!((found - expected).abs() < 1e-6, "{name}: {found}");
        }
        history.events.push((2, "something".to_owned()));
        assert_eq!(
            value_of("even_after", &history),
            Some(1.0),
            "counted from the event on"
        );
        assert_eq!(value_of("even_after_sheddings", &history), Some(1.0));
        assert_eq!(value_of("spread", &History::default()), None);
    }

    #[test]
    fn measures_apply_to_single_rounds() {
        let mut history = history(
            &[&[80.0, 20.0], &[60.0, 40.0], &[50.0, 40.0]],
            &[1, 2, 2, 3],
        );
        history.events.push((3, "something".to_owned()));
        let rounds = |history: &History, name| {
            let rounds = history
                .rounds()
                .map(|round| value_of(name, &round).unwrap());
            rounds.collect::<Vec<_>>()
        };
        assert_eq!(rounds(&history, "spread"), [60.0, 20.0, 10.0]);
        assert_eq!(rounds(&history, "moves"), [1.0, 2.0, 1.0]);
        assert_eq!(rounds(&history, "entries"), [1.0, 2.0, 3.0]);
        history.truncate(2);
        assert_eq!(rounds(&history, "moves"), [1.0, 2.0]);
        assert_eq!(value_of("moves", &history), Some(3.0));
        assert!(history.events.is_empty());
    }
}
