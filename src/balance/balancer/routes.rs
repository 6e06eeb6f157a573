//! A sequence of moves, grouped by source and destination.
//!
//! A busy or avoided broker holds up all moves of a route alike. Skipping or dropping them therefore
//! takes one step, however long the plan is.

use crate::balance::Transfer;
use std::collections::{BTreeMap, VecDeque};

/// A queue of planned moves, in the order in which they start. The moves are grouped by route, that
/// is by their source and destination.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The routes, keyed by the index of their first move. No route is empty.
    routes: BTreeMap<usize, Route>,
    len: usize,
}

/// The moves from one broker to another, with their indexes in the whole sequence.
type Route = VecDeque<(usize, Transfer)>;

impl FromIterator<Transfer> for Routes {
    fn from_iter<T: IntoIterator<Item = Transfer>>(transfers: T) -> Self {
        let mut all = Self::default();
        let mut first_indexes = BTreeMap::new();
        for (index, transfer) in transfers.into_iter().enumerate() {
            let ends = (transfer.from.clone(), transfer.to.clone());
            let first = *first_indexes.entry(ends).or_insert(index);
            let route = all.routes.entry(first).or_default();
            route.push_back((index, transfer));
            all.len += 1;
        }
        all
    }
}

impl Routes {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All moves, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Transfer> {
        self.first_of_each(usize::MAX)
    }

    /// The first `count` moves of each route, in order.
    pub(super) fn first_of_each(&self, count: usize) -> impl Iterator<Item = &Transfer> + Clone {
        let routes = self.routes.values();
        let mut moves = Vec::from_iter(routes.flat_map(|route| route.iter().take(count)));
        moves.sort_by_key(|(index, _)| *index);
        moves.into_iter().map(|(_, transfer)| transfer)
    }

    /// Removes and returns the first move that `is_open` accepts. Only the first move of each route
    /// is tested.
    pub(super) fn pop(&mut self, is_open: impl Fn(&Transfer) -> bool) -> Option<Transfer> {
        let mut heads = self.routes.values().filter_map(Route::front);
        let &(index, _) = heads.find(|(_, transfer)| is_open(transfer))?;
        let mut route = self.routes.remove(&index)?;
        let (_, transfer) = route.pop_front()?;
        if let Some(&(next, _)) = route.front() {
            self.routes.insert(next, route);
        }
        self.len -= 1;
        Some(transfer)
    }

    /// Shortens each route (the moves from one source to one destination). `limit` is called with
    /// the first move of each route, in the order of the plan, and returns how many moves to keep.
    pub(super) fn truncate_each(&mut self, mut limit: impl FnMut(&Transfer) -> usize) {
        self.routes.retain(|_, route| {
            route.truncate(route.front().map_or(0, |(_, first)| limit(first)));
            !route.is_empty()
        });
        self.len = self.routes.values().map(Route::len).sum();
    }

    pub(super) fn truncate(&mut self, len: usize) {
        *self = self.first_of_each(len).take(len).cloned().collect();
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&Transfer) -> bool) {
        *self = self.iter().filter(|it| keep(it)).cloned().collect();
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Position;
    use proptest::prelude::*;
    use std::cell::Cell;

    fn transfer(number: u64, from: u8, to: u8) -> Transfer {
        Transfer {
            bundle: "t/n/0x00000000_0xffffffff".parse().unwrap(),
            expected: Position::new(number),
            from: from.to_string().parse().unwrap(),
            to: to.to_string().parse().ok(),
        }
    }

    #[test]
    fn busy_route_is_skipped_in_one_step() {
        let blocked = (0..100).map(|number| transfer(number, 1, 2));
        let mut routes = Routes::from_iter(blocked.chain([transfer(100, 3, 4)]));
        let checks = Cell::new(0);
        let next = routes.pop(|transfer| {
            checks.set(checks.get() + 1);
            transfer.from.as_str() != "1"
        });
        assert_eq!(next, Some(transfer(100, 3, 4)));
        assert_eq!(checks.get(), 2);
    }

    proptest! {
        #[test]
        fn moves_start_in_the_order_of_a_plain_list(
            ends in prop::collection::vec((0..3_u8, 3..5_u8), 0..12),
            busy_brokers in prop::collection::vec("[0-5]", 0..12),
        ) {
            let numbered = (0..).zip(ends);
            let mut list = Vec::from_iter(numbered.map(|(n, (from, to))| transfer(n, from, to)));
            let mut routes = Routes::from_iter(list.clone());
            for busy in busy_brokers {
                let is_open = |it: &Transfer| it.ends().all(|end| end.as_str() != busy);
                let expected = list.iter().position(is_open).map(|index| list.remove(index));
                prop_assert_eq!(routes.pop(is_open), expected);
                prop_assert!(routes.iter().eq(&list));
                prop_assert_eq!(routes.len(), list.len());
            }
        }
    }
}
