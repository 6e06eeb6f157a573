//! Reads broker settings in the forms that operators have: a `broker.conf`, the output of
//! `pulsar-admin`, the JSON of the REST API, and YAML.

use super::keys::{ENVIRONMENT, all, is_load_balancer_key};
use super::properties::{Pair, properties};
use super::yaml::{self, Found};
use crate::json::{Budget, explain};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The largest settings file, in bytes. A complete `broker.conf` has about 100 KiB.
const BYTES_MAX: usize = 1 << 20;

/// The settings of a file.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) keys: BTreeMap<String, String>,
    /// Descriptions of the settings whose values are not in the file, such as placeholders.
    pub(super) unread: BTreeSet<String>,
}

/// Parses a broker's configuration in any of the supported formats, and returns its keys with their
/// values. Load balancer keys whose values are placeholders are reported as unread instead.
pub(super) fn parse(text: &str) -> Result<Parsed, String> {
    if text.len() > BYTES_MAX {
        return Err(format!("it is larger than {} MiB", BYTES_MAX >> 20));
    }
    let Found { pairs, mut unread } = settings(text).map_err(|reason| {
        if text.lines().any(|line| line.trim_start().starts_with("{{")) {
            return "it is a template; pass the output of `helm template`".to_owned();
        }
        reason
    })?;
    let mentioned = mentioned_keys(&pairs);
    let mut plain = BTreeMap::new();
    let mut prefixed = BTreeMap::new();
    for (key, value) in pairs {
        let value = without_java_wrapping(&value).to_owned();
        match key.strip_prefix(ENVIRONMENT) {
            Some(key) => prefixed.insert(key.to_owned(), value),
            None => plain.insert(key, value),
        };
    }
    // The container's start script applies the prefixed variables last.
    plain.append(&mut prefixed);
    plain.retain(|key, value| {
        let is_open = is_load_balancer_key(key) && has_placeholder(value);
        if is_open {
            unread.insert(format!("{key} is the placeholder {value}"));
        }
        !is_open
    });
    for key in mentioned {
        if !plain.contains_key(key) && !unread.iter().any(|reason| reason.contains(key)) {
            unread.insert(format!("{key} is inside another value, such as a script"));
        }
    }
    let keys = plain;
    Ok(Parsed { keys, unread })
}

/// The load balancer keys that occur anywhere in these pairs, except in comments.
fn mentioned_keys(pairs: &[Pair]) -> BTreeSet<&'static str> {
    let known = BTreeSet::from_iter(all());
    let lines = pairs
        .iter()
        .flat_map(|(key, value)| key.lines().chain(value.lines()));
    let lines = lines.filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric()));
    words.filter_map(|word| known.get(word).copied()).collect()
}

/// Whether Helm, compose or Kubernetes would replace a part of this value.
fn has_placeholder(value: &str) -> bool {
    // The name of a nested Java class has a dollar sign too, as in `Outer$Inner`.
    let is_variable = |part: &str| {
        let (before, name) = part.split_once('$')?;
        Some(before.is_empty() || !name.contains(char::is_lowercase))
    };
    ["{{", "${", "$("].iter().any(|start| value.contains(start))
        || value
            .split([',', '/', ' '])
            .any(|part| is_variable(part) == Some(true))
}

fn settings(text: &str) -> Result<Found, String> {
    if is_json(text) {
        let json: Value = match Budget::default().json5(text)? {
            Some(json) => json,
            None => serde_json::from_str(text).map_err(|error| explain(&error, text))?,
        };
        // Compact JSON is YAML, and may be nested the same way, as in `kubectl get -o json`.
        yaml::settings(&json.to_string())
    } else if is_yaml(text) {
        yaml::settings(text)
    } else {
        Ok(Found {
            pairs: properties(text),
            ..Found::default()
        })
    }
}

/// The first line that is neither blank nor a comment in any of the formats.
fn first_line(text: &str) -> &str {
    let mut lines = text.lines().map(str::trim);
    let has_content = |line: &&str| !line.is_empty() && !line.starts_with(['#', '!', '/', '*']);
    lines.find(has_content).unwrap_or_default()
}

/// Whether the text starts a JSON object, or an array as `docker inspect` prints it.
fn is_json(text: &str) -> bool {
    let line = first_line(text);
    match line.strip_prefix('[').map(str::trim_start) {
        // Anything else after the bracket is a section header.
        Some(rest) => rest.is_empty() || rest.starts_with(['{', '"']),
        None => line.starts_with('{'),
    }
}

