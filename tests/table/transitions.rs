//! Compares every combination of state, request, author, epoch, phase and version, for a few
//! brokers, with an independent table.
//!
//! The table below is derived from the design. It shows concrete records and shares nothing with
//! the rules in `state`. A case is accepted exactly if a pattern shows it and nothing else forbids
//! it. If it is rejected, the reported reason must be a true one.

use crate::support::*;
use deedbook::ids::{BundleId, Epoch, SessionToken};
use deedbook::state::{Body, Entry, Facts, Phase, Record, Row, resolve_entry};
use deedbook::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The possible transitions. Columns: ordinary or forced | the current record | authors | the next
/// record
/// | the namespace's phase | the fence: `new` is the position of the entry, `kept` what it was,
/// `zero` none.
///
/// The cast: broker `a` in sessions 4, 5 and 6, where session 5 is the holder; `b` is the
/// destination if one was chosen; `c` is a stranger. The cuts `x` and `y` lie inside the bundle,
/// `z` lies outside.
const PATTERNS: &str = "
ordinary | Free           | any      | Assigning(a) Assigning(b) Assigning(c)  | live    | new

ordinary | Assigning(b)   | b5       | Owned(b5)                               | any     | kept
ordinary | Assigning(a)   | a4       | Owned(a4)                               | any     | kept
ordinary | Assigning(a)   | a5       | Owned(a5)                               | any     | kept
ordinary | Assigning(a)   | a6       | Owned(a6)                               | any     | kept
ordinary | Assigning(b)   | b5       | Assigning(a) Assigning(c)               | live    | new
ordinary | Assigning(a)   | a4 a5 a6 | Assigning(b) Assigning(c)               | live    | new
ordinary | Assigning(b)   | b5       | Free                                    | any     | zero
ordinary | Assigning(a)   | a4 a5 a6 | Free                                    | any     | zero

ordinary | Owned(a5)      | any      | Releasing(a5,-)                         | any     | kept
ordinary | Owned(a5)      | any      | Releasing(a5,b) Releasing(a5,c)         | live    | kept
ordinary | Owned(a5)      | any      | Splitting(a5,x) Splitting(a5,y)         | live    | kept
ordinary | Owned(a5)      | a6       | Owned(a6)                               | any     | new

ordinary | Releasing(a5,b) | a5      | Assigning(b)                            | live    | new
ordinary | Releasing(a5,-) | a5      | Free                                    | any     | zero
ordinary | Releasing(a5,b) | a5      | Free                                    | deleted | zero
ordinary | Releasing(a5,b) | a6      | Releasing(a6,b)                         | any     | new
ordinary | Releasing(a5,-) | a6      | Releasing(a6,-)                         | any     | new

ordinary | Splitting(a5,x) | a5      | Deleted                                 | any     | zero
ordinary | Splitting(a5,x) | a6      | Splitting(a6,x)                         | any     | new

forced   | Assigning(b)    | any     | Assigning(a) Assigning(c)               | live    | new
forced   | Assigning(a)    | any     | Assigning(b) Assigning(c)               | live    | new
forced   | Assigning(b)    | any     | Free                                    | any     | zero
forced   | Assigning(a)    | any     | Free                                    | any     | zero
forced   | Owned(a5)       | any     | Assigning(a) Assigning(b) Assigning(c)  | live    | new
forced   | Owned(a5)       | any     | Free                                    | any     | zero
forced   | Releasing(a5,b) | any     | Assigning(a) Assigning(b) Assigning(c)  | live    | new
forced   | Releasing(a5,-) | any     | Assigning(a) Assigning(b) Assigning(c)  | live    | new
forced   | Releasing(a5,b) | any     | Free                                    | any     | zero
forced   | Releasing(a5,-) | any     | Free                                    | any     | zero
forced   | Splitting(a5,x) | any     | Splitting(a4,x) Splitting(a6,x)         | any     | new
forced   | Splitting(a5,x) | any     | Splitting(b5,x) Splitting(c5,x)         | any     | new
forced   | Splitting(a5,x) | any     | Splitting(-,x)                          | any     | zero
forced   | Splitting(-,x)  | any     | Splitting(a4,x) Splitting(a5,x)         | any     | new
forced   | Splitting(-,x)  | any     | Splitting(a6,x) Splitting(b5,x)         | any     | new
forced   | Splitting(-,x)  | any     | Splitting(c5,x)                         | any     | new
forced   | Deleted         | any     | Init                                    | any     | zero
";

