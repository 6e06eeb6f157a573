//! Finds broker settings anywhere in YAML: compose files, Helm values and Kubernetes manifests.

use super::keys::is_variable;
use super::properties::{Pair, properties};
use super::yaml_tree::{Expansion, Id, Tree};
use crate::json::{DEPTH_MAX, too_deep};
use std::collections::{BTreeMap, BTreeSet};

/// The keys and values that were found in a broker's configuration file.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) pairs: Vec<Pair>,
    /// A message for each setting or source of settings that the file refers to but does not
    /// contain, such as an environment variable or a missing ConfigMap.
    pub(super) unread: BTreeSet<String>,
}

struct Walk<'a> {
    tree: &'a Tree,
    /// The data of each `ConfigMap` in the file, by its name.
    config_maps: BTreeMap<&'a str, Option<Id>>,
    visited: BTreeSet<Id>,
    expansion: Expansion,
    found: Found,
}

/// The context of a node in its YAML document: its depth, and whether it can hold templates.
#[derive(Clone, Copy)]
struct Place {
    depth: usize,
    /// Whether this place can hold templates, as the top level and the `x-` sections of a compose
    /// file can. A mapping here that a merge key (`<<`) refers to is read only where it is merged.
    has_templates: bool,
}

/// Parses a YAML text, and returns the keys and values that it has at any level of nesting.
///
/// # Errors
///
/// The text is not YAML, is nested too deeply, is too large once its aliases are expanded, or gives
/// a load balancer setting two values.
pub(super) fn settings(text: &str) -> Result<Found, String> {
    let tree = Tree::parse(text)?;
    let config_maps = tree.ids().filter_map(|id| {
        (tree.text_at(id, &["kind"])? == "ConfigMap").then_some(())?;
        let name = tree.text_at(id, &["metadata", "name"])?;
        Some((name, tree.get(id, &["data"])))
    });
    let mut walk = Walk {
        tree: &tree,
        config_maps: config_maps.collect(),
        visited: BTreeSet::new(),
        expansion: Expansion::default(),
        found: Found::default(),
    };
    let top = Place {
        depth: 0,
        has_templates: true,
    };
    for &document in &tree.documents {
        walk.visit(document, top)?;
    }
    check_unambiguous(&walk.found.pairs)?;
    Ok(walk.found)
}

impl Walk<'_> {
    fn visit(&mut self, id: Id, place: Place) -> Result<(), String> {
        let tree = self.tree;
        if tree.text(id).is_some() || !self.visited.insert(id) {
            return Ok(());
        }
        if place.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let below = |name: &str| Place {
            depth: place.depth + 1,
            has_templates: place.has_templates && (place.depth > 0 || name.starts_with("x-")),
        };
        for &item in tree.items(id).unwrap_or_default() {
            // Compose lists variables as `- KEY=VALUE`, or as `- KEY` to take the shell's value.
            let text = tree.text(item).unwrap_or_default();
            self.expansion.add(text)?;
            match text.split_once('=') {
                Some((key, value)) => self.found.pairs.push((key.to_owned(), value.to_owned())),
                None => self.unread(text, "comes from the environment"),
            }
            self.visit(item, below(""))?;
        }
        self.variable(id)?;
        for &(key, value) in tree.entries(id) {
            let name = tree.text(key).unwrap_or_default();
            if !(place.has_templates && tree.merged.contains(&value)) {
                self.entry(name, value)?;
                self.visit(value, below(name))?;
            }
        }
        Ok(())
    }

    /// Reads a mapping as a variable of a Kubernetes `env` list, if it is one.
    fn variable(&mut self, id: Id) -> Result<(), String> {
        let tree = self.tree;
        let Some(name) = tree.text_at(id, &["name"]) else {
            return Ok(());
        };
        self.expansion.add(name)?;
        if let Some(value) = tree.get(id, &["value"]) {
            return self.entry(name, value);
        }
        let Some(source) = tree.get(id, &["valueFrom"]).filter(|_| is_variable(name)) else {
            return Ok(());
        };
        let referenced = |field| tree.text_at(source, &["configMapKeyRef", field]);
        let data = referenced("name").and_then(|name| *self.config_maps.get(name)?);
        match data.and_then(|data| tree.get(data, &[referenced("key")?])) {
            Some(value) => self.entry(name, value)?,
            None => self.unread(name, "comes from valueFrom"),
        }
        Ok(())
    }

    fn entry(&mut self, name: &str, value: Id) -> Result<(), String> {
        let tree = self.tree;
        let single = [value];
        let items = tree.items(value).unwrap_or(&single);
        self.expansion.add(name)?;
        for &item in items {
            self.expansion.add(tree.text(item).unwrap_or_default())?;
        }
        let texts: Option<Vec<&str>> = items.iter().map(|item| tree.text(*item)).collect();
        match (name, texts.map(|texts| texts.join(","))) {
            ("envFrom", _) => {
                let names = items.iter();
                let names = names.filter_map(|item| tree.text_at(*item, &["configMapRef", "name"]));
                for name in names.filter(|name| !self.config_maps.contains_key(name)) {
                    self.expansion.add(name)?;
                    let unread = format!("the ConfigMap {name} is not in the file");
                    self.found.unread.insert(unread);
                }
            }
            ("env_file", files) => {
                let files = files.unwrap_or_else(|| "env_file".to_owned());
                let unread = format!("the variables of {files} are not in the file");
                self.found.unread.insert(unread);
            }
            // A ConfigMap may hold the whole file.
            (file, Some(text)) if file.ends_with(".conf") => {
                if self.visited.insert(value) {
                    self.found.pairs.extend(properties(&text));
                }
            }
            (_, Some(text)) => self.found.pairs.push((name.to_owned(), text)),
            // Without quotes, `{{ .Values.x }}` is a mapping.
            (_, None) => self.unread(name, "is a template or a nested value"),
        }
        Ok(())
    }

    fn unread(&mut self, name: &str, why: &str) {
        if is_variable(name) {
            self.found.unread.insert(format!("{name} {why}"));
        }
    }
}

/// Fails if a load balancer key has two different values. One file may configure several services,
/// and nothing says which of them is meant.
fn check_unambiguous(pairs: &[Pair]) -> Result<(), String> {
    let mut seen = BTreeMap::new();
    for (key, value) in pairs {
        if is_variable(key)
            && let Some(other) = seen.insert(key, value).filter(|other| *other != value)
        {
            return Err(format!(
                "{key} is both {other} and {value}; keep only the settings of one broker"
            ));
        }
    }
    Ok(())
}
