//! Messages of a topic, as the tools of Apache Pulsar print them.
//!
//! `pulsar-client consume` prints a message in one line:
//!
//! ```text
//! publishTime:[1700000000000], eventTime:[0], key:[KEY], properties:[], content:CONTENT
//! ```
//!
//! Releases before 4.0 begin with the key. `pulsar-admin topics peek-messages` prints the content
//! in hexadecimal digits, below a head, and leaves out the key. Both tools print their log as well.

use anstream::adapter::strip_str;
use std::borrow::Cow;

/// How many bytes a line of a hexadecimal dump has at most.
const DUMPED_BYTES: usize = 16;

/// The maximum size of a dump, in bytes. A longer one is cut, and so is not valid JSON.
const DUMP_BYTES_MAX: usize = 4 << 20;

/// A message of a Pulsar topic, read from the output of a tool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Message {
    /// The key of the message, or `None` if the tool printed none.
    pub(crate) key: Option<String>,
    /// The payload of the message. An empty payload is a tombstone, which removes the value of its
    /// key.
    pub(crate) content: String,
}

/// The result of reading one line of a Pulsar tool's output.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Printed {
    /// A part of a message, of a tool's log, or of the space between them.
    Part,
    /// A whole message.
    Message(Message),
    /// A line that is not recognised as the output of one of Pulsar's tools.
    Other,
}

/// Reads printed messages line by line.
#[derive(Debug, Default)]
pub(crate) struct Printout {
    /// The message of which more lines may come.
    open: Option<Dumped>,
    /// Whether any line so far was recognised as the output of one of Pulsar's tools.
    is_known: bool,
}

/// A message that is printed in several lines.
#[derive(Debug, Default)]
struct Dumped {
    key: Option<String>,
    bytes: Vec<u8>,
}

impl Printout {
    /// Reads one line. If [`ends_at`](Self::ends_at) is true for the line, call [`end`](Self::end)
    /// first, or the multi-line message before it is lost.
    pub(crate) fn line(&mut self, line: &str) -> Printed {
        let line = plain(line);
        let text = line.trim();
        if let Some(message) = parse_client_line(text) {
            self.is_known = true;
            return Printed::Message(message);
        }
        if begins_dump(text) || text.starts_with("-----") {
            self.is_known = true;
            self.open = begins_dump(text).then(Dumped::default);
            return Printed::Part;
        }
        if text.is_empty() || is_log(text) {
            self.is_known |= !text.is_empty();
            return Printed::Part;
        }
        let Some(open) = &mut self.open else {
            return Printed::Other;
        };
        match parse_hex_line(text) {
            Some(_) if open.bytes.len() > DUMP_BYTES_MAX => {}
            Some(bytes) => open.bytes.extend(bytes),
            None => open.read_head(text),
        }
        Printed::Part
    }

    /// Whether a message has begun of which more lines may come.
    pub(crate) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns whether `line` ends the current multi-line message, which [`end`](Self::end) then
    /// returns.
    pub(crate) fn ends_at(&self, line: &str) -> bool {
        let line = plain(line);
        let text = line.trim();
        self.open.is_some() && (begins_dump(text) || text.starts_with("-----"))
    }

    /// Ends the current multi-line message and returns it, if there is one.
    pub(crate) fn end(&mut self) -> Option<Message> {
        let Dumped { key, bytes } = self.open.take()?;
        let content = String::from_utf8_lossy(&bytes).into_owned();
        Some(Message { key, content })
    }
}

impl Dumped {
    /// Reads a header line of a message, such as `Publish time: 1700000000000`. If the header's
    /// name ends with `key`, its value becomes the message's key.
    fn read_head(&mut self, text: &str) {
        let pair = text.split_once(':');
        if let Some((name, value)) = pair
            && name
                .trim()
                .trim_matches('"')
                .to_lowercase()
                .ends_with("key")
        {
            let value = value.trim().trim_end_matches(',').trim_matches('"');
            self.key = Some(value.to_owned());
        }
    }
}

/// Returns all messages of a text, or `None` if the text is not the output of one of Pulsar's
/// tools.
pub(crate) fn messages(text: &str) -> Option<Vec<Message>> {
    let mut printout = Printout::default();
    let mut all = Vec::new();
    let mut has_other = false;
    for line in text.lines() {
        if printout.ends_at(line) {
            all.extend(printout.end());
        }
        match printout.line(line) {
            Printed::Message(message) => all.push(message),
            Printed::Part => {}
            Printed::Other => has_other = true,
        }
    }
    all.extend(printout.end());
    // A tool's log may precede output that is not a message.
    let is_printed = printout.is_known && !(has_other && all.is_empty());
    is_printed.then_some(all)
}

/// Removes terminal colour codes from a line, and replaces its no-break spaces.
fn plain(line: &str) -> Cow<'_, str> {
    if line.contains(['\x1b', '\u{a0}']) {
        let line = strip_str(line).to_string();
        return Cow::Owned(line.replace('\u{a0}', " "));
    }
    Cow::Borrowed(line)
}

