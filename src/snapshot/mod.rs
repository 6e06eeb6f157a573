//! Encodes a table as a sequence of blocks, and decodes it.
//!
//! This module builds on the [`log`](crate::log), which treats a snapshot as a sequence of opaque
//! blocks with a horizon. A snapshot holds a [`table`](crate::table). Reading and writing both
//! stream: they keep only one block, and the names of brokers and namespaces, in memory.
//!
//! # Layout
//!
//! The first block is `magic 8 | version u32 | horizon u64 | chain u32`; every later one is
//! `chain u32 | body`. Integers are little-endian. The chain value is the CRC-32 of the previous
//! chain value (zero for the first block) and the rest of the block, so it detects damaged,
//! missing, repeated and reordered blocks. The bodies come in this order: global values,
//! namespaces, sessions, rows, and finally the row count. Lists are sorted and take as many blocks
//! as they need; empty ones are omitted. A name is defined in the first block that uses it. Version
//! 2 may have offers after the rows. In both versions, a block may carry failed attempts in an
//! extension that earlier releases skip.

mod attempts;
mod error;
mod extension;
mod fast_path;
mod format;
mod reader;
mod writer;

#[cfg(test)]
mod tests;

pub use error::Error;
pub use format::{BLOCK_BYTES, BLOCK_BYTES_MAX, FORMAT_VERSION};
pub use reader::{Rows, Snapshot};
pub use writer::{Sealed, Writer};
