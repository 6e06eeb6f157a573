//! The load reports in one file, in whichever form they were saved.

use super::size::Size;
use super::{BROKER_TOPIC, BUNDLE_TOPIC};
use crate::input::Input;
use crate::json::{Budget, explain};
use crate::messages::{Message, is_log, messages};
use deedbook::pulsar::reports::{
    BROKERS_MAX, Error as ReportError, LoadTopic, LoadTopics, ReadError, Reading, read,
};
use serde_json::{Map, Value, json};
use std::io::Read;

/// The largest file that is read as a load report, in bytes. A report of 100,000 bundles has about
/// 40 MiB.
pub const REPORT_BYTES_MAX: u64 = 64 << 20;

/// The error for printed messages that have no keys.
const NO_KEY: &str =
    "its messages have no keys, which name the brokers; `pulsar-client consume` prints them";

/// Reads one load report from JSON, with or without a byte order mark.
///
/// # Errors
///
/// Those of [`read`], and [`ReadError::Format`] if anything but white space follows the report.
pub fn parse_report(json: &[u8]) -> Result<Reading, ReadError<serde_json::Error>> {
    let json = json.strip_prefix(b"\xef\xbb\xbf").unwrap_or(json);
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    let reading = read(&mut deserializer)?;
    deserializer.end().map_err(ReadError::Format)?;
    Ok(reading)
}

/// Reads all load reports of a file: a single one, a list, an object with a report for each broker,
/// or one report after the other. Messages of the load topics go to `topics`.
///
/// # Errors
///
/// The reason why the file has no reports, or why one of them is unusable.
pub(super) fn parse_reports(text: &str, topics: &mut LoadTopics) -> Result<Vec<Reading>, String> {
    if let Some(messages) = messages(text) {
        return add_messages(messages, topics).map(|()| Vec::new());
    }
    // Most files have a single report, which needs no copy.
    let error = match parse_report(text.as_bytes()) {
        Ok(reading) => return Ok(vec![reading]),
        Err(error) => error,
    };
    let Some(values) = values(text)? else {
        return Err(reason(&error, text));
    };
    if values.is_empty() {
        return Err(reason(&error, text));
    }
    let mut reports = Vec::new();
    for value in values {
        match value {
            Value::Array(list) => reports.extend(list),
            Value::Object(fields) => reports.extend(by_broker(fields)),
            other => reports.push(other),
        }
    }
    let mut messages = Vec::new();
    reports.retain(|value| {
        let message = as_message(value);
        let is_report = message.is_none();
        messages.extend(message);
        is_report
    });
    if !messages.is_empty() {
        add_messages(messages, topics)?;
        if reports.is_empty() {
            return Ok(Vec::new());
        }
    }
    if reports.len() > BROKERS_MAX {
        return Err(ReportError::TooManyBrokers { max: BROKERS_MAX }.to_string());
    }
    let is_one = text.trim_start().starts_with('{') && reports.len() == 1;
    let numbered = (1..).zip(&reports);
    let readings = numbered.map(|(number, report)| {
        read(report).map_err(|later| match &error {
            // Only this error knows the line.
            ReadError::Format(first) if is_one && first.is_data() => explain(first, text),
            _ if reports.len() == 1 => reason(&later, ""),
            _ => format!("report {number}: {}", reason(&later, "")),
        })
    });
    let mut size = Size::default();
    let readings = readings.map(|reading| {
        let reading = reading?;
        size.add(&reading).map(|()| reading)
    });
    let readings: Vec<_> = readings.collect::<Result<_, String>>()?;
    if readings.is_empty() {
        return Err("it has no load report".to_owned());
    }
    Ok(readings)
}

fn reason(error: &ReadError<serde_json::Error>, text: &str) -> String {
    match error {
        ReadError::Format(error) => explain(error, text),
        ReadError::Report(ReportError::NoBundles) => {
            format!("{error}; save {BROKER_TOPIC} and {BUNDLE_TOPIC} with `pulsar-client consume`")
        }
        other => other.to_string(),
    }
}

/// Adds the messages that a tool has printed.
fn add_messages(messages: Vec<Message>, topics: &mut LoadTopics) -> Result<(), String> {
    if messages.is_empty() {
        let reason = "it has no message; brokers publish their load at least every 15 minutes, so \
                      let the command run longer";
        return Err(reason.to_owned());
    }
    let recorded = recorded_topics(&messages);
    for (index, Message { key, content }) in messages.into_iter().enumerate() {
        let key = key.ok_or(NO_KEY)?;
        let number = index + 1;
        let added = if content.is_empty() {
            let recording = recorded.iter().find(|(_, last)| index < *last);
            let removed = match recording.or(recorded.first().filter(|_| recorded.len() == 1)) {
                Some((topic, _)) => topics.withdraw(&key, *topic),
                None => topics.remove(&key),
            };
            removed.map_err(|error| error.to_string())
        } else {
            let mut json = serde_json::Deserializer::from_str(&content);
            let added = topics.read(&key, &mut json);
            added.map_err(|error| message_reason(&error))
        };
        added.map_err(|reason| format!("message {number}: {reason}"))?;
    }
    Ok(())
}

