//! What `status`, `top` and the page show while the cluster cannot be read.

use super::overview::Problem;
use crate::Error;
use crate::moment::as_stamp;
use deedbook::clock::UnixTime;
use serde::Serialize;
use std::fmt;
use std::path::Path;

/// The status of a cluster that cannot be read. It has the JSON keys of a normal status that are
/// still known, so that an alert on `problems` fires.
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
                advice: "Check the address, and that the log's servers are healthy. Brokers that \
                    cannot reach them stop serving after one session timeout."
                    .to_owned(),
            }],
            address: address.display().to_string(),
            time: Some(UnixTime::now()),
        }
    }

    /// Returns the cause of the outage and the advice as one message.
    pub(super) fn describe(&self) -> String {
        let [Problem { text, advice, .. }] = &self.problems;
        format!("{text}. {advice}")
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [problem] = &self.problems;
        write!(f, "{}\n{problem}", self.verdict)
    }
}
