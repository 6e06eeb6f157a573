//! The rules that apply to a single file.

use crate::Finding;
use crate::source::Source;

/// A file longer than this is reported, because it may have more than one job.
pub(crate) const FILE_LINES_SOFT: usize = 400;
const FILE_LINES_MAX: usize = 500;
const RUST_COLUMNS_MAX: usize = 100;
const MARKDOWN_COLUMNS_MAX: usize = 120;

/// What only one module of the library may use, that module, and the advice for the others.
const RESTRICTED_IMPORTS: [(&str, &str, &str); 6] = [
    ("bincode", "src/log/codec", "use the codec"),
    ("std::fs", "src/storage/fs", "use `storage`"),
    ("Instant", "src/clock", "time comes from `clock`"),
    ("SystemTime", "src/clock", "time comes from `clock`"),
    ("rustix::time", "src/clock", "time comes from `clock`"),
    ("parking_lot", "src/sync", "locks come from `sync`"),
];

/// Words that no file may contain. They are split so that this file passes.
const BANNED: &[(&str, &str)] = &[
    (concat!("TO", "DO"), "finish it, or leave it out"),
    (concat!("FIX", "ME"), "fix it"),
    (concat!("X", "XX"), "say what is meant"),
    (concat!("todo", "!"), "finish it, or leave it out"),
    (concat!("unimplemented", "!"), "finish it, or leave it out"),
    (concat!("dbg", "!"), "remove it"),
    (concat!("/ho", "me/"), "a path of one machine"),
    (concat!("/ro", "ot/"), "a path of one machine"),
    (concat!("/Us", "ers/"), "a path of one machine"),
    (concat!("\\Us", "ers\\"), "a path of one machine"),
    (concat!("look", "-up"), "write `lookup`"),
    (concat!("look", "-ups"), "write `lookups`"),
    (concat!("hand", "-over"), "write `handover`"),
    (concat!("hand", "-overs"), "write `handovers`"),
    (concat!("take", "-over"), "write `takeover`"),
    (concat!("take", "-overs"), "write `takeovers`"),
    (concat!("time", "-out"), "write `timeout`"),
    (concat!("sign ", "of life"), "write `heartbeat`"),
    (concat!("has ", "spoken"), "write `is superseded by`"),
];

/// Lines of a file, without items under `#[cfg(test)]`.
pub(crate) fn file_lines(source: &Source<'_>) -> usize {
    let lines = 1..=source.text.lines().count();
    lines.filter(|&line| !source.in_test_item(line)).count()
}

/// One broker started with the hidden constructor disables prepared handovers for its cluster.
pub(crate) fn examples_use_join(source: &Source<'_>) -> Vec<Finding> {
    let lines = (1..).zip(source.text.lines());
    let is_shown = |line: &str| source.path.contains("examples/") || line.trim().starts_with("//");
    let found = lines.filter(|(_, line)| is_shown(line) && line.contains("Channel::builder("));
    let advice = |(line, _)| Finding::new(source.path, line, "use `Channel::join`".to_owned());
    found.map(advice).collect()
}

pub(crate) fn files_are_short(source: &Source<'_>) -> Vec<Finding> {
    let lines = file_lines(source);
    let advice = || {
        format!(
            "{lines} lines without unit tests; the limit is {FILE_LINES_MAX} and the target \
             {FILE_LINES_SOFT}: split it into files with one main type each"
        )
    };
    let long = lines > FILE_LINES_MAX;
    long.then(|| Finding::new(source.path, 1, advice()))
        .into_iter()
        .collect()
}

/// A test that is named after its number in a list is meaningless in a failure report.
pub(crate) fn test_names_are_descriptive(source: &Source<'_>) -> Vec<Finding> {
    let functions = source.functions().into_iter();
    let numbered = functions.filter(|function| {
        let word = function.name.split('_').next().unwrap_or_default();
        let letters = word.trim_end_matches(|c: char| c.is_ascii_digit());
        let after = &function.name[letters.len()..];
        let after = after.strip_prefix('_').unwrap_or(after);
        let number = after
            .split_once('_')
            .map(|(number, _)| number.parse::<u32>());
        letters.len() <= 2 && matches!(number, Some(Ok(_)))
    });
    numbered
        .filter(|function| source.is_test(*function.lines.start()))
        .map(|function| {
            let advice = format!("`{}`: name the subject and the behaviour", function.name);
            Finding::new(source.path, *function.lines.start(), advice)
        })
        .collect()
}

pub(crate) fn files_have_module_docs(source: &Source<'_>) -> Vec<Finding> {
    if source.text.starts_with("//! ") {
        return Vec::new();
    }
    let advice = "start the file with `//! ...` that states its purpose".to_owned();
    vec![Finding::new(source.path, 1, advice)]
}

/// Checks [`RESTRICTED_IMPORTS`]. Unit tests may use real files: some damage them on purpose.
pub(crate) fn restricted_imports_stay_in_their_module(source: &Source<'_>) -> Vec<Finding> {
    if !source.path.starts_with("src/") {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for (line, path) in source.paths() {
        for (name, owner, advice) in RESTRICTED_IMPORTS {
            let in_test = name == "std::fs" && source.is_test(line);
            if path_contains(&path, name) && !source.path.starts_with(owner) && !in_test {
                let text = format!("`{path}`: only {owner} may use `{name}`; {advice}");
                findings.push(Finding::new(source.path, line, text));
            }
        }
    }
    findings
}

/// Whether `name` is a segment of the path.
fn path_contains(path: &str, name: &str) -> bool {
    format!("::{path}::").contains(&format!("::{name}::"))
}

/// The width of a line of Rust or Markdown. Lines that must not be wrapped may be longer: URLs,
/// links, tables, and messages, which people search for.
pub(crate) fn lines_fit_the_column_limit(path: &str, text: &str) -> Vec<Finding> {
    let (max, exempt_prefixes): (_, &[&str]) = match path.rsplit('.').next() {
        Some("rs") => (
            RUST_COLUMNS_MAX,
            &["// |", "//! |", "/// |", "#[error(\"", "\""],
        ),
        Some("md") => (MARKDOWN_COLUMNS_MAX, &["|"]),
        _ => return Vec::new(),
    };
    let is_exempt = |line: &str| {
        let has_exempt_prefix = exempt_prefixes
            .iter()
            .any(|start| line.trim_start().starts_with(start));
        has_exempt_prefix || line.contains("https://") || line.contains("](")
    };
    let wide = |(_, line): &(usize, &str)| line.chars().count() > max && !is_exempt(line);
    let advice = |line: &str| format!("{} columns; the limit is {max}", line.chars().count());
    (1..)
        .zip(text.lines())
        .filter(wide)
        .map(|(number, line)| Finding::new(path, number, advice(line)))
        .collect()
}

pub(crate) fn banned_words_are_absent(path: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        for (word, advice) in BANNED {
            if has_word(line, word) {
                findings.push(Finding::new(path, number, format!("`{word}`: {advice}")));
            }
        }
    }
    findings
}

/// Whether the line contains the word, other than as a part of a longer one.
fn has_word(line: &str, word: &str) -> bool {
    let letter = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        let joined_before = line[..at].ends_with(letter) && word.starts_with(letter);
        let joined_after = line[at + word.len()..].starts_with(letter) && word.ends_with(letter);
        !joined_before && !joined_after
    })
}
