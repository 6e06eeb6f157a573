//! Snapshots: rows of `blocks`, which stay invisible until `head` names their attempt.

use crate::error::Error;
use crate::link::{Lane, Link};
use crate::sql::{self, Row};
use deedbook::ids::{Epoch, Position};
use deedbook::log::{SnapshotError, SnapshotSink, SnapshotSource};
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

/// A snapshot that is being read.
#[derive(Debug)]
pub(crate) struct Source {
    link: Link,
    horizon: Position,
    attempt: u64,
    unread: Range<u64>,
}

impl Source {
    pub(crate) fn newest(link: Link) -> Result<Option<Self>, Error> {
        let schema = link.database.schema();
        let head = link.one(
            Lane::Quick,
            format!("select horizon, attempt, blocks from {schema}.head"),
        )?;
        let [Some(horizon), Some(attempt), Some(blocks)] =
            [0, 1, 2].map(|column| head.number(column))
        else {
            return Ok(None);
        };
        Ok(Some(Self {
            link,
            horizon: Position::new(horizon),
            attempt,
            unread: 0..blocks,
        }))
    }
}

impl SnapshotSource for Source {
    fn horizon(&self) -> Position {
        self.horizon
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        if self.unread.is_empty() {
            return Ok(None);
        }
        let schema = self.link.database.schema();
        let attempt = self.attempt;
        let rows = self.link.run(
            Lane::Quick,
            format!(
                "select (select encode(body, 'hex') from {schema}.blocks \
             where attempt = {attempt} and number = {}), attempt from {schema}.head",
                self.unread.start
            ),
        )?;
        let block = rows.first().and_then(|row| row.bytes(0));
        let block = block.ok_or_else(|| match rows.first().and_then(|row| row.number(1)) {
            Some(published) if published == attempt => SnapshotError::Damaged {
                path: self.link.database.address().to_string().into(),
                offset: self.unread.start,
                found: "the block with this number is missing",
            },
            // Newer snapshots have replaced this one. The caller starts again with the newest.
            _ => missing_block(&self.link),
        })?;
        self.unread.start += 1;
        Ok(Some(block))
    }
}

fn missing_block(link: &Link) -> SnapshotError {
    SnapshotError::Unavailable {
        path: link.database.address().to_string().into(),
        kind: ErrorKind::NotFound,
    }
}

/// A snapshot that is being written.
#[derive(Debug)]
pub(crate) struct Sink {
    link: Link,
    horizon: Position,
    epoch: i64,
    attempt: u64,
    blocks: u64,
    /// Whether the snapshot's blocks must stay, because it was or may have been published.
    may_count: bool,
}

impl Sink {
    pub(crate) fn begin(
        link: Link,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Self, SnapshotError> {
        let sink = Self {
            link,
            horizon,
            epoch: sql::number(epoch.get()),
            attempt: sql::unique(),
            blocks: 0,
            may_count: false,
        };
        let schema = sink.link.database.schema();
        let wanted = sql::number(horizon.get());
        sink.check(&sink.link.one(
            Lane::Quick,
            format!(
                "select why, at from {schema}.head h, {schema}.refusal(h, {wanted}, {})",
                sink.epoch
            ),
        )?)?;
        Ok(sink)
    }

    fn check(&self, refusal: &Row) -> Result<(), SnapshotError> {
        let wanted = self.horizon;
        let at = Position::new(refusal.number(1).unwrap_or(0));
        Err(match refusal.text(0) {
            None => return Ok(()),
            Some("fenced") => SnapshotError::Fenced,
            Some("stale") => SnapshotError::Stale {
                wanted,
                committed: at,
            },
            Some("beyond") => SnapshotError::BeyondEnd { wanted, end: at },
            Some(_) => missing_block(&self.link),
        })
    }
}

impl SnapshotSink for Sink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        // Publishing flushes the blocks, and checks that none is missing.
        self.link.run(
            Lane::Write,
            format!(
                "set local synchronous_commit = off; insert into {}.blocks values ({}, {}, {}, {})",
                self.link.database.schema(),
                self.attempt,
                self.blocks,
                self.horizon,
                sql::bytes(block)
            ),
        )?;
        self.blocks += 1;
        Ok(())
    }

    fn commit(mut self: Box<Self>) -> Result<(), SnapshotError> {
        self.may_count = true;
        let refusal = self.link.call(&format!(
            "publish({}, {}, {}, {})",
            self.horizon, self.epoch, self.attempt, self.blocks
        ))?;
        self.check(&refusal).inspect_err(|_| self.may_count = false)
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        if self.may_count || self.blocks == 0 {
            return;
        }
        let database = Arc::clone(&self.link.database);
        let attempt = self.attempt;
        let schema = database.schema();
        let delete = format!("delete from {schema}.blocks where attempt = {attempt}");
        // If this fails, the next snapshot deletes the blocks.
        let task = async move { drop(database.run(Lane::Write, &delete).await) };
        self.link.thread.handle.spawn(task);
    }
}
