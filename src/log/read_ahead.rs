//! A long replay on two CPUs: a thread reads and decodes while the caller applies.

use super::codec::Names;
use super::replayed::Run;
use super::{Payload, ReadError, Replayed, Tail};
use crate::ids::{BrokerId, BundleId, Position};
use crate::sync;
use std::mem;

/// After this many changes a replay counts as long.
const LONG_CHANGES: usize = 1 << 14;

/// One call reads as many changes as all before it, up to about this many.
const CALL_CHANGES_MAX: usize = 1 << 18;

/// How many changes go from one thread to the other at a time.
const CHUNK_CHANGES: usize = 1 << 10;

type Take<'a> = &'a mut dyn FnMut(Position, Replayed<'_>);

/// Replays a tail. No thread runs between its calls.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    /// How many CPUs it leaves to other work.
    pub(crate) spared: usize,
    changes_read: usize,
    /// A copy of the names of this segment, since the reader's dictionary changes meanwhile.
    segment: Position,
    brokers: Vec<BrokerId>,
    bundles: Vec<BundleId>,
}

/// What the reading thread passes on.
enum Decoded {
    /// Another segment begins, without names.
    Segment(Position),
    /// Entries, and the names that are new with them.
    Entries(Position, Run, Vec<BrokerId>, Vec<BundleId>),
    Payload(Position, Payload),
}

impl ReadAhead {
    /// As [`Tail::replay`]. What lies behind `end` is not worth reading ahead.
    pub(crate) fn replay(
        &mut self,
        tail: &mut dyn Tail,
        end: Position,
        take: Take<'_>,
    ) -> Result<bool, ReadError> {
        if self.changes_read < LONG_CHANGES {
            return tail.replay(&mut |position, replayed| {
                self.changes_read += replayed.weight();
                take(position, replayed);
            });
        }
        let wanted = self.changes_read.min(CALL_CHANGES_MAX);
        self.changes_read = 2 * wanted;
        let copied = (self.segment, self.brokers.len(), self.bundles.len());
        let piped = sync::pipeline(
            "deedbook-decode",
            self.spared,
            |send| copy(copied, send, |take| read(tail, wanted, end, take)),
            |chunk| self.pass_on(chunk, take),
        );
        piped.unwrap_or_else(|| read(tail, wanted, end, take))
    }

    fn pass_on(&mut self, chunk: Vec<Decoded>, take: Take<'_>) {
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
                    take(position, Replayed::Entries(run.entries(names)));
                }
                Decoded::Payload(position, payload) => take(position, Replayed::Payload(&payload)),
            }
        }
    }
}

/// Replays about this many changes; false if the tail has none.
fn read(
    tail: &mut dyn Tail,
    wanted: usize,
    end: Position,
    take: Take<'_>,
) -> Result<bool, ReadError> {
    let (mut count, mut next) = (0, Position::ZERO);
    loop {
        let is_any = tail.replay(&mut |position, replayed| {
            count += replayed.weight();
            next = replayed.end(position);
            take(position, replayed);
        })?;
        if !is_any || count >= wanted || next >= end {
            return Ok(count > 0);
        }
    }
}

/// Sends copies of all that `read` gives. The receiver has this many names of a segment already.
fn copy<T>(
    (mut segment, mut brokers, mut bundles): (Position, usize, usize),
    send: &dyn Fn(Vec<Decoded>),
    read: impl FnOnce(Take<'_>) -> T,
) -> T {
    let (mut chunk, mut count) = (Vec::new(), 0);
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

/// The names behind those that are `copied`, which they are then too.
fn new_names<T: Clone>(all: &[T], copied: &mut usize) -> Vec<T> {
    let new = all.get(*copied..).unwrap_or_default();
    *copied += new.len();
    new.to_vec()
}
