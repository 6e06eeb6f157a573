//! Finds broker settings anywhere in YAML: compose files, Helm values and Kubernetes manifests.
//!
//! It walks the parser's events and builds no tree, so aliases cannot multiply the input.

use super::keys::is_about_load;
use super::properties::{Pair, properties};
use crate::json::{DEPTH_MAX, too_deep};
use saphyr_parser::{Event, Parser};
use std::collections::BTreeMap;

/// The longest scalar that an alias repeats, in bytes.
const ALIAS_BYTES_MAX: usize = 256;

/// A collection that has started and not ended yet.
enum Open {
    Mapping {
        /// The key whose value comes next.
        key: Option<String>,
        /// The `name` and `value` of a variable in a Kubernetes `env` list.
        variable: [Option<String>; 2],
    },
    /// The scalars so far.
    Sequence(Vec<String>),
}

#[derive(Default)]
struct Walk {
    open: Vec<Open>,
    pairs: Vec<Pair>,
}

/// All keys with their values, at any depth.
///
/// # Errors
///
/// The text is not YAML, or gives a load balancer setting two values.
pub(super) fn pairs(text: &str) -> Result<Vec<Pair>, String> {
    let mut walk = Walk::default();
    let mut anchors = BTreeMap::new();
    for event in Parser::new_from_str(text) {
        let (event, _) = event.map_err(|error| {
            let line = error.marker().line();
            format!("line {line}: invalid YAML: {}", error.info())
        })?;
        match event {
            Event::Scalar(value, _, anchor, _) => {
                if anchor > 0 && value.len() <= ALIAS_BYTES_MAX {
                    anchors.insert(anchor, value.to_string());
                }
                walk.value(Some(value.into_owned()));
            }
            // The keys of a collection were found where its anchor is.
            Event::Alias(anchor) => walk.value(anchors.get(&anchor).cloned()),
            Event::MappingStart(..) => walk.open.push(Open::Mapping {
                key: None,
                variable: [None, None],
            }),
            Event::SequenceStart(..) => walk.open.push(Open::Sequence(Vec::new())),
            Event::MappingEnd | Event::SequenceEnd => walk.close(),
            _ => {}
        }
        if walk.open.len() > DEPTH_MAX {
            return Err(too_deep());
        }
    }
    check_unambiguous(&walk.pairs)?;
    Ok(walk.pairs)
}

impl Walk {
    /// Adds a finished node to the open collection. `None` is a node without a plain value.
    fn value(&mut self, value: Option<String>) {
        match self.open.last_mut() {
            Some(Open::Mapping { key, variable }) => {
                let Some(name) = key.take() else {
                    *key = Some(value.unwrap_or_default());
                    return;
                };
                match (name.as_str(), value) {
                    (_, None) => {}
                    ("name", value) => variable[0] = value,
                    ("value", value) => variable[1] = value,
                    // A ConfigMap may hold the whole file.
                    (file, Some(value)) if file.ends_with(".conf") => {
                        self.pairs.extend(properties(&value));
                    }
                    (_, Some(value)) => self.pairs.push((name, value)),
                }
            }
            Some(Open::Sequence(items)) => {
                // Compose lists variables as `- KEY=VALUE`.
                let pair = value.as_deref().and_then(|item| item.split_once('='));
                match pair {
                    Some((key, value)) => self.pairs.push((key.to_owned(), value.to_owned())),
                    None => items.extend(value),
                }
            }
            None => {}
        }
    }

    fn close(&mut self) {
        match self.open.pop() {
            Some(Open::Mapping { variable, .. }) => {
                let [name, value] = variable;
                self.pairs.extend(name.zip(value));
                self.value(None);
            }
            Some(Open::Sequence(items)) => self.value(Some(items.join(","))),
            None => {}
        }
    }
}

/// One file may configure several services, and nothing says which of them is meant.
fn check_unambiguous(pairs: &[Pair]) -> Result<(), String> {
    let mut seen = BTreeMap::new();
    for (key, value) in pairs {
        let name = key.rsplit('_').next().unwrap_or(key);
        if is_about_load(name)
            && let Some(other) = seen.insert(key, value).filter(|other| *other != value)
        {
            return Err(format!(
                "{key} is both {other} and {value}; keep only the settings of one broker"
            ));
        }
    }
    Ok(())
}
