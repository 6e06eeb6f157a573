//! Reads the events of a file, in whichever form they were saved.

use super::history::Marker;
use super::limited::{Metered, decoded};
use super::lines::{LINE_BYTES_MAX, Line, Lines};
use super::replay::{KEPT_BYTES_MAX, Replay};
use crate::Error;
use crate::interrupt::Flag;
use crate::json::{Bounded, Budget, reason};
use crate::messages::{Message, Printed, Printout};
use deedbook::pulsar::ownership::{Event, Note, ReadError, read};
use indicatif::ProgressBar;
use serde::Deserialize;
use serde::de::{Deserializer, Error as _, SeqAccess, Visitor};
use serde_json::Value;
use std::cell::Cell;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// The number of lines that are read between updates of the progress bar and checks for Ctrl-C.
const LINES_PER_CHECK: u64 = 1024;

/// The error message for a Pulsar message that a tool has printed without its key.
const NO_KEY: &str = "it has no key, which names the bundle; `pulsar-client consume` prints keys, \
                      `pulsar-admin topics peek-messages` does not";

/// The result of reading an event.
type ReadEvent = Result<(Event, Vec<Note>), ReadError<serde_json::Error>>;

/// Feeds events to a replay, shows the progress, and stops at Ctrl-C.
struct Source<'a> {
    replay: &'a mut Replay,
    stop: &'a Flag,
    bar: ProgressBar,
}

/// Replays the events of a file to its end, or until Ctrl-C.
pub(super) fn read_file(path: &Path, replay: &mut Replay, stop: &Flag) -> Result<(), Error> {
    let unreadable = Error::reading(path);
    let mut source = Source {
        replay,
        stop,
        bar: ProgressBar::new_spinner(),
    };
    if path == Path::new("-") {
        return source.read(io::stdin().lock()).map_err(unreadable);
    }
    let file = File::open(path).map_err(unreadable)?;
    let about = file.metadata().map_err(unreadable)?;
    if about.is_dir() {
        return Err(unreadable(io::ErrorKind::IsADirectory.into()));
    }
    source.bar =
        crate::progress::progress("{bytes} of {total_bytes} {wide_bar} {msg}", about.len());
    let bytes = source.bar.wrap_read(file);
    let outcome = source.read(bytes).map_err(unreadable);
    source.bar.finish_and_clear();
    outcome
}

/// Replays the events in these bytes.
pub(super) fn read_bytes(bytes: &[u8], replay: &mut Replay) -> io::Result<()> {
    let mut source = Source {
        replay,
        stop: &Flag::default(),
        bar: ProgressBar::hidden(),
    };
    source.read(bytes)
}

