//! Pipelines a long replay: one thread reads and decodes while the caller applies.

use super::codec::Names;
use super::replayed::Run;
use super::{Payload, ReadError, Replayed, Tail};
use crate::ids::{BrokerId, BundleId, Position};
use crate::sync;
use std::mem;

/// The number of changes that a replay reads before it starts to decode on a second thread.
const PIPELINE_THRESHOLD: usize = 1 << 14;

/// The approximate maximum number of changes that one pipelined call reads. Below this limit, each
/// call reads as many as all earlier calls together.
const CALL_CHANGES_MAX: usize = 1 << 18;

/// The approximate number of changes in each message from the decoding thread to the caller.
const CHUNK_CHANGES: usize = 1 << 10;

type Visitor<'a> = &'a mut dyn FnMut(Position, Replayed<'_>);

/// Replays a tail, and decodes ahead on a second thread if the backlog is long. No thread runs
/// between calls.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    /// How many CPUs the replay leaves to other work.
    pub(crate) reserved_cpus: usize,
    changes_read: usize,
    /// The first position of the segment whose names `brokers` and `bundles` hold. They are copies,
    /// because the decoding thread keeps changing its dictionary.
    segment: Position,
    brokers: Vec<BrokerId>,
    bundles: Vec<BundleId>,
}

/// A message from the reading thread.
enum Decoded {
    /// A new segment begins at this position, with an empty dictionary.
    Segment(Position),
    /// Consecutive entries with their first position, and the brokers and bundles that they add to
    /// the dictionary.
    Entries(Position, Run, Vec<BrokerId>, Vec<BundleId>),
    Payload(Position, Payload),
}

impl ReadAhead {
    /// Passes the next records of `tail` to `visit`, and stops reading ahead once it reaches `end`.
    /// Like [`Tail::replay`], returns `false` if the tail must be polled instead.
    pub(crate) fn replay(
        &mut self,
        tail: &mut dyn Tail,
        end: Position,
        visit: Visitor<'_>,
    ) -> Result<bool, ReadError> {
        if self.changes_read < PIPELINE_THRESHOLD {
            return tail.replay(&mut |position, replayed| {
                self.changes_read += replayed.weight();
                visit(position, replayed);
            });
        }
        let batch_changes = self.changes_read.min(CALL_CHANGES_MAX);
        self.changes_read = 2 * batch_changes;
        let copied = (self.segment, self.brokers.len(), self.bundles.len());
        let pipelined = sync::pipeline(
            "deedbook-decode",
            self.reserved_cpus,
            |send| {
                send_chunks(copied, send, |visit| {
                    read_batch(tail, batch_changes, end, visit)
                })
            },
            |chunk| self.visit_chunk(chunk, visit),
        );
        pipelined.unwrap_or_else(|| read_batch(tail, batch_changes, end, visit))
    }

    fn visit_chunk(&mut self, chunk: Vec<Decoded>, visit: Visitor<'_>) {
        for decoded in chunk {
            match decoded {
                Decoded::Segment(segment) => {
                    self.segment = segment;
                    self.brokers.clear();
                    self.bundles.clear();
                }
                Decoded::Entries(position, run, brokers, bundles) => {
                    self.brokers.extend(brokers);
                    self.bundles.extend(bundles);
                    let names = Names {
                        brokers: &self.brokers,
                        bundles: &self.bundles,
                    };
                    visit(position, Replayed::Entries(run.entries(names)));
                }
                Decoded::Payload(position, payload) => visit(position, Replayed::Payload(&payload)),
            }
        }
    }
}

/// Replays about `batch_changes` changes, or fewer if it reaches `end`. Returns `false` if the tail
/// had nothing to replay.
fn read_batch(
    tail: &mut dyn Tail,
    batch_changes: usize,
    end: Position,
    visit: Visitor<'_>,
) -> Result<bool, ReadError> {
    let mut count = 0;
    let mut next = Position::ZERO;
    loop {
        let has_payloads = tail.replay(&mut |position, replayed| {
            count += replayed.weight();
            next = replayed.end(position);
            visit(position, replayed);
        })?;
        if !has_payloads || count >= batch_changes || next >= end {
            return Ok(count > 0);
        }
    }
}

/// Copies the records that `read` yields, and passes them to `send` in chunks. The tuple describes
/// the receiver's dictionary: its segment, and how many broker and bundle names it already has.
fn send_chunks<T>(
    (mut segment, mut brokers, mut bundles): (Position, usize, usize),
    send: &dyn Fn(Vec<Decoded>),
    read: impl FnOnce(Visitor<'_>) -> T,
) -> T {
    let mut chunk = Vec::new();
    let mut count = 0;
    let result = read(&mut |position, replayed| {
        match replayed {
            Replayed::Payload(payload) => chunk.push(Decoded::Payload(position, payload.clone())),
            Replayed::Entries(entries) => {
                if entries.segment != segment {
                    (segment, brokers, bundles) = (entries.segment, 0, 0);
                    chunk.push(Decoded::Segment(segment));
                }
                let brokers = new_names(entries.names.brokers, &mut brokers);
                let bundles = new_names(entries.names.bundles, &mut bundles);
                chunk.push(Decoded::Entries(
                    position,
                    entries.to_run(),
                    brokers,
                    bundles,
                ));
            }
        }
        count += replayed.weight();
        if count >= CHUNK_CHANGES {
            count = 0;
            send(mem::take(&mut chunk));
        }
    });
    send(chunk);
    result
}

/// Returns the names after the first `copied`, and counts them as copied.
fn new_names<T: Clone>(all: &[T], copied: &mut usize) -> Vec<T> {
    let new = all.get(*copied..).unwrap_or_default();
    *copied += new.len();
    new.to_vec()
}
