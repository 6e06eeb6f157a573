//! What `top` prints while the cluster cannot be read.

use super::overview::Problem;
use crate::Error;
use crate::moment::as_stamp;
use deedbook::clock::UnixTime;
use serde::Serialize;
use std::fmt;
use std::path::Path;

/// The keys of a status that are still known, so that an alert on `problems` fires.
#[derive(Debug, Serialize)]
pub(super) struct Outage {
    verdict: &'static str,
    problems: [Problem; 1],
    address: String,
    #[serde(serialize_with = "as_stamp")]
    time: Option<UnixTime>,
}

impl Outage {
    pub(super) fn new(address: &Path, error: &Error) -> Self {
        Self {
            verdict: "The state of the cluster is unknown.",
            problems: [Problem {
                rule: "unreachable",
                text: error.to_string(),
                advice: "Check that the log's servers are healthy. This command keeps \
                    retrying."
                    .to_owned(),
            }],
            address: address.display().to_string(),
            time: Some(UnixTime::now()),
        }
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [problem] = &self.problems;
        write!(f, "{}\n{problem}", self.verdict)
    }
}