impl Source<'_> {
    fn read(&mut self, bytes: impl Read) -> io::Result<()> {
        self.read_text(decoded(bytes, &Cell::new(0))?)?;
        if self.replay.is_full() {
            let mebibytes = KEPT_BYTES_MAX >> 20;
            let reason = format!("its bundles need more than {mebibytes} MiB of memory");
            return Err(io::Error::other(reason));
        }
        Ok(())
    }

    fn read_text(&mut self, mut text: impl BufRead) -> io::Result<()> {
        let start = text.fill_buf()?.trim_ascii_start();
        if start.starts_with(b"[") {
            return self.read_list(text);
        }
        // `jq` writes each event over several lines.
        let mut after_brace = start.strip_prefix(b"{").into_iter().flatten();
        if after_brace.find(|byte| !matches!(byte, b' ' | b'\r')) == Some(&b'\n') {
            return self.read_values(text);
        }
        self.read_lines(text)
    }

    /// Reads a stream of JSON values. The output numbers the values instead of the lines.
    fn read_values(&mut self, text: impl BufRead) -> io::Result<()> {
        let bytes = Cell::new(0);
        for event in serde_json::Deserializer::from_reader(metered(text, &bytes)).into_iter() {
            let continues = match event {
                Ok(Bounded(event)) => self.take_value(event, &bytes),
                Err(error) => return self.end_with(error),
            };
            if !continues {
                break;
            }
        }
        Ok(())
    }

    /// Reads a JSON list of events. The output numbers the elements instead of the lines.
    fn read_list(&mut self, text: impl BufRead) -> io::Result<()> {
        let bytes = Cell::new(0);
        let mut json = serde_json::Deserializer::from_reader(metered(text, &bytes));
        match json.deserialize_seq(Elements(|event| self.take_value(event, &bytes))) {
            Err(error) if !self.is_stopped() => self.end_with(error),
            _ => Ok(()),
        }
    }

    /// Applies an event and starts counting the bytes of the next. Returns whether to continue.
    fn take_value(&mut self, event: Value, bytes: &Cell<u64>) -> bool {
        bytes.set(0);
        self.replay.lines += 1;
        self.take_any(event, b"");
        !self.is_stopped()
    }

    /// Handles a JSON error after which the parser cannot continue. An I/O error is returned, and
    /// any other error is recorded as an unreadable event.
    fn end_with(&mut self, error: serde_json::Error) -> io::Result<()> {
        self.replay.lines += 1;
        if error.is_io() {
            let number = self.replay.lines;
            let cause = io::Error::from(error);
            return Err(io::Error::other(format!("event {number}: {cause}")));
        }
        self.replay.reject_line(reason(&error, ""));
        Ok(())
    }

    fn is_stopped(&mut self) -> bool {
        self.replay.interrupted = self.stop.is_set();
        self.replay.interrupted || self.replay.is_full()
    }

    fn read_lines(&mut self, text: impl BufRead) -> io::Result<()> {
        let mut lines = Lines::new(text);
        let mut printout = Printout::default();
        while let Some(line) = lines.next()? {
            self.replay.lines += 1;
            match line {
                Line::Bytes(bytes) => self.read_line(bytes, &mut printout),
                Line::TooLong => {
                    let mebibytes = LINE_BYTES_MAX >> 20;
                    let text = format!("it is longer than {mebibytes} MiB");
                    self.replay.reject_line(text);
                }
            }
            if self.replay.is_full() {
                return Ok(());
            }
            let lines = self.replay.lines;
            if lines.is_multiple_of(LINES_PER_CHECK) {
                let dropped = self.replay.dropped.count();
                self.bar
                    .set_message(format!("line {lines}, {dropped} dropped"));
                if self.is_stopped() {
                    return Ok(());
                }
            }
        }
        if let Some(message) = printout.end() {
            self.take_message(message);
        }
        Ok(())
    }

    fn read_line(&mut self, line: &[u8], printout: &mut Printout) {
        if printout.is_open() || !line.trim_ascii_start().starts_with(b"{") {
            let text = String::from_utf8_lossy(line);
            if printout.ends_at(&text)
                && let Some(message) = printout.end()
            {
                self.take_message(message);
            }
            match printout.line(&text) {
                Printed::Part => return self.replay.history.read_log(&text),
                Printed::Message(message) => return self.take_message(message),
                Printed::Other => {}
            }
        }
        let mut json = serde_json::Deserializer::from_slice(line);
        let event = read(&mut json).and_then(|event| {
            let ended = json.end().map(|()| event);
            ended.map_err(ReadError::Format)
        });
        let event = match event {
            // Lines in other forms are rare, so they are read a second time.
            Err(ReadError::Format(error)) => match serde_json::from_slice(line) {
                Ok(Bounded(value)) => return self.take_any(value, line),
                Err(_) if is_comment(line) => return,
                // Hand-edited files often have a trailing comma.
                Err(_) => match Budget::default().json5(&String::from_utf8_lossy(line)) {
                    Ok(Some(value)) => return self.take_any(value, line),
                    Ok(None) => Err(ReadError::Format(error)),
                    Err(limit) => return self.replay.reject_line(limit),
                },
            },
            event => event,
        };
        self.take(event, line);
    }

    fn take_message(&mut self, Message { key, content }: Message) {
        let Some(key) = key else {
            return self.replay.reject_line(NO_KEY.to_owned());
        };
        self.replay.history.read_by_client();
        let value = match content.as_str() {
            "" => Ok(Bounded(Value::Null)),
            content => serde_json::from_str(content).map_err(ReadError::Format),
        };
        let event = value.and_then(|Bounded(value)| {
            read_value(Value::from_iter([("key", key.into()), ("value", value)]))
        });
        self.take(event, content.as_bytes());
    }

    /// Processes an event, or a marker line of the export script.
    fn take_any(&mut self, value: Value, text: &[u8]) {
        match value.get("export").map(|_| Marker::deserialize(&value)) {
            Some(Ok(marker)) => self.replay.history.mark(&marker),
            _ => self.take(read_value(value), text),
        }
    }

    fn take(&mut self, event: ReadEvent, text: &[u8]) {
        match event {
            Ok((event, notes)) => self.replay.apply(&event, &notes),
            Err(ReadError::Format(error)) => {
                let text = String::from_utf8_lossy(text);
                self.replay.reject_line(reason(&error, &text));
            }
            Err(error) => self.replay.reject_line(error.to_string()),
        }
    }
}

/// Wraps a reader so that it fails once one event exceeds [`LINE_BYTES_MAX`].
fn metered<R>(reader: R, count: &Cell<u64>) -> Metered<'_, R> {
    let max = LINE_BYTES_MAX as u64;
    Metered { reader, count, max }
}

/// Returns whether a line is a comment. The fences of a Markdown code block count as comments too.
fn is_comment(line: &[u8]) -> bool {
    let line = line.trim_ascii_start();
    line.starts_with(b"//") || line.starts_with(b"#") || line.starts_with(b"```")
}

/// Reads an event from a JSON value. The event's field `value` may be a string that contains JSON.
fn read_value(mut event: Value) -> ReadEvent {
    if let Some(value) = event.get_mut("value")
        && let Some(content) = value.as_str()
        && let Ok(Bounded(content)) = serde_json::from_str(content)
    {
        *value = content;
    }
    read(event)
}

/// Passes each element of a JSON list to a function, until that returns false. The list is not
/// kept.
struct Elements<F>(F);

impl<'de, F: FnMut(Value) -> bool> Visitor<'de> for Elements<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of events")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        while let Some(Bounded(element)) = list.next_element()? {
            if !(self.0)(element) {
                return Err(A::Error::custom("stopped"));
            }
        }
        Ok(())
    }
}