const CURRENT_RECORDS: [&str; 10] = [
    "Init",
    "Free",
    "Assigning(a)",
    "Assigning(b)",
    "Owned(a5)",
    "Releasing(a5,-)",
    "Releasing(a5,b)",
    "Splitting(a5,x)",
    "Splitting(-,x)",
    "Deleted",
];
const AUTHORS: [&str; 5] = ["a4", "a5", "a6", "b5", "c5"];
const PHASES: [Phase; 2] = [Phase::Live, Phase::BeingDeleted];
/// The epochs that an entry may carry. The highest one in the table is 10.
const EPOCHS: [Option<u64>; 4] = [None, Some(9), Some(10), Some(11)];
/// The versions that a change may expect. If the bundle has a row, its version is 50.
const EXPECTED: [u64; 4] = [0, 49, 50, 51];

const VERSION: u64 = 50;
const FENCE: u64 = 40;
const POSITION: u64 = 100;

const LOWER: u32 = 0x4000_0000;
const UPPER: u32 = 0x8000_0000;
const X: &[u32] = &[0x6000_0000];
const Y: &[u32] = &[0x5000_0000, 0x6000_0000];
const Z: &[u32] = &[0x6000_0000, 0x8000_0000];

fn subject() -> BundleId {
    bundle(LOWER, UPPER)
}

fn record(text: &str) -> Option<Record> {
    let (name, rest) = text.split_once('(').unwrap_or((text, ""));
    let parts: Vec<&str> = rest.trim_end_matches(')').split(',').collect();
    let some = |part: &str| (part != "-").then(|| part.to_owned());
    Some(match (name, parts.as_slice()) {
        ("Init", _) => return None,
        ("Free", _) => free(),
        ("Assigning", [to]) => assigning(to),
        ("Owned", [owner]) => owned(owner),
        ("Releasing", [source, to]) => releasing(source, some(to).as_deref()),
        ("Splitting", [source, cuts]) => {
            let cuts = match *cuts {
                "x" => X,
                "y" => Y,
                _ => Z,
            };
            splitting(some(source).as_deref(), cuts)
        }
        ("Deleted", _) => Record::Deleted,
        _ => panic!("no record: {text}"),
    })
}

fn state(text: &str) -> &str {
    text.split('(').next().unwrap()
}

/// All possible requests.
fn requests() -> Vec<String> {
    let sources = ["-", "a4", "a5", "a6", "b5", "c5"];
    let mut all: Vec<String> = ["Init", "Free", "Deleted"].map(String::from).into();
    all.extend(["a", "b", "c"].map(|to| format!("Assigning({to})")));
    for source in sources {
        if source != "-" {
            all.push(format!("Owned({source})"));
            all.extend(["-", "a", "b", "c"].map(|to| format!("Releasing({source},{to})")));
        }
        all.extend(["x", "y", "z"].map(|cuts| format!("Splitting({source},{cuts})")));
    }
    all
}

struct Pattern<'a> {
    mode: &'a str,
    current: &'a str,
    authors: Vec<&'a str>,
    next_record: Vec<&'a str>,
    phase: Option<Phase>,
    fence: &'a str,
}

fn patterns() -> Vec<Pattern<'static>> {
    let lines = PATTERNS.lines().filter(|line| !line.is_empty());
    let pattern = |line: &'static str| {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        let [mode, current, authors, next_record, phase, fence] = columns.try_into().unwrap();
        Pattern {
            mode,
            current,
            authors: match authors {
                "any" => AUTHORS.to_vec(),
                some => some.split_whitespace().collect(),
            },
            next_record: next_record.split_whitespace().collect(),
            phase: match phase {
                "live" => Some(Phase::Live),
                "deleted" => Some(Phase::BeingDeleted),
                _ => None,
            },
            fence,
        }
    };
    lines.map(pattern).collect()
}

/// The index of the pattern that shows a case, or why none does.
type Shown = Result<usize, BTreeSet<&'static str>>;

/// One combination of a current record and a requested change.
#[derive(Debug)]
struct Case<'a> {
    current: &'a str,
    next_record: &'a str,
    author: &'a str,
    /// The highest session of `a` so far.
    seen: u64,
    epoch: Option<u64>,
    phase: Phase,
    expected: u64,
}

