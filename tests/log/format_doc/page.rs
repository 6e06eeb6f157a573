//! src/log/file/FORMAT.md as data: its tables of offsets and of structures.

use std::collections::BTreeMap;

const PAGE: &str = include_str!("../../../src/log/file/FORMAT.md");

/// A field at a fixed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) offset: usize,
    /// The size of the field in bytes, or `None` if it takes the rest.
    pub(crate) bytes: Option<usize>,
}

/// The type of a field in a structure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Number,
    Text,
    List(Box<Type>),
    Optional(Box<Type>),
    Structure(String),
}

/// A form of a structure.
#[derive(Clone, Debug)]
pub(crate) struct Form {
    pub(crate) tag: Option<u64>,
    pub(crate) fields: Vec<(String, Type)>,
}

/// All structures, by name.
pub(crate) type Structures = BTreeMap<String, Vec<Form>>;

/// The rows of all tables with this heading in the first column.
fn tables(head: &str) -> Vec<Vec<Vec<&'static str>>> {
    let mut lines = PAGE.lines();
    let mut found = Vec::new();
    while let Some(line) = lines.next() {
        if !line.starts_with(&format!("| {head} |")) {
            continue;
        }
        let rows = lines.by_ref().skip(1).map_while(|line| {
            let row = line.strip_prefix('|')?.strip_suffix('|')?;
            Some(row.split('|').map(str::trim).collect())
        });
        found.push(rows.collect());
    }
    found
}

/// The tables of offsets, in the order of the page.
pub(crate) fn layouts() -> Vec<Vec<Field>> {
    let field = |row: &Vec<&str>| Field {
        name: row[2].to_owned(),
        offset: row[0].parse().unwrap(),
        bytes: row[1].parse().ok(),
    };
    let tables = tables("offset");
    tables
        .iter()
        .map(|rows| rows.iter().map(field).collect())
        .collect()
}

/// The tables of structures.
pub(crate) fn structures() -> Structures {
    let mut found = Structures::new();
    for row in tables("structure").into_iter().flatten() {
        let forms = found.entry(quoted(row[0]).to_owned()).or_default();
        let tag = row[1].parse().ok();
        let fields = row[3].split(", ").filter(|field| !field.is_empty());
        let fields = fields.map(|field| {
            let (label, kind) = field.split_once('`').unwrap();
            let kind = kind.strip_suffix('`').unwrap();
            (label.trim().to_owned(), Type::parse(kind))
        });
        forms.push(Form {
            tag,
            fields: fields.collect(),
        });
    }
    found
}

fn quoted(cell: &str) -> &str {
    cell.trim_matches('`')
}

impl Type {
    fn parse(text: &str) -> Self {
        let inner = |text| Box::new(Self::parse(text));
        if let Some(rest) = text.strip_prefix("list of ") {
            Self::List(inner(rest))
        } else if let Some(rest) = text.strip_prefix("optional ") {
            Self::Optional(inner(rest))
        } else if text == "number" {
            Self::Number
        } else if text == "text" {
            Self::Text
        } else {
            Self::Structure(text.to_owned())
        }
    }
}
