//! The output of `simulate`.

use super::figures::Figure;
use crate::text::Details;
use deedbook::balance::SplitReport;
use deedbook::ids::BundleId;
use deedbook::planner::{Plan, Strategy};
use deedbook::protocol::Answer;
use deedbook::sim::run::{Ending, Round};
use serde::Serialize;

/// The placeholder for the directory of a temporary log.
pub(super) const TEMPORARY: &str = "temporary";

/// The output of a simulation.
#[derive(Debug, Serialize)]
pub(super) struct Output {
    /// The run in two or three sentences.
    pub(super) verdict: String,
    pub(super) strategy: Strategy,
    pub(super) scenario: String,
    pub(super) about: String,
    pub(super) seed: u64,
    pub(super) notes: Vec<String>,
    pub(super) rounds: Vec<RoundOutput>,
    pub(super) moves: usize,
    pub(super) splits: usize,
    pub(super) measures: Vec<Figure>,
    pub(super) interrupted: bool,
    pub(super) end: Option<EndOutput>,
    #[serde(skip)]
    pub(super) details: Details,
}

#[derive(Debug, Serialize)]
pub(super) struct RoundOutput {
    pub(super) round: u32,
    pub(super) at_s: u64,
    /// The events that happened before this round.
    pub(super) events: Vec<String>,
    /// The brokers that are alive.
    pub(super) brokers: Vec<BrokerOutput>,
    /// The highest score minus the lowest, in points.
    pub(super) spread: Option<f64>,
    pub(super) moves: Vec<MoveOutput>,
    pub(super) splits: Vec<SplitOutput>,
    /// The compaction in the middle of a transfer, if it happened in this round.
    pub(super) compacted: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct BrokerOutput {
    pub(super) broker: String,
    /// The broker's score in points, or `None` if it is unknown.
    pub(super) score: Option<f64>,
    pub(super) bundles: usize,
}

/// The entries that were rejected for one reason.
#[derive(Debug, Serialize)]
pub(super) struct RejectedOutput {
    pub(super) reason: &'static str,
    pub(super) count: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct MoveOutput {
    pub(super) bundle: String,
    pub(super) from: String,
    pub(super) to: Option<String>,
    pub(super) messages_per_s: f64,
    pub(super) bytes_per_s: f64,
    /// Why the owner shed the bundle, if the strategy gives a reason.
    pub(super) reason: Option<String>,
    /// Whether the move succeeded.
    pub(super) done: bool,
    pub(super) outcome: String,
}

#[derive(Debug, Serialize)]
pub(super) struct SplitOutput {
    pub(super) bundle: String,
    pub(super) broker: String,
    /// Why the bundle is split.
    pub(super) reason: String,
    /// The keys at which the bundle is cut.
    pub(super) cuts: Vec<String>,
    /// Whether the split succeeded.
    pub(super) done: bool,
    pub(super) outcome: String,
}

#[derive(Debug, Serialize)]
pub(super) struct EndOutput {
    pub(super) brokers: Vec<BrokerOutput>,
    pub(super) spread: Option<f64>,
    pub(super) log: String,
    pub(super) records: u64,
    pub(super) rejected: Vec<RejectedOutput>,
    pub(super) horizon: Option<u64>,
    pub(super) digest_of_whole_history: String,
    pub(super) digest_of_compacted: String,
    pub(super) agree: bool,
}

pub(super) fn is_done(answer: &Answer) -> bool {
    matches!(answer, Answer::Done { .. })
}

/// The result of a move or a split, in words.
fn outcome(answer: &Answer) -> String {
    match answer {
        Answer::Done { position, .. } => format!("done at {position}"),
        Answer::Conflict { rejection, .. } => format!("conflict: {rejection}"),
        Answer::Superseded { .. } => "superseded".to_owned(),
        Answer::Refused(refused) => format!("refused: {refused}"),
        Answer::TimedOut { .. } => "timed out".to_owned(),
        _ => "unknown".to_owned(),
    }
}

/// The brokers with their scores.
fn brokers(plan: &Plan) -> Vec<BrokerOutput> {
    let verdicts = plan.brokers.iter();
    let brokers = verdicts.map(|(name, verdict)| BrokerOutput {
        broker: name.to_string(),
        score: verdict.score.as_ref().map(|score| score.points),
        bundles: verdict.bundles,
    });
    brokers.collect()
}

/// The highest and the lowest score.
pub(super) fn extremes(brokers: &[BrokerOutput]) -> Option<(f64, f64)> {
    let known = || brokers.iter().filter_map(|broker| broker.score);
    Some((known().reduce(f64::max)?, known().reduce(f64::min)?))
}

pub(super) fn spread(brokers: &[BrokerOutput]) -> Option<f64> {
    extremes(brokers).map(|(hottest, coldest)| hottest - coldest)
}

impl RoundOutput {
    pub(super) fn new(round: &Round) -> Self {
        let brokers = brokers(&round.plan);
        let planned =
            |bundle: &BundleId| round.plan.moves.iter().find(|step| step.bundle == *bundle);
        let moves = round.moves.iter().map(|made| {
            let load = planned(&made.transfer.bundle)
                .map(|planned| planned.load)
                .unwrap_or_default();
            MoveOutput {
                bundle: made.transfer.bundle.to_string(),
                from: made.transfer.from.to_string(),
                to: made.transfer.to.as_ref().map(ToString::to_string),
                messages_per_s: load.messages(),
                bytes_per_s: load.bytes(),
                reason: round
                    .plan
                    .cause(&made.transfer.from)
                    .map(|cause| cause.to_string()),
                done: is_done(&made.answer),
                outcome: outcome(&made.answer),
            }
        });
        Self {
            round: round.number,
            at_s: round.at.as_secs(),
            events: round.events.iter().map(ToString::to_string).collect(),
            spread: spread(&brokers),
            brokers,
            moves: moves.collect(),
            splits: round.splits.iter().map(SplitOutput::from).collect(),
            compacted: round.compacted.as_ref().map(|compacted| {
                let bundle = &compacted.bundle;
                let horizon = compacted.horizon;
                let record = &compacted.row.record;
                format!("{bundle} was {record} when the log was compacted up to {horizon}")
            }),
        }
    }
}

impl From<&SplitReport> for SplitOutput {
    fn from(report: &SplitReport) -> Self {
        let split = &report.order.split;
        let cuts = split.cuts.as_slice().iter();
        Self {
            bundle: split.bundle.to_string(),
            broker: split.broker.to_string(),
            reason: split.reason.to_string(),
            cuts: cuts.map(|cut| format!("{cut:#010x}")).collect(),
            done: is_done(&report.answer),
            outcome: outcome(&report.answer),
        }
    }
}

impl EndOutput {
    pub(super) fn new(last: &Plan, ending: &Ending, log: String) -> Self {
        let brokers = brokers(last);
        let rejected = ending.rejected.iter();
        Self {
            spread: spread(&brokers),
            brokers,
            log,
            records: ending.end.get().saturating_sub(1),
            rejected: rejected
                .map(|(&reason, &count)| RejectedOutput { reason, count })
                .collect(),
            horizon: ending.horizon.map(|horizon| horizon.get()),
            digest_of_whole_history: ending.whole.to_string(),
            digest_of_compacted: ending.compacted.to_string(),
            agree: ending.agrees(),
        }
    }
}
