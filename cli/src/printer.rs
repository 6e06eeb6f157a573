//! Prints the output of a command, as text for people or as one JSON object.

use crate::text::escape_controls;
use crate::{Error, Status};
use serde::{Serialize, Serializer};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, BufWriter, Write};

/// The version of the JSON objects. It grows when a key is removed or changes its meaning, not when
/// one is added.
const SCHEMA: u32 = 1;

/// Prints output in the form that the user chose.
pub(crate) struct Printer<'a> {
    pub(crate) is_json: bool,
    /// Standard output, for data that has a format of its own.
    pub(crate) out: &'a mut dyn Write,
    /// Standard error, for progress and diagnostics.
    pub(crate) err: &'a mut dyn Write,
}

/// A command's output with the `schema` version added as the first key of its JSON object.
#[derive(Serialize)]
struct Versioned<'a, T> {
    schema: u32,
    #[serde(flatten)]
    output: &'a T,
}

impl<'a, T> Versioned<'a, T> {
    const fn new(output: &'a T) -> Self {
        let schema = SCHEMA;
        Self { schema, output }
    }
}

impl Printer<'_> {
    /// Prints the output of a command: its `Display` text, or its serialized form.
    pub(crate) fn print<T: Serialize + Display>(&mut self, output: &T) -> Result<(), Error> {
        // The output may be large, so its JSON is not built in memory first.
        let mut out = BufWriter::new(&mut *self.out);
        let written = if self.is_json {
            write_json(&mut out, output)
        } else {
            let text = output.to_string();
            let end = if text.ends_with('\n') { "" } else { "\n" };
            write!(out, "{}{end}", escape_controls(&text))
        };
        written.and_then(|()| out.flush()).map_err(Error::Write)
    }

    /// Prints the result of a check, and returns its exit status.
    pub(crate) fn verdict<T>(&mut self, output: &T, passed: bool) -> Result<Status, Error>
    where
        T: Serialize + Display,
    {
        self.print(output)?;
        Ok(if passed { Status::Good } else { Status::False })
    }

    /// Prints the partial result of an interrupted command, and how far it came.
    pub(crate) fn interrupted<T>(&mut self, output: &T, after: &str) -> Result<Status, Error>
    where
        T: Serialize + Display,
    {
        self.print(output)?;
        let _ = writeln!(self.err, "interrupted after {after}");
        Ok(Status::Interrupted)
    }

    /// Prints one of many outputs that come over time: its text, or one line of JSON.
    pub(crate) fn print_line<T: Serialize + Display>(&mut self, output: &T) -> Result<(), Error> {
        if !self.is_json {
            return self.print_raw(&escape_controls(&output.to_string()));
        }
        let line = serde_json::to_string(&Versioned::new(output)).map_err(io::Error::from);
        self.print_raw(&(line.map_err(Error::Write)? + "\n"))
    }

    /// Prints text as it is, and at once.
    pub(crate) fn print_raw(&mut self, text: &str) -> Result<(), Error> {
        let written = self.out.write_all(text.as_bytes());
        written
            .and_then(|()| self.out.flush())
            .map_err(Error::Write)
    }

    /// Prints a list of any length, item by item: as lines, or as a JSON list under `key`. An error
    /// ends the list after the items before it.
    pub(crate) fn print_list<T: Serialize + Display>(
        &mut self,
        key: &str,
        items: impl Iterator<Item = Result<T, Error>>,
    ) -> Result<(), Error> {
        let mut out = BufWriter::new(&mut self.out);
        let mut failure = None;
        let mut items = items.map_while(|item| item.map_err(|error| failure = Some(error)).ok());
        let written = if self.is_json {
            let list = Items(RefCell::new(items));
            write_json(&mut out, &BTreeMap::from([(key, list)]))
        } else {
            items.try_for_each(|item| out.write_all(escape_controls(&item.to_string()).as_bytes()))
        };
        written.and_then(|()| out.flush()).map_err(Error::Write)?;
        failure.map_or(Ok(()), Err)
    }
}

fn write_json(out: &mut impl Write, output: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut *out, &Versioned::new(output))?;
    writeln!(out)
}

/// An iterator that serializes as a list, item by item.
struct Items<I>(RefCell<I>);

impl<T: Serialize, I: Iterator<Item = T>> Serialize for Items<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.borrow_mut().by_ref())
    }
}