impl Case<'_> {
    fn mode(&self) -> &'static str {
        if self.epoch.is_some() {
            "forced"
        } else {
            "ordinary"
        }
    }

    fn entry(&self) -> Entry {
        let change = change(&subject(), self.expected, record(self.next_record));
        entry(self.author, self.epoch, Body::Changes(vec![change]))
    }

    /// What forbids the case, whatever the patterns show.
    fn rejection_reasons(&self) -> BTreeSet<&'static str> {
        let author = holder(self.author);
        let mut found = BTreeSet::new();
        if author.broker == broker("a") && author.session < SessionToken::new(self.seen) {
            found.insert("stale_session");
        }
        if self.epoch.is_some_and(|epoch| epoch < 10) {
            found.insert("stale_epoch");
        }
        let absent = self.current == "Init";
        if self.expected != if absent { 0 } else { VERSION } {
            found.insert("stale_version");
        }
        if absent && self.next_record != "Init" {
            found.insert("overlaps");
        }
        found
    }

    /// Returns the index of the pattern that allows this case, or the reasons why none does. The
    /// expected version is ignored, and the epoch only decides whether the change is forced.
    fn find_pattern<'p>(&self, patterns: &'p [Pattern<'p>]) -> Shown {
        let same_states = |pattern: &&Pattern<'_>| {
            pattern.mode == self.mode()
                && state(pattern.current) == state(self.current)
                && pattern
                    .next_record
                    .iter()
                    .any(|to| state(to) == state(self.next_record))
        };
        let candidates: Vec<&Pattern<'_>> = patterns.iter().filter(same_states).collect();
        if candidates.is_empty() {
            return Err(BTreeSet::from(["invalid_transition"]));
        }
        if !candidates
            .iter()
            .any(|pattern| pattern.current == self.current)
        {
            // No author may change such a record, so either reason is true.
            return Err(BTreeSet::from(["wrong_author", "term_broken"]));
        }
        let of_author = |pattern: &&&Pattern<'_>| {
            pattern.current == self.current && pattern.authors.contains(&self.author)
        };
        let candidates: Vec<_> = candidates.iter().filter(of_author).collect();
        if candidates.is_empty() {
            return Err(BTreeSet::from(["wrong_author"]));
        }
        let in_phase =
            |pattern: &Pattern<'_>| pattern.phase.is_none_or(|phase| phase == self.phase);
        let shows = |pattern: &Pattern<'_>, text: &str| pattern.next_record.contains(&text);
        let found = patterns.iter().position(|pattern| {
            same_states(&pattern)
                && of_author(&&pattern)
                && in_phase(pattern)
                && shows(pattern, self.next_record)
        });
        if let Some(index) = found {
            return Ok(index);
        }
        let mut reasons = BTreeSet::new();
        let healed = self.next_record.replace(",z)", ",x)");
        if healed != self.next_record {
            reasons.insert("not_a_partition");
            if state(self.current) == "Splitting" {
                // The cuts were chosen before. Changing them is wrong, wherever they lie.
                reasons.insert("term_broken");
            }
        }
        if self.phase == Phase::BeingDeleted
            && candidates.iter().any(|p| shows(p, &healed) || !in_phase(p))
        {
            reasons.insert("namespace_being_deleted");
        }
        if !candidates.iter().any(|p| shows(p, &healed) && in_phase(p)) {
            reasons.insert("term_broken");
        }
        Err(reasons)
    }
}

/// A table in which the bundle has the record `current`, between two neighbours.
fn table(current: &str, seen: u64, phase: Phase) -> Table {
    let facts = Facts {
        namespaces: BTreeMap::from([(namespace("t/n"), phase)]),
        sessions: BTreeMap::from([
            (broker("a"), SessionToken::new(seen)),
            (broker("b"), SessionToken::new(5)),
        ]),
        epoch: Epoch::new(10),
        ..Facts::default()
    };
    let mut rows = vec![
        (bundle(UPPER, u32::MAX), row(free(), 1, 0)),
        (bundle(0, LOWER), row(free(), 1, 0)),
    ];
    let names_somebody = !matches!(current, "Free" | "Deleted" | "Splitting(-,x)");
    let fence = if names_somebody { FENCE } else { 0 };
    match record(current) {
        None => rows = vec![(bundle(0, u32::MAX), row(free(), 1, 0))],
        Some(record) => rows.push((subject(), row(record, VERSION, fence))),
    }
    if current == "Deleted" {
        rows.extend(children().map(|child| (child, row(owned("a5"), VERSION, VERSION))));
    }
    Table::from_snapshot(at(POSITION), facts, rows).unwrap()
}

fn children() -> impl Iterator<Item = BundleId> {
    [(LOWER, X[0]), (X[0], UPPER)]
        .map(|(lower, upper)| bundle(lower, upper))
        .into_iter()
}

