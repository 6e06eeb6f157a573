//! The results of a batch of appends.

use super::AppendResult;
use crate::ids::Position;

/// The results of [`append_batch`](super::EventLog::append_batch), one for each entry.
///
/// # Examples
///
/// ```
/// use deedbook::log::{Append, EventLog};
///
/// fn import(log: &dyn EventLog, entries: Vec<Append>) -> Result<(), Box<dyn std::error::Error>> {
///     for result in log.append_batch(entries).wait()?.iter() {
///         println!("written at {}", result?.position);
///     }
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug, Default)]
pub struct AppendResults(pub(super) Vec<ResultRun>);

/// A result, and the number of entries at consecutive positions that share it.
pub(super) type ResultRun = (AppendResult, usize);

impl AppendResults {
    /// The result of each entry, in the order of the batch.
    pub fn iter(&self) -> impl Iterator<Item = AppendResult> {
        self.0.iter().flat_map(|(first, count)| {
            (0..*count as u64).map(|index| {
                let mut appended = first.clone()?;
                appended.position = Position::new(appended.position.get() + index);
                Ok(appended)
            })
        })
    }

    /// Whether all entries are in the log.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.0.iter().all(|(result, _)| result.is_ok())
    }
}

impl FromIterator<AppendResult> for AppendResults {
    fn from_iter<I: IntoIterator<Item = AppendResult>>(results: I) -> Self {
        Self(results.into_iter().map(|result| (result, 1)).collect())
    }
}
