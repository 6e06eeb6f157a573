//! What a `zookeeper-shell` session prints.

use anstream::adapter::strip_str;

/// The prefixes of the lines in which the ZooKeeper shell reports a node that it could not read.
const FAILURES: [&str; 3] = [
    "Node does not exist",
    "Insufficient permission",
    "KeeperErrorCode",
];

/// Returns whether `text` is the output of a session of the ZooKeeper shell.
pub(super) fn is_session(text: &str) -> bool {
    let signs = ["Connecting to ", "WATCHER::", "[zk: "];
    let is_sign = |line: &str| signs.iter().any(|sign| line.starts_with(sign));
    text.lines().any(is_sign)
}

/// Extracts the JSON objects, one per line, and the failure messages from the output of the
/// ZooKeeper shell.
pub(super) fn split(text: &str) -> (String, Vec<String>) {
    let mut objects = String::new();
    let mut failures = Vec::new();
    for line in strip_str(text).to_string().lines() {
        let mut line = line.trim();
        // A command without output leaves its prompt before the next one.
        while let Some((_, rest)) = line
            .strip_prefix("[zk: ")
            .and_then(|rest| rest.split_once("] "))
        {
            line = rest;
        }
        if line.starts_with('{') {
            objects.extend([line, "\n"]);
        } else if FAILURES.iter().any(|failure| line.starts_with(failure)) {
            failures.push(line.to_owned());
        }
    }
    (objects, failures)
}