/// The expected rows of the bundle and of the children created by the step.
fn outcome(case: &Case<'_>, pattern: &Pattern<'_>) -> Vec<(BundleId, Option<Row>)> {
    let fence = match pattern.fence {
        "new" => POSITION,
        "kept" => FENCE,
        _ => 0,
    };
    let subject_row = record(case.next_record).map(|record| row(record, POSITION, fence));
    let mut rows = vec![(subject(), subject_row)];
    if case.next_record == "Deleted" {
        let child = row(owned(case.author), POSITION, POSITION);
        rows.extend(children().map(|bundle| (bundle, Some(child.clone()))));
    }
    rows
}

/// Resolves the case, applies it, and compares the result with the patterns.
fn check(case: &Case<'_>, table: &Table, patterns: &[Pattern<'_>], shown: &Shown) -> Option<usize> {
    let entry = case.entry();
    let verdict = resolve_entry(table, at(POSITION), &entry);
    let rejection_reasons = case.rejection_reasons();
    let (Ok(index), true) = (shown, rejection_reasons.is_empty()) else {
        let mut reasons = rejection_reasons;
        if let Err(further) = shown {
            reasons.extend(further);
        }
        let Err(rejection) = verdict else {
            panic!("accepted, against {reasons:?}: {case:?}");
        };
        let reported = rejection.name();
        assert!(
            reasons.contains(reported),
            "{reported} is not among {reasons:?}: {case:?}"
        );
        return None;
    };
    let rows = verdict
        .unwrap_or_else(|reported| panic!("rejected as {reported:?}: {case:?}"))
        .rows;
    let wanted = outcome(case, &patterns[*index]);
    assert_eq!(rows, wanted, "{case:?}");
    let mut after = table.clone();
    let applied = after.apply(at(POSITION), &entry).unwrap().unwrap();
    assert_eq!(applied.outcome.unwrap().len(), wanted.len());
    for (bundle, row) in &wanted {
        assert_eq!(after.get(bundle), row.as_ref(), "{bundle} after {case:?}");
    }
    after
        .check_whole()
        .unwrap_or_else(|error| panic!("{error}: {case:?}"));
    Some(*index)
}

#[test]
fn every_case_matches_the_independent_table() {
    let patterns = patterns();
    let requests = requests();
    let mut hits = BTreeMap::<(usize, &str), usize>::new();
    let mut count = 0_usize;
    for (current, phase, seen) in CURRENT_RECORDS
        .into_iter()
        .flat_map(|current| PHASES.map(|phase| (current, phase)))
        .flat_map(|(current, phase)| [4, 5, 6].map(|seen| (current, phase, seen)))
    {
        let table = table(current, seen, phase);
        for next_record in &requests {
            for author in AUTHORS {
                let mut shown_by_mode = BTreeMap::new();
                for (epoch, expected) in EPOCHS
                    .into_iter()
                    .flat_map(|epoch| EXPECTED.map(|v| (epoch, v)))
                {
                    let case = Case {
                        current,
                        next_record,
                        author,
                        seen,
                        epoch,
                        phase,
                        expected,
                    };
                    count += 1;
                    let shown = shown_by_mode
                        .entry(case.mode())
                        .or_insert_with(|| case.find_pattern(&patterns));
                    if let Some(index) = check(&case, &table, &patterns, shown) {
                        *hits.entry((index, next_record)).or_default() += 1;
                    }
                }
            }
        }
    }
    assert_eq!(count, 10 * 2 * 3 * requests.len() * 5 * 16);
    for (index, pattern) in patterns.iter().enumerate() {
        for next_record in &pattern.next_record {
            assert!(
                hits.contains_key(&(index, *next_record)),
                "never accepted: {} {} -> {next_record}",
                pattern.mode,
                pattern.current
            );
        }
    }
}

#[test]
fn every_change_is_rejected_without_its_namespace() {
    let table = Table::default();
    for next_record in requests() {
        for (author, epoch) in AUTHORS.into_iter().flat_map(|a| EPOCHS.map(|e| (a, e))) {
            for expected in EXPECTED {
                let change = change(&subject(), expected, record(&next_record));
                let entry = entry(author, epoch, Body::Changes(vec![change]));
                let reported = resolve_entry(&table, at(POSITION), &entry).unwrap_err();
                assert_eq!(
                    reported.name(),
                    "unknown_namespace",
                    "{next_record} by {author}"
                );
            }
        }
    }
}
