//! The newest reports of moves or splits.

use std::collections::VecDeque;

/// A bounded list of the newest reports. A copy of the list can catch up by cloning only the
/// reports that it lacks.
#[derive(Clone, Debug)]
pub(crate) struct RecentReports<T> {
    reports: VecDeque<T>,
    /// The number of reports that were ever added.
    total: usize,
}

impl<T> Default for RecentReports<T> {
    fn default() -> Self {
        Self {
            reports: VecDeque::new(),
            total: 0,
        }
    }
}

impl<T: Clone> RecentReports<T> {
    /// Iterates over the reports, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.reports.iter()
    }

    /// Adds a report, and drops the oldest one if there are more than `limit`.
    pub(super) fn push(&mut self, report: T, limit: usize) {
        self.total = self.total.wrapping_add(1);
        self.reports.push_back(report);
        self.keep_newest(limit);
    }

    #[cfg(feature = "sim")]
    pub(super) fn take_all(&mut self) -> Vec<T> {
        self.reports.drain(..).collect()
    }

    /// Updates this list, which is an earlier copy of `original`, by cloning only the reports that
    /// were added since.
    pub(crate) fn catch_up(&mut self, original: &Self) {
        let missing = original.total.wrapping_sub(self.total);
        let known = original.reports.len().saturating_sub(missing);
        self.keep_newest(known);
        self.reports
            .extend(original.reports.range(known..).cloned());
        self.total = original.total;
    }

    fn keep_newest(&mut self, count: usize) {
        let excess = self.reports.len().saturating_sub(count);
        self.reports.drain(..excess);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_has_the_newest_reports_however_far_it_was_behind() {
        let mut original = RecentReports::default();
        let mut copy = RecentReports::default();
        for (added, expected) in [(0..2, 0..2), (2..2, 0..2), (2..4, 1..4), (4..9, 6..9)] {
            added.for_each(|report| original.push(report, 3));
            copy.catch_up(&original);
            assert!(copy.iter().copied().eq(expected));
        }
    }
}
