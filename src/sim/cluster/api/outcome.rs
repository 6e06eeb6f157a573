//! How a request to a broker ended.

use crate::protocol::Answer;

/// How a request to a broker ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The broker answered the request, with a success or an error.
    Answered(Answer),
    /// The broker was not running, or exited before it answered.
    Lost,
}
