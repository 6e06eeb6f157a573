//! YAML as a tree whose aliases share their nodes, so that they cannot multiply the input.

use crate::json::{DEPTH_MAX, too_deep};
use saphyr_parser::{Event, Parser};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum expansion of aliases and merge keys, in bytes.
const EXPANDED_BYTES_MAX: usize = 16 << 20;

/// The bytes that each node counts towards [`EXPANDED_BYTES_MAX`], in addition to its text.
const NODE_BYTES: usize = 16;

/// The index of a node.
pub(super) type Id = usize;

#[derive(Debug)]
pub(super) enum Node {
    Scalar(String),
    Sequence(Vec<Id>),
    /// Keys and values, with merge keys resolved, sorted by key.
    Mapping(Vec<(Id, Id)>),
}

/// The documents of a file.
#[derive(Debug, Default)]
pub(super) struct Tree {
    nodes: Vec<Node>,
    pub(super) documents: Vec<Id>,
    /// The mappings that a merge key includes.
    pub(super) merged: BTreeSet<Id>,
}

/// Counts the bytes that a file expands to.
#[derive(Debug, Default)]
pub(super) struct Expansion(usize);

impl Expansion {
    /// Counts one more node with this text.
    pub(super) fn add(&mut self, text: &str) -> Result<(), String> {
        self.0 += NODE_BYTES + text.len();
        if self.0 > EXPANDED_BYTES_MAX {
            let mebibytes = EXPANDED_BYTES_MAX >> 20;
            return Err(format!("its aliases expand to more than {mebibytes} MiB"));
        }
        Ok(())
    }
}

impl Tree {
    /// Parses YAML. Like Helm and Kubernetes, and unlike the specification, it accepts a closing
    /// bracket that is indented no further than its key.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        Self::parse_strictly(text).or_else(|reason| {
            let mut indented = String::new();
            for line in text.split_inclusive('\n') {
                if line.trim_start().starts_with(['}', ']']) {
                    indented.push_str("    ");
                }
                indented.push_str(line);
            }
            if indented.len() == text.len() {
                return Err(reason);
            }
            Self::parse_strictly(&indented)
        })
    }

    fn parse_strictly(text: &str) -> Result<Self, String> {
        let mut tree = Self::default();
        let mut expansion = Expansion::default();
        let mut anchors = BTreeMap::new();
        // The anchor and the children of each collection that has not ended yet.
        let mut open: Vec<(usize, Vec<Id>)> = Vec::new();
        for event in Parser::new_from_str(text) {
            let (event, _) = event.map_err(|error| {
                let line = error.marker().line();
                format!("line {line}: invalid YAML: {}", error.info())
            })?;
            let (anchor, id) = match event {
                Event::Scalar(value, _, anchor, _) => {
                    (anchor, tree.add(Node::Scalar(value.into())))
                }
                Event::Alias(anchor) => {
                    let id = anchors.get(&anchor).copied();
                    (0, id.ok_or("an alias refers to a node that contains it")?)
                }
                Event::MappingStart(anchor, ..) | Event::SequenceStart(anchor, ..) => {
                    open.push((anchor, Vec::new()));
                    if open.len() > DEPTH_MAX {
                        return Err(too_deep());
                    }
                    continue;
                }
                Event::SequenceEnd => {
                    let (anchor, items) = open.pop().unwrap_or_default();
                    (anchor, tree.add(Node::Sequence(items)))
                }
                Event::MappingEnd => {
                    let (anchor, children) = open.pop().unwrap_or_default();
                    let entries = tree.merge(&children, &mut expansion)?;
                    (anchor, tree.add(Node::Mapping(entries)))
                }
                _ => continue,
            };
            anchors.insert(anchor, id);
            match open.last_mut() {
                Some((_, children)) => children.push(id),
                None => tree.documents.push(id),
            }
        }
        Ok(tree)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = Id> {
        0..self.nodes.len()
    }

    pub(super) fn text(&self, id: Id) -> Option<&str> {
        match self.nodes.get(id)? {
            Node::Scalar(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn items(&self, id: Id) -> Option<&[Id]> {
        match self.nodes.get(id)? {
            Node::Sequence(items) => Some(items),
            _ => None,
        }
    }

    /// The entries of a mapping; other nodes have none.
    pub(super) fn entries(&self, id: Id) -> &[(Id, Id)] {
        match self.nodes.get(id) {
            Some(Node::Mapping(entries)) => entries,
            _ => &[],
        }
    }

    /// Returns the node that is reached from `id` by following the keys in `path` through nested
    /// mappings, or `None` if a key is missing.
    pub(super) fn get(&self, id: Id, path: &[&str]) -> Option<Id> {
        path.iter().try_fold(id, |id, name| {
            let entries = self.entries(id);
            let index = entries.binary_search_by_key(&Some(*name), |(key, _)| self.text(*key));
            Some(entries.get(index.ok()?)?.1)
        })
    }

    pub(super) fn text_at(&self, id: Id, path: &[&str]) -> Option<&str> {
        self.text(self.get(id, path)?)
    }

    fn add(&mut self, node: Node) -> Id {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Returns the entries of a mapping. Its own keys override merged ones.
    fn merge(
        &mut self,
        children: &[Id],
        expansion: &mut Expansion,
    ) -> Result<Vec<(Id, Id)>, String> {
        let mut entries = Vec::new();
        let mut sources = Vec::new();
        for &[key, value] in children.as_chunks().0 {
            if self.text(key) != Some("<<") {
                expansion.add(self.text(key).unwrap_or_default())?;
                entries.push((key, value));
                continue;
            }
            for &source in self.items(value).unwrap_or(&[value]) {
                expansion.add("")?;
                sources.push(source);
            }
        }
        let mut names = BTreeSet::new();
        names.extend(entries.iter().map(|(key, _)| self.text(*key)));
        for &(key, value) in sources.iter().flat_map(|source| self.entries(*source)) {
            expansion.add(self.text(key).unwrap_or_default())?;
            if names.insert(self.text(key)) {
                entries.push((key, value));
            }
        }
        entries.sort_by_key(|(key, _)| self.text(*key));
        self.merged.extend(sources);
        Ok(entries)
    }
}
