//! Compares the documentation with the code: constants, names, messages and links.
#![cfg(test)]

use deedbook::channel::METRICS;
use deedbook::log::file;
use deedbook::protocol::signals;
use deedbook::table::Destination;
use deedbook::{ids, log, receive, reports, state};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The constants that documents may name in a table, as `` | `NAME` | value | ``.
const CONSTANTS: [(&str, usize); 19] = [
    ("NAME_BYTES_MAX", ids::NAME_BYTES_MAX),
    ("ENTRY_BYTES_MAX", log::ENTRY_BYTES_MAX),
    ("CHANGES_MAX", state::CHANGES_MAX),
    ("PARTS_MAX", state::PARTS_MAX),
    ("COVERING_MAX", state::COVERING_MAX),
    ("REPORT_BUNDLES_MAX", reports::REPORT_BUNDLES_MAX),
    ("BROKERS_MAX", reports::BROKERS_MAX),
    ("QUEUE_SIZE_MAX", receive::QUEUE_SIZE_MAX),
    ("BATCH_COUNT_MAX", receive::BATCH_COUNT_MAX),
    ("BATCH_BYTES_MAX", receive::BATCH_BYTES_MAX),
    ("RESERVE_BYTES_MAX", receive::RESERVE_BYTES_MAX as usize),
    (
        "GROWTH_STOPS_PERCENT",
        receive::GROWTH_STOPS_PERCENT as usize,
    ),
    (
        "SHRINK_STARTS_PERCENT",
        receive::SHRINK_STARTS_PERCENT as usize,
    ),
    ("SEGMENT_BYTES_MIN", file::SEGMENT_BYTES_MIN as usize),
    ("SEGMENT_BYTES", file::SEGMENT_BYTES as usize),
    ("SEGMENT_BYTES_MAX", file::SEGMENT_BYTES_MAX as usize),
    ("SNAPSHOT_BLOCK_BYTES_MAX", file::SNAPSHOT_BLOCK_BYTES_MAX),
    ("PENDING_APPENDS_MAX", file::PENDING_APPENDS_MAX),
    ("SNAPSHOTS_KEPT", file::SNAPSHOTS_KEPT),
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The Markdown files at the top of the repository and of its packages, and those of the manual, the
/// design decisions and the reference.
fn documents() -> Vec<PathBuf> {
    let mut found = Vec::new();
    for package in [
        "",
        "benches",
        "cli",
        "engines/etcd",
        "engines/postgres",
        "tower",
        "examples",
        "examples/message-broker",
    ] {
        collect(&root().join(package), false, &mut found);
    }
    for directory in ["design", "docs", "scenarios", "src", "tests"] {
        collect(&root().join(directory), true, &mut found);
    }
    assert!(found.contains(&root().join("README.md")));
    found
}

fn collect(directory: &Path, deep: bool, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && deep {
            collect(&path, deep, found);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
}

/// The cells of a table's row.
fn cells(line: &str) -> Option<Vec<&str>> {
    let row = line.trim().strip_prefix('|')?.strip_suffix('|')?;
    Some(row.split('|').map(str::trim).collect())
}

/// The name in backticks, if that is all there is.
fn quoted(cell: &str) -> Option<&str> {
    cell.strip_prefix('`')?.strip_suffix('`')
}

#[test]
fn documented_constants_match_the_code() {
    let is_upper = |c| matches!(c, 'A'..='Z' | '0'..='9' | '_');
    let is_constant = |name: &&str| name.len() > 1 && name.chars().all(is_upper);
    let mut seen = Vec::new();
    for path in documents() {
        for line in read(&path).lines() {
            let Some(cells) = cells(line) else { continue };
            let Some(name) = quoted(cells[0]).filter(is_constant) else {
                continue;
            };
            let place = format!("{}: {name}", path.display());
            let known = CONSTANTS.iter().find(|(known, _)| *known == name);
            let (_, value) = known.unwrap_or_else(|| panic!("{place} is not in this test's list"));
            let number = cells[1].split(' ').next().unwrap().replace(',', "");
            assert_eq!(number, value.to_string(), "{place}");
            seen.push(name.to_owned());
        }
    }
    for (name, _) in CONSTANTS {
        assert!(
            seen.iter().any(|seen| seen == name),
            "no document has a row for {name}"
        );
    }
}

/// The anchors of a page: its headings in lower case, without punctuation.
fn anchors(page: &str) -> Vec<String> {
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
    let mut in_code = false;
    let mut anchors = Vec::new();
    for line in page.lines() {
        in_code ^= line.starts_with("```");
        if line.starts_with('#') && !in_code {
            let heading = line.trim_start_matches('#').trim();
            let kept: String = heading.chars().filter(is_kept).collect();
            anchors.push(kept.to_lowercase().replace(' ', "-"));
        }
    }
    anchors
}

#[test]
fn links_resolve() {
    let mut links = 0;
    let mut broken = Vec::new();
    for path in documents() {
        for (number, line) in (1..).zip(read(&path).lines()) {
            let definition = line
                .strip_prefix('[')
                .and_then(|rest| rest.split_once("]: "));
            let defined = definition
                .filter(|(label, _)| !label.contains(']'))
                .map(|(_, target)| target);
            let targets = line.split("](").skip(1).chain(defined);
            for target in targets.filter_map(|rest| rest.split(')').next()) {
                if target.contains("://") {
                    continue;
                }
                let place = format!("{}:{number}: no {target}", path.display());
                let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
                let destination = match file {
                    "" => path.clone(),
                    file => path.parent().unwrap().join(file),
                };
                let resolves = destination.exists()
                    && (anchor.is_empty() || anchors(&read(&destination)).contains(&anchor.into()));
                if !resolves {
                    broken.push(place);
                }
                links += 1;
            }
        }
    }
    assert!(links > 0, "no link was found at all");
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn every_page_is_in_the_book() {
    let directory = root().join("docs");
    let book = read(&root().join("book.toml"));
    let summary = read(&directory.join("SUMMARY.md"));
    let mut pages = Vec::new();
    collect(&directory, true, &mut pages);
    pages.retain(|page| !page.ends_with("SUMMARY.md"));
    for page in pages {
        let name = page.strip_prefix(&directory).unwrap().with_extension("");
        let name = name.to_str().unwrap().replace('\\', "/");
        let is_listed = summary.contains(&format!("]({name}.md)"));
        let is_redirected = book.contains(&format!("\n\"/{name}.html\" = "));
        assert!(is_listed || is_redirected, "SUMMARY.md lacks {name}.md");
    }
}

/// Error messages of released commands send their users to these pages, for these subjects.
#[test]
fn pages_that_released_messages_name_lead_to_their_subject() {
    let promises = [
        ("cli.md", "deedbook completions"),
        ("cli.md", "`--measure`"),
        ("cluster.md", "operations.md#inspect"),
        ("etcd.md", "## Disk space"),
        ("import.md", "## Rule sets"),
        ("inputs.md", "pulsar.md#load-topics"),
        ("inputs.md", "pulsar.md#settings"),
        ("operations.md", "## Monitor"),
        ("payback.md", "#metrics-and-labels-in-the-command"),
        ("planner.md", "## Constraints"),
        ("planner.md", "## Splits"),
        ("planner.md", "strategies.md#settings"),
        ("postgres.md", "declare_lossless"),
        ("pulsar.md", "## Load topics"),
        ("pulsar.md", "## Settings"),
        ("pulsar.md", "(import.md#rule-sets)"),
        ("scenarios.md", "scenarios/README.md"),
        ("simulating.md", "scenarios/README.md"),
        ("simulating.md", "### From Prometheus"),
        ("strategies.md", "`--profiles"),
        ("strategies.md", "## Settings"),
    ];
    for (page, subject) in promises {
        let text = read(&root().join("docs").join(page));
        assert!(text.contains(subject), "{page} lacks {subject}");
    }
}

/// A code block after the comment `<!-- PATH -->` is a copy of that example, without its header.
#[test]
fn copied_programs_equal_their_examples() {
    let mut copies = 0;
    for path in documents() {
        for marked in read(&path).split("<!-- ").skip(1) {
            let Some((example, rest)) = marked.split_once(" -->\n```rust\n") else {
                continue;
            };
            let (copy, _) = rest.split_once("```").unwrap();
            // Some examples make `main` visible to the test that runs them.
            let source = read(&root().join(example))
                .replace("pub(crate) fn main", "fn main")
                .replace("pub(crate) async fn main", "async fn main");
            let (_header, program) = source.split_once("\n\n").unwrap();
            assert_eq!(copy, program, "{} and {example} differ", path.display());
            copies += 1;
        }
    }
    assert!(copies > 0, "no page has a copy of an example");
}

#[test]
fn concepts_list_every_state() {
    let rows = rows_of("docs/concepts.md", "\n## The life of a bundle\n");
    let listed = Vec::from_iter(rows.iter().filter_map(|row| quoted(&row[0])));
    assert_eq!(listed, state::State::ALL.map(|state| state.to_string()));
}

/// Directories whose files documents name in backticks.
const DIRECTORIES: [&str; 11] = [
    "benches",
    "cli",
    "design",
    "docs",
    "engines",
    "examples",
    "scenarios",
    "scripts",
    "src",
    "tests",
    "tower",
];

#[test]
fn named_files_exist() {
    let mut named = 0;
    for path in documents() {
        for (number, line) in (1..).zip(read(&path).lines()) {
            for name in line.split('`').skip(1).step_by(2) {
                let is_path = !name.contains([' ', '*']);
                if is_path
                    && name
                        .split_once('/')
                        .is_some_and(|(top, _)| DIRECTORIES.contains(&top))
                {
                    assert!(
                        root().join(name).exists(),
                        "{}:{number}: no {name}",
                        path.display()
                    );
                    named += 1;
                }
            }
        }
    }
    assert!(named > 0, "no file is named at all");
}

#[test]
fn every_module_has_a_layer_and_a_purpose() {
    let architecture = read(&root().join("ARCHITECTURE.md"));
    let rows: Vec<_> = architecture.lines().filter_map(cells).collect();
    let library = read(&root().join("src/lib.rs"));
    let modules: Vec<_> = library
        .lines()
        .filter_map(|line| {
            line.trim_start_matches("pub ")
                .strip_prefix("mod ")?
                .strip_suffix(';')
        })
        .collect();
    assert!(modules.contains(&"ids"));
    for module in modules {
        let has_row = rows.iter().any(|row| {
            let numbered = row[0].chars().all(|c| c.is_ascii_digit());
            numbered && row.len() == 3 && quoted(row[1]) == Some(module) && !row[2].is_empty()
        });
        assert!(
            has_row,
            "ARCHITECTURE.md: the table of layers lacks `{module}`"
        );
    }
}

#[test]
fn every_decision_is_in_the_index() {
    let directory = root().join("design");
    let index = read(&directory.join("README.md"));
    let mut pages = Vec::new();
    collect(&directory, false, &mut pages);
    pages.retain(|page| !page.ends_with("README.md"));
    assert!(!pages.is_empty());
    for page in pages {
        let name = page.file_name().and_then(|name| name.to_str()).unwrap();
        let link = format!("]({name}) |");
        assert!(
            index.contains(&link),
            "design/README.md lacks a row for {name}"
        );
    }
}

/// The Rust sources below a directory, with single spaces.
fn sources(directory: &Path) -> String {
    let mut found = String::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.push_str(&sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.extend(read(&path).split_whitespace().flat_map(|word| [word, " "]));
        }
    }
    found
}

#[test]
fn reserved_names_are_in_the_format() {
    let page = read(&root().join("src/log/file/FORMAT.md"));
    let (_, section) = page.split_once("\n## Reserved names\n").unwrap();
    let broker = "BROKER".parse().unwrap();
    let destinations = [
        Destination::Probe,
        Destination::Opening,
        Destination::UNASSIGNED,
        Destination::Suspended,
    ];
    let mut names = Vec::from(destinations.map(|destination| destination.name().to_string()));
    names.push(signals::balancing_off().to_string());
    names.push(signals::end_of_drain(&broker).unwrap().to_string());
    names.push(signals::drain_check(&broker).unwrap().to_string());
    for name in names {
        let (_, name) = name.split_once([':', '/']).unwrap();
        assert!(section.contains(&format!("`{name}`")), "{name}");
    }
    // The signals about a session are private, so their prefixes are taken from the source.
    let sources = sources(&root().join("src"));
    let literals = sources.split("\"deedbook-signals/").skip(1);
    let literals = literals.filter_map(|rest| rest.split('"').next());
    let prefixes: Vec<_> = literals.filter(|name| name.ends_with('-')).collect();
    assert!(!prefixes.is_empty());
    for prefix in prefixes {
        assert!(section.contains(&format!("`{prefix}SESSION`")), "{prefix}");
    }
}

/// Users search for these messages. `...` stands for their variable parts.
#[test]
fn quoted_errors_match_the_code() {
    let sources = sources(&root().join("src"));
    let page = read(&root().join("docs/troubleshooting.md"));
    let mut quoted = 0;
    for section in page.split("| the error says |").skip(1) {
        let rows = section.lines().skip(2).map_while(cells);
        for message in rows.map(|row| row[0].to_owned()) {
            for piece in message.split("...").map(str::trim) {
                assert!(sources.contains(piece), "no error says \"{piece}\"");
            }
            quoted += 1;
        }
    }
    assert!(quoted > 0, "no error is quoted");
}

/// The lines that each hunk removes, with their context, must occur exactly once in the file.
#[test]
fn every_mutant_applies() {
    let directory = root().join("tests/mutants");
    let mut patches: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    patches.sort();
    assert!(patches.len() >= 10);
    for path in &patches {
        let patch = read(path);
        let name = path.file_stem().and_then(|name| name.to_str()).unwrap();
        let mut lines = patch.lines();
        assert!(lines.next().unwrap().starts_with("Breaks: "), "{name}");
        assert!(lines.next().unwrap().starts_with("Tests: "), "{name}");
        let file = patch
            .lines()
            .find_map(|line| line.strip_prefix("+++ b/"))
            .unwrap();
        for hunk in patch.split("\n@@ ").skip(1) {
            let lines = hunk.lines().skip(1);
            let old = lines.filter_map(|line| line.strip_prefix([' ', '-']));
            let old: Vec<_> = old.collect();
            let source = read(&root().join(file));
            let count = source.matches(&old.join("\n")).count();
            assert_eq!(count, 1, "{name}: {file} has changed; regenerate the patch");
        }
    }
}

/// The rows in one section of a page that begin with a name in backticks.
fn rows_of(page: &str, heading: &str) -> Vec<Vec<String>> {
    let document = read(&root().join(page));
    let (_, section) = document.split_once(heading).unwrap();
    let section = section.split("\n## ").next().unwrap();
    let rows = section.lines().filter_map(cells);
    let rows = rows.map(|cells| cells.into_iter().map(str::to_owned).collect());
    let mut rows: Vec<Vec<String>> = rows.collect();
    rows.retain(|row| quoted(&row[0]).is_some());
    rows
}

#[test]
fn metrics_table_matches_the_code() {
    let rows = rows_of("src/channel/METRICS.md", "\n## Metrics\n");
    let expected = METRICS.iter().map(|metric| {
        let label = metric.label.unwrap_or_default();
        let name = format!("`{}`", metric.name);
        vec![
            name,
            metric.kind.to_string(),
            label.to_owned(),
            metric.help.to_owned(),
        ]
    });
    assert_eq!(rows, expected.collect::<Vec<_>>());
}

/// The name, level and fields of each event that the channel emits, from its source.
fn events() -> BTreeSet<[String; 3]> {
    let source = read(&root().join("src/channel/observe/trace.rs"));
    let calls = source.split("emit!(").skip(1);
    let parse = |call: &str| {
        let mut depth = 1;
        let end = call.find(|letter| {
            depth += i32::from(letter == '(') - i32::from(letter == ')');
            depth == 0
        });
        let call = &call[..end.unwrap()];
        let (level, rest) = call.split_once(',').unwrap();
        let (_, rest) = rest.split_once('"').unwrap();
        let (name, rest) = rest.split_once('"').unwrap();
        let message = rest.split('"').nth(1).unwrap_or_default();
        assert!(message.contains([' ', '{']), "{name} has no message");
        let words: Vec<&str> = rest.split_whitespace().collect();
        let pairs = words.windows(2);
        let fields = pairs.filter(|pair| pair[1] == "=").map(|pair| pair[0]);
        let fields = fields.collect::<Vec<_>>().join(", ");
        [format!("`{name}`"), level.trim().to_lowercase(), fields]
    };
    calls.map(parse).collect()
}

#[test]
fn events_table_matches_the_code() {
    let rows = rows_of("src/channel/METRICS.md", "\n## Events\n").into_iter();
    let rows = rows.map(|row| [row[0].clone(), row[1].clone(), row[2].clone()]);
    assert_eq!(rows.collect::<BTreeSet<_>>(), events());
}

/// `emit!` requires a message, and the table above is compared with its calls.
#[test]
fn all_events_are_emitted_through_one_macro() {
    let packages = [
        "src",
        "engines/etcd/src",
        "engines/postgres/src",
        "tower/src",
    ];
    let sources = packages
        .map(|package| sources(&root().join(package)))
        .concat();
    let trace = read(&root().join("src/channel/observe/trace.rs"));
    let uses = |source: &str| source.matches("tracing::").count();
    assert_eq!(uses(&sources), 2, "use `emit!` in trace.rs");
    assert_eq!(uses(&trace), 2);
}

#[test]
fn alerts_have_known_metrics_a_runbook_and_a_test() {
    let rules = read(&root().join("docs/alerts.yml"));
    let tests = read(&root().join("tests/alerts.yml"));
    let sections = anchors(&read(&root().join("docs/troubleshooting.md")));
    let mut names = Vec::new();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let (_, link) = rule
            .split_once("runbook_url: docs/troubleshooting.md#")
            .expect(name);
        let section = link.lines().next().unwrap().to_owned();
        assert!(sections.contains(&section), "{name}: no #{section}");
        assert!(tests.contains(name), "{name} has no test");
        names.push(name);
    }
    let page = read(&root().join("docs/operations.md"));
    for name in page.split('`').filter(|word| word.starts_with("Deedbook")) {
        assert!(names.contains(&name), "there is no alert {name}");
    }

    let words = rules.split(|c: char| !c.is_alphanumeric() && c != '_');
    for word in words.filter(|word| word.starts_with("deedbook_") && *word != "deedbook_cluster") {
        assert!(METRICS.iter().any(|metric| metric.name == word), "{word}");
    }
}

#[test]
fn state_diagram_matches_the_rules() {
    let arrow = |rule: &state::rules::Rule| format!("{} --> {}", rule.from, rule.to);
    let ordinary = state::rules::ORDINARY.iter().chain(state::rules::MERGES);
    let all = ordinary
        .chain(state::rules::OFFERS)
        .chain(state::rules::FORCED);
    let mut expected: BTreeSet<_> = all.filter(|rule| rule.from != rule.to).map(arrow).collect();
    // Bundles are created by their namespace, or by a split or merge of others.
    expected.extend(["Init --> Free", "Init --> Owned"].map(str::to_owned));
    let readme = read(&root().join("README.md"));
    let (_, diagram) = readme.split_once("stateDiagram-v2").unwrap();
    let lines = diagram.split("```").next().unwrap().lines();
    let drawn = lines.filter(|line| line.contains("-->"));
    let drawn = drawn.map(|line| line.split(':').next().unwrap().trim().to_owned());
    assert_eq!(drawn.collect::<BTreeSet<_>>(), expected);
}

/// CONTRIBUTING.md promises this to those who build from an archive, also in a CI of their own.
#[cfg(target_os = "linux")]
#[test]
fn copy_without_history_skips_the_released_build_except_in_our_ci() {
    let directory = tempfile::tempdir().unwrap();
    let copy = directory.path();
    for file in [
        ".ci/run",
        "Cargo.toml",
        "scripts/released",
        "scripts/tools.sh",
        "scripts/verify",
    ] {
        let target = copy.join(file);
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        fs::copy(root().join(file), target).unwrap();
    }
    for (script, skips) in [("scripts/verify", true), (".ci/run", false)] {
        let output = std::process::Command::new(copy.join(script))
            .arg("released-build")
            .env("CI", "true")
            // Keeps git from finding a repository around the temporary directory.
            .env("GIT_DIR", copy.join(".git"))
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), skips, "{script}: {stderr}");
        assert_eq!(
            stdout.contains("Skipped: released-build"),
            skips,
            "{stdout}"
        );
        assert!(stderr.contains("git fetch --unshallow"), "{stderr}");
    }
}
