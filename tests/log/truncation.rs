//! A truncated last segment is damage, because the log would issue the lost fencing tokens again
//! (I4, I9). What a crash leaves is not.

use crate::support::files::{self, append_now, entry, files_of, read_all, storage_of};
use crate::workload::back_up;
use deedbook::ids::Position;
use deedbook::log::ReadError;
use deedbook::log::file::{CopyError, OpenError, inspect};
use deedbook::storage::MemoryStorage;

const HEADER_BYTES: usize = 64;

/// The only segment of a log with four frames.
struct Segment {
    name: String,
    bytes: Vec<u8>,
    frame_ends: Vec<usize>,
}

impl Segment {
    fn new() -> Self {
        let storage = MemoryStorage::new();
        let log = files::open(&storage).unwrap();
        let used = || inspect::verify(&storage).unwrap().segments[0].used_bytes as usize;
        let mut frame_ends = vec![used()];
        for counter in 1..=3 {
            append_now(&log, &entry(2, counter)).unwrap();
            frame_ends.push(used());
        }
        let (name, bytes) = files_of(&storage).remove(0);
        Self {
            name,
            bytes,
            frame_ends,
        }
    }

    fn truncated(&self, length: usize) -> MemoryStorage {
        storage_of(&[(&self.name, &self.bytes[..length])])
    }
}

#[track_caller]
fn assert_accepted(storage: &MemoryStorage, case: usize) {
    assert!(inspect::verify(storage).unwrap().is_sound(), "{case}");
    assert_eq!(back_up(storage).err(), None, "{case}");
    assert_eq!(files::open(storage).err(), None, "{case}");
}

#[test]
fn log_that_ends_inside_a_later_frame_can_only_be_read() {
    let segment = Segment::new();
    for (frames, ends) in (1..).zip(segment.frame_ends.windows(2)) {
        for length in ends[0] + 1..ends[1] {
            let storage = segment.truncated(length);
            let before = files_of(&storage);
            let report = inspect::verify(&storage).unwrap();
            let flaw = report.segments[0].flaw.clone().unwrap();
            assert!(
                matches!(&flaw, ReadError::Damaged { offset, .. } if *offset == ends[0] as u64),
                "{length}: {flaw}"
            );

            let refusal = OpenError::Read(flaw);
            assert_eq!(files::open(&storage).err(), Some(refusal.clone()));
            assert_eq!(back_up(&storage).err(), Some(CopyError::Open(refusal)));
            assert_eq!(files_of(&storage), before);

            // A restore needs both `stat` and a read-only opening to work.
            assert!(inspect::stat(&storage).unwrap().cut.is_some());
            let log = files::builder(&storage).open_read_only().unwrap();
            assert_eq!(read_all(&log, Position::ZERO).unwrap().len(), frames);
        }
    }
}

#[test]
fn write_that_is_torn_at_any_byte_is_accepted() {
    let segment = Segment::new();
    for length in HEADER_BYTES..=segment.frame_ends[3] {
        let mut bytes = segment.bytes.clone();
        bytes[length..].fill(0);
        assert_accepted(&storage_of(&[(&segment.name, bytes)]), length);
    }
}

/// A backup ends with its last frame. Releases up to 0.10.0 write a first frame before the size of
/// an enlarged segment is durable, so their crashes can leave a part of it.
#[test]
fn log_that_ends_between_frames_or_inside_the_first_is_accepted() {
    let segment = Segment::new();
    for length in (HEADER_BYTES..segment.frame_ends[0]).chain(segment.frame_ends.clone()) {
        assert_accepted(&segment.truncated(length), length);
    }
}

#[test]
fn garbage_in_the_length_of_a_torn_frame_is_no_truncation() {
    let segment = Segment::new();
    for &offset in &segment.frame_ends[2..] {
        let mut bytes = segment.bytes.clone();
        // The frame now claims 64 KiB more.
        bytes[offset + 2] = 1;
        assert_accepted(&storage_of(&[(&segment.name, bytes)]), offset);
    }
}