/// Whether the first line with content starts a YAML document, list or mapping.
fn is_yaml(text: &str) -> bool {
    let line = first_line(text);
    let word = line.split_whitespace().next().unwrap_or_default();
    // `helm get values` starts with `USER-SUPPLIED VALUES:` or `COMPUTED VALUES:`.
    let starts =
        ["%YAML", "---", "-"].contains(&word) || word.ends_with(':') || line.ends_with(':');
    // Properties may use a colon too, and then mix it with `=`, which YAML cannot.
    let assigns = |line: &str| {
        let word = line.split_whitespace().next().unwrap_or_default();
        line.starts_with(char::is_alphabetic) && word.contains('=')
    };
    starts && !text.lines().any(assigns)
}

/// A value without what Java's `toString` adds to collections and optionals.
fn without_java_wrapping(value: &str) -> &str {
    let value = value.trim();
    if matches!(value, "null" | "~" | "Optional.empty") {
        return "";
    }
    let listed = value.strip_prefix("Optional").unwrap_or(value);
    let inner = listed
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    inner.unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_equal_in_every_format() {
        for text in [
            "# The cluster\nclusterName=eu\r\n\n  maxUnloadPercentage = 0.3 \n",
            "clusterName: eu\nmaxUnloadPercentage: \"0.3\" # less than half\n",
            "clusterName: eu\nmaxUnloadPercentage=0.3\n",
            "clusterName=us\nclusterName=e\\\n   u\nmaxUnloadPercentage=0.3",
            "PULSAR_PREFIX_clusterName=eu\nclusterName=us\nexport maxUnloadPercentage='0.3'",
            "clusterName    eu\nmaxUnloadPercentage    Optional[0.3]\n",
            "{\"clusterName\": \"eu\", \"maxUnloadPercentage\": 0.3}",
            "{\n\t\"data\": {\"clusterName\": \"eu\", \"maxUnloadPercentage\": \"0.3\"}}",
            "// saved\n{\n\"clusterName\": \"eu\",\n\"maxUnloadPercentage\": \"0.3\",\n}",
            "- clusterName=eu\n- \"maxUnloadPercentage=0.3\"\n",
            "x: &a 0.3\nclusterName: eu\nmaxUnloadPercentage: *a\n",
            "data:\n  broker.conf: |\n    clusterName=eu\n    maxUnloadPercentage=0.3\n",
            "env:\n- {value: eu, name: clusterName}\n- name: maxUnloadPercentage\n  value: '0.3'",
        ] {
            let keys = parse(text).unwrap().keys;
            let found = ["clusterName", "maxUnloadPercentage"].map(|key| keys.get(key).cloned());
            assert_eq!(found, [Some("eu".into()), Some("0.3".into())], "{text}");
        }
    }

    #[test]
    fn collections_and_optionals_lose_their_java_form() {
        let keys = parse("a    [x/y, x/z]\nb    []\nc    Optional.empty\nd    null\n")
            .unwrap()
            .keys;
        assert_eq!(Vec::from_iter(keys.values()), ["x/y, x/z", "", "", ""]);
        assert_eq!(parse("a: [x/y, x/z]").unwrap().keys["a"], "x/y,x/z");
    }

    #[test]
    fn backslash_at_the_end_of_a_value_keeps_the_next_key() {
        for text in ["dir    C:\\data\\\nb    1\n", "dir=C:\\\\data\\\\\nb=1\n"] {
            let keys = parse(text).unwrap().keys;
            assert!(keys["dir"].ends_with('\\'), "{text}");
            assert_eq!(keys["b"], "1", "{text}");
        }
        assert_eq!(parse("a    = x,\\\n    y").unwrap().keys["a"], "x,y");
    }

    #[test]
    fn broken_and_ambiguous_files_are_refused() {
        for (text, says) in [
            ("{\"a\"", "it is incomplete: it ends in line 1"),
            ("a:\n  b: \"c\n", "line 2: invalid YAML"),
            (
                "a:\n  minUnloadMessage: 1\nb:\n  minUnloadMessage: 2\n",
                "minUnloadMessage is both 1 and 2",
            ),
            (&"- ".repeat(100), "it is nested more than 64 levels deep"),
        ] {
            let reason = parse(text).unwrap_err();
            assert!(reason.starts_with(says), "{text}: {reason}");
        }
    }
}