/// Parses a line in which `pulsar-client consume` has printed a message.
fn parse_client_line(text: &str) -> Option<Message> {
    let start = text.find("key:[")?;
    if start > 0 && !text.starts_with("publishTime:[") {
        return None;
    }
    let (key, rest) = text.get(start + 5..)?.split_once("], properties:")?;
    let (_, content) = rest.split_once("], content:")?;
    let content = match content.trim() {
        "null" => "",
        content => content,
    };
    Some(Message {
        key: (key != "null").then(|| key.to_owned()),
        content: without_metadata(content).to_owned(),
    })
}

/// The content without the metadata that `--print-metadata` adds.
fn without_metadata(content: &str) -> &str {
    if content.starts_with(", ") {
        return "";
    }
    let mut json = serde_json::Deserializer::from_str(content).into_iter::<serde::de::IgnoredAny>();
    match json.next() {
        Some(Ok(_)) => {
            let end = json.byte_offset();
            let (value, rest) = content.split_at_checked(end).unwrap_or((content, ""));
            if rest.starts_with(", ") {
                value
            } else {
                content
            }
        }
        _ => content,
    }
}

fn begins_dump(text: &str) -> bool {
    text.starts_with("Message ID: ") || text.starts_with("Batch Message ID: ")
}

/// Returns whether a line belongs to a Pulsar tool's own log, which is recognised by the date at
/// its start.
pub(crate) fn is_log(text: &str) -> bool {
    let digits = |range, count: usize| {
        let part: Option<&str> = text.get(range);
        part.is_some_and(|part| part.len() == count && part.bytes().all(|b| b.is_ascii_digit()))
    };
    let is_date = digits(0..4, 4) && digits(5..7, 2) && digits(8..10, 2);
    is_date && text.get(10..11).is_some_and(|c| c == "T" || c == " ")
}

/// The bytes of a line such as `|00000010| 7b 22 63 |{"c|`.
fn parse_hex_line(text: &str) -> Option<Vec<u8>> {
    let (place, rest) = text.strip_prefix('|')?.split_once('|')?;
    if place.len() != 8 || !place.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    let (digits, _) = rest.split_once('|')?;
    let bytes = digits.split_whitespace().take(DUMPED_BYTES);
    bytes
        .map(|byte| u8::from_str_radix(byte, 16).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(key: Option<&str>, content: &str) -> Message {
        Message {
            key: key.map(str::to_owned),
            content: content.to_owned(),
        }
    }

    #[test]
    fn message_is_parsed_in_the_format_of_every_release() {
        let key = Some("broker-1:8080");
        let json = r#"{"a": 1}"#;
        let begin = "key:[broker-1:8080], properties:[";
        for (line, expected) in [
            (format!("{begin}], content:{json}"), json),
            (
                format!("publishTime:[17], eventTime:[0], {begin}a=b], content:{json}"),
                json,
            ),
            (
                format!("\x1b[32m{begin}],\u{a0}content:{json}\x1b[0m"),
                json,
            ),
            (
                format!("{begin}], content:{json}, message-id:1:2:-1, index:5"),
                json,
            ),
            (format!("{begin}], content:"), ""),
            (format!("{begin}], content:null"), ""),
        ] {
            let log = "2026-01-02T03:04:05,678+0000 [main] INFO {}";
            let text = format!("{log}\n----- got message -----\n{line}\n");
            assert_eq!(messages(&text), Some(vec![message(key, expected)]));
        }
    }

    #[test]
    fn hex_dump_is_joined_across_lines() {
        let text = "\
Message ID: 12:0
Publish time: 1700000000000
Event time: 0
Properties:
{
  \"publish-time\" : \"2026-01-02T03:04:05Z\"
}
         +-------------------------------------------------+
         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |
+--------+-------------------------------------------------+----------------+
|00000000| 7b 22 73 74 61 74 65 22 3a 20 22 4f 77 6e 65 64 |{\"state\": \"Owned|
|00000010| 22 7d                                           |\"}              |
+--------+-------------------------------------------------+----------------+
-------------------------------------------------------------------------

Batch Message ID: 12:1:0
Key: shop/carts/0x00000000_0xffffffff
         +-------------------------------------------------+
|00000000| 7b 7d                                           |{}              |
+--------+-------------------------------------------------+----------------+
";
        let key = Some("shop/carts/0x00000000_0xffffffff");
        let expected = vec![message(None, r#"{"state": "Owned"}"#), message(key, "{}")];
        assert_eq!(messages(text), Some(expected));
    }

    #[test]
    fn plain_json_is_not_client_output_and_a_bare_log_has_no_messages() {
        for text in ["", "{\"key\": 1}", "[\n]", "2026-01-02T03:04:05 INFO a\n{}"] {
            assert_eq!(messages(text), None, "{text}");
        }
        assert_eq!(messages("----- got message -----\n"), Some(vec![]));
    }
}
