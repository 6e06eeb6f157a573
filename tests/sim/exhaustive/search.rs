//! A breadth-first search, so that the first failure found has the shortest sequence of actions.

use super::brokers::Brokers;
use super::scope::Scope;
use super::world::{Action, World};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};

/// The most states to explore. A scope with more is too large, or the protocol never becomes
/// quiescent in it.
const STATES_MAX: usize = 10_000_000;

/// The most actions in one random run. A longer run is taken to never become quiescent.
const RUN_LENGTH_MAX: usize = 500;

/// Returns the number of states, or the first violation with the actions that lead to it.
pub(super) fn explore(scope: &Scope, version: u32) -> Result<usize, String> {
    let mut brokers = Brokers::new(scope.clone(), version);
    let first = World::new(&mut brokers)?;
    let hasher = RandomState::new();
    let mut seen = HashSet::from([hasher.hash_one(&first)]);
    // Each action taken, with the index of the one before it.
    let mut taken: Vec<(Option<usize>, Action)> = Vec::new();
    let mut queue = VecDeque::from([(first.clone(), None)]);
    while let Some((world, last)) = queue.pop_front() {
        for action in world.actions(&brokers) {
            let mut next = world.clone();
            let result = next.apply(&mut brokers, action);
            if result.is_ok() && !seen.insert(hasher.hash_one(&next)) {
                continue;
            }
            taken.push((last, action));
            let too_many = (seen.len() > STATES_MAX).then_some("there are too many states");
            if let Some(violation) = result.err().or(too_many) {
                let steps = describe(&mut brokers, first, &taken);
                return Err(format!("after {} states, {violation}:{steps}", seen.len()));
            }
            queue.push_back((next, Some(taken.len() - 1)));
        }
    }
    Ok(seen.len())
}

/// Follows random orders of events to their end, for a scope that is too large to explore.
pub(super) fn sample(scope: &Scope, version: u32, runs: u64) -> Result<(), String> {
    let mut brokers = Brokers::new(scope.clone(), version);
    let first = World::new(&mut brokers)?;
    for seed in 0..runs {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut world = first.clone();
        let mut taken = Vec::new();
        let mut actions = world.actions(&brokers);
        while !actions.is_empty() {
            let action = actions[rng.next_u32() as usize % actions.len()];
            taken.push((taken.len().checked_sub(1), action));
            let too_long = (taken.len() > RUN_LENGTH_MAX).then_some("the run does not end");
            if let Some(violation) = world.apply(&mut brokers, action).err().or(too_long) {
                let steps = describe(&mut brokers, first, &taken);
                return Err(format!("with seed {seed}, {violation}:{steps}"));
            }
            actions = world.actions(&brokers);
        }
    }
    Ok(())
}

/// Describes the path to the last action taken, one action a line.
fn describe(brokers: &mut Brokers, mut world: World, taken: &[(Option<usize>, Action)]) -> String {
    let path = std::iter::successors(taken.last(), |(before, _)| Some(&taken[(*before)?]));
    let path: Vec<Action> = path.map(|(_, action)| *action).collect();
    let lines = path.into_iter().rev().map(|action| {
        let line = world.describe(brokers, action);
        // The last action fails again.
        let _ = world.apply(brokers, action);
        line
    });
    let mut lines: Vec<String> = lines.collect();
    lines.dedup_by(|line, before| line == before && line == "time passes");
    format!("\n    {}", lines.join("\n    "))
}