/// Returns the load topics in the order in which a file lists them, each with the index of its last
/// non-empty message. An empty message can be attributed to a topic only by this order. Returns an
/// empty list if the topics are interleaved.
fn recorded_topics(messages: &[Message]) -> Vec<(LoadTopic, usize)> {
    let mut recorded: Vec<(LoadTopic, usize)> = Vec::new();
    for (index, Message { content, .. }) in messages.iter().enumerate() {
        let topic = match content.as_str() {
            "" => continue,
            json if json.contains("topBundlesLoadData") => LoadTopic::Bundles,
            _ => LoadTopic::Brokers,
        };
        recorded.pop_if(|(last, _)| *last == topic);
        recorded.push((topic, index));
        if recorded.len() > 2 {
            return Vec::new();
        }
    }
    recorded
}

fn message_reason(error: &ReadError<serde_json::Error>) -> String {
    match error {
        ReadError::Report(ReportError::NoReport) => {
            "it is not from one of the two load topics; for the ownership topic, use `deedbook \
             import pulsar`"
                .to_owned()
        }
        other => reason(other, ""),
    }
}

/// Reads a message from an object with `key` and `value`, where the value may be a string that
/// contains JSON. Returns `None` for any other JSON.
fn as_message(value: &Value) -> Option<Message> {
    let fields = value.as_object()?;
    let key = fields.get("key")?.as_str()?;
    let value = fields.get("value")?;
    let content = match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        value => value.to_string(),
    };
    let key = Some(key.to_owned());
    Some(Message { key, content })
}

/// The text of a file, unpacked if necessary.
pub(super) fn decode(bytes: &[u8]) -> Result<String, String> {
    let check_size = |length: usize| {
        if length as u64 > REPORT_BYTES_MAX {
            let mebibytes = REPORT_BYTES_MAX >> 20;
            return Err(format!(
                "it is larger than {mebibytes} MiB when unpacked as UTF-8"
            ));
        }
        Ok(())
    };
    let input = Input::decode(bytes, 0).map_err(|error| error.to_string())?;
    let mut decoded = Vec::with_capacity(bytes.len());
    let read = input
        .into_reader()
        .take(REPORT_BYTES_MAX + 1)
        .read_to_end(&mut decoded);
    check_size(read.map_err(|error| error.to_string())?)?;
    let text = String::from_utf8(decoded)
        .unwrap_or_else(|invalid| String::from_utf8_lossy(invalid.as_bytes()).into_owned());
    // Each invalid byte takes three when it is replaced.
    check_size(text.len())?;
    Ok(without_code_fence(with_newlines(text)))
}

/// Converts line endings to `\n` if the text has only `\r`, as some spreadsheets and old editors
/// write.
fn with_newlines(text: String) -> String {
    if text.contains('\r') && !text.contains('\n') {
        return text.replace('\r', "\n");
    }
    text
}

/// The content of a Markdown code block, as it is copied from a chat or a ticket. Lines keep their
/// numbers.
fn without_code_fence(text: String) -> String {
    let block = text.trim_end().strip_prefix("```");
    let block = block.and_then(|block| block.strip_suffix("```"));
    match block.and_then(|block| block.split_once('\n')) {
        Some((_language, content)) => format!("\n{content}"),
        None => text,
    }
}

/// The JSON values of a text; `None` if it is not JSON. JSON5 allows what people and Python write:
/// `NaN`, comments, and commas at the end of a list.
///
/// # Errors
///
/// The text exceeds a limit of [`Budget`].
fn values(text: &str) -> Result<Option<Vec<Value>>, String> {
    if let Some(values) = strict_values(text)? {
        return Ok(Some(values));
    }
    if let Some(value) = Budget::default().json5(text)? {
        return Ok(Some(vec![value]));
    }
    let mut budget = Budget::default();
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let lines: Result<Option<_>, _> = lines.map(|line| budget.json5(line)).collect();
    match lines? {
        Some(values) => Ok(Some(values)),
        None => strict_values(&without_log(text)),
    }
}

fn strict_values(text: &str) -> Result<Option<Vec<Value>>, String> {
    Budget::default().check(text)?;
    let values = serde_json::Deserializer::from_str(text).into_iter();
    Ok(values.collect::<Result<_, _>>().ok())
}

/// Returns `text` from the first line that begins a JSON object on, without the log lines of the
/// tool that printed it.
fn without_log(text: &str) -> String {
    let lines = text.lines().skip_while(|line| !line.starts_with('{'));
    let lines = lines.filter(|line| !is_log(line));
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Splits a JSON object that is keyed by broker into its reports or messages. Any other object is
/// returned as a single report.
fn by_broker(fields: Map<String, Value>) -> Vec<Value> {
    let is_message = |value: &Value| {
        let topic_fields = ["weightedMaxEMA", "topBundlesLoadData"];
        topic_fields.iter().any(|name| value.get(name).is_some())
    };
    if !fields.is_empty() && fields.values().all(is_message) {
        let messages = fields.into_iter();
        return messages
            .map(|(key, value)| json!({"key": key, "value": value}))
            .collect();
    }
    let is_report = |value: &Value| match read(value) {
        Ok(_) | Err(ReadError::Report(ReportError::NoBroker)) => value.is_object(),
        Err(_) => false,
    };
    if fields.is_empty() || !fields.values().all(is_report) {
        return vec![Value::Object(fields)];
    }
    let reports = fields.into_iter().map(|(key, mut report)| {
        if let (Err(_), Value::Object(fields)) = (read(&report), &mut report) {
            // The key may be a path, such as that of a metadata store.
            let name = key.rsplit('/').next().unwrap_or(&key);
            fields.insert("name".to_owned(), Value::from(name));
        }
        report
    });
    reports.collect()
}
