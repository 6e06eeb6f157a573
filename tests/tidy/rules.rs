//! The rules that apply to a single file.

use crate::Finding;
use crate::source::Source;

/// What only one module of the library may use, that module, and the advice for the others.
const RESTRICTED_IMPORTS: [(&str, &str, &str); 6] = [
    ("bincode", "src/log/codec", "use the codec"),
    ("std::fs", "src/storage/fs", "use `storage`"),
    ("Instant", "src/clock", "time comes from `clock`"),
    ("SystemTime", "src/clock", "time comes from `clock`"),
    ("rustix::time", "src/clock", "time comes from `clock`"),
    ("parking_lot", "src/sync", "locks come from `sync`"),
];

/// One broker started with the hidden constructor disables prepared handovers for its cluster.
pub(crate) fn examples_use_join(source: &Source<'_>) -> Vec<Finding> {
    let lines = (1..).zip(source.text.lines());
    let is_shown = |line: &str| source.path.contains("examples/") || line.trim().starts_with("//");
    let found = lines.filter(|(_, line)| is_shown(line) && line.contains("Channel::builder("));
    let advice = |(line, _)| Finding::new(source.path, line, "use `Channel::join`".to_owned());
    found.map(advice).collect()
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
    for (name, owner, advice) in RESTRICTED_IMPORTS {
        // A `use` tree may separate the segments of a name.
        let is_mentioned = name.split("::").all(|word| source.text.contains(word));
        if !is_mentioned || source.path.starts_with(owner) {
            continue;
        }
        for &(line, ref path) in source.paths() {
            if path_contains(path, name) && !(name == "std::fs" && source.is_test(line)) {
                let text = format!("`{path}`: only {owner} may use `{name}`; {advice}");
                findings.push(Finding::new(source.path, line, text));
            }
        }
    }
    findings.sort_by_key(|finding| finding.line);
    findings
}

/// Whether `name` is a segment of the path.
fn path_contains(path: &str, name: &str) -> bool {
    path.contains(name) && format!("::{path}::").contains(&format!("::{name}::"))
}
