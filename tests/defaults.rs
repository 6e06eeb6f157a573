//! Checks the doc comments of settings, which are their only reference.
//!
//! Each setting has a sentence that begins with `Default: VALUE`. The value ends at the next comma,
//! semicolon or full stop that a space follows, and [`means`] lists its forms.
//!
//! The command's list of keys is generated from the same comments. It is a checked-in file, because
//! the packaged command cannot read the library's sources. `scripts/fix` updates it.
#![cfg(test)]

use deedbook::channel::SubscriptionConfig;
use deedbook::planner::{
    Allowed, Constraints, Mode, SmootherConfig, Strategy, UsageConfig, Weights, avg, count, global,
    greedy, overload, payback, split, threshold, transfer, uniform,
};
use deedbook::{balance, compactor, protocol, receive, snapshot};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{any, env, fs};

const DEFAULT: &str = "Default: ";

/// Introduces the value that a broker uses, where that differs from `Default::default()`.
const BROKER_DEFAULT: &str = "Default of a broker: ";

/// The list of keys that ends `deedbook plan --help`.
const KEYS_FILE: &str = "cli/src/help/keys.txt";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// A public field or method, as the source declares it.
struct Item {
    name: String,
    /// The doc comment, joined into one line.
    comment: String,
}

/// Returns the text between `opening` and the end of the top-level block that it is in.
fn block<'a>(source: &'a str, opening: &str) -> &'a str {
    let (_, rest) = source.split_once(opening).expect(opening);
    let is_empty = rest.starts_with('}');
    &rest[..if is_empty {
        0
    } else {
        rest.find("\n}").unwrap()
    }]
}

/// Returns the public items of a block, except those that are hidden from the documentation.
fn items(block: &str) -> Vec<Item> {
    let mut found = Vec::new();
    let (mut words, mut is_hidden) = (Vec::new(), false);
    for line in block.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            words.extend(text.split_whitespace());
        } else if line.starts_with("#[") || line.starts_with("//") {
            is_hidden |= line == "#[doc(hidden)]";
        } else {
            if line.starts_with("pub ") && !is_hidden {
                let head = line.split([':', '(', '<']).next().unwrap();
                found.push(Item {
                    name: head.rsplit(' ').next().unwrap().to_owned(),
                    comment: words.join(" "),
                });
            }
            (words, is_hidden) = (Vec::new(), false);
        }
    }
    found
}

impl Item {
    /// Returns the value that follows `label` in the comment.
    fn stated(&self, label: &str) -> Option<&str> {
        let (_, rest) = self.comment.split_once(label)?;
        let ends = [", ", "; ", ". "].iter().filter_map(|end| rest.find(end));
        Some(rest[..ends.min().unwrap_or(rest.len())].trim_end_matches('.'))
    }

    /// Describes what is wrong with the value after `label`, or returns `None` if it is `actual`.
    fn fault(&self, label: &str, actual: &str) -> Option<String> {
        let name = &self.name;
        match self.stated(label) {
            None => Some(format!("`{name}` needs a sentence \"{label}...\"")),
            Some(stated) if means(stated, actual) => None,
            Some(stated) => Some(format!("`{name}` says {stated}, but is {actual}")),
        }
    }
}

/// Formats a value with `{:#?}`, on one line.
fn debug(value: impl Debug) -> String {
    format!("{value:#?}").lines().map(str::trim).collect()
}

/// Returns whether a documented value means the one that [`debug`] has formatted as `actual`.
fn means(stated: &str, actual: &str) -> bool {
    let (number, unit) = stated.split_once(' ').unwrap_or((stated, ""));
    if let Ok(number) = number.replace(',', "").parse::<f64>() {
        let is_time = |seconds: f64| actual == debug(Duration::from_secs_f64(number * seconds));
        return match unit {
            "" => actual.parse() == Ok(number),
            "MiB" => actual.parse() == Ok(number * 1_048_576.0),
            "ms" => is_time(0.001),
            "s" => is_time(1.0),
            "min" => is_time(60.0),
            "h" => is_time(3600.0),
            _ => false,
        };
    }
    match stated.trim_matches(['[', '`', ']']) {
        "no limit" => actual == "None" || actual == debug(usize::MAX),
        "none" | "empty" => ["None", "{}", "[]"].contains(&actual),
        "BLOCK_BYTES" => actual == debug(snapshot::BLOCK_BYTES),
        "QUEUE_SIZE_MAX" => actual == debug(receive::QUEUE_SIZE_MAX),
        "Constraints::default()" => actual == debug(Constraints::default()),
        "Weights::default()" => actual == debug(Weights::default()),
        "avg::Config::default()" => actual == debug(avg::Config::default()),
        "split::Config::default()" => actual == debug(split::Config::default()),
        // A string, or a collection of one string.
        text if actual.contains('"') => actual.split('"').skip(1).step_by(2).eq([text]),
        // A bool, a variant, or a collection of one name.
        name => (name.replace('_', "")).eq_ignore_ascii_case(actual.trim_matches(['{', ',', '}'])),
    }
}

/// A struct of settings with public fields.
struct Settings {
    file: PathBuf,
    name: &'static str,
    fields: Vec<Item>,
    /// The value of each field, as [`debug`] formats it.
    values: BTreeMap<String, String>,
}

impl Settings {
    /// Finds the declaration of the value's type through the path of its module.
    fn of<T: Debug>(value: T) -> Self {
        let (module, name) = any::type_name::<T>().rsplit_once("::").unwrap();
        let module = root().join(module.replacen("deedbook", "src", 1).replace("::", "/"));
        let file = if module.is_dir() {
            module.join("mod.rs")
        } else {
            module.with_extension("rs")
        };
        let fields = items(block(&read(&file), &format!("pub struct {name} {{")));

        // Joins the lines of nested values, which leaves one line for each field.
        let mut lines = String::new();
        for line in format!("{value:#?}").lines() {
            if let Some(line) = line.strip_prefix("    ") {
                if line.starts_with(char::is_alphabetic) {
                    lines.push('\n');
                }
                lines.push_str(line.trim());
            }
        }
        let values: BTreeMap<_, _> = (lines.lines())
            .filter_map(|line| line.strip_suffix(',')?.split_once(": "))
            .map(|(field, value)| (field.to_owned(), value.to_owned()))
            .collect();
        assert_eq!(fields.len(), values.len(), "{}", file.display());
        Self {
            file,
            name,
            fields,
            values,
        }
    }

    fn of_strategy(strategy: Strategy) -> Self {
        match strategy {
            Strategy::Avg => Self::of(avg::Config::default()),
            Strategy::Threshold => Self::of(threshold::Config::default()),
            Strategy::Overload => Self::of(overload::Config::default()),
            Strategy::Uniform => Self::of(uniform::Config::default()),
            Strategy::Transfer => Self::of(transfer::Config::default()),
            Strategy::Global => Self::of(global::Config::default()),
            Strategy::Payback => Self::of(payback::Config::default()),
            Strategy::Greedy => Self::of(greedy::Config::default()),
            Strategy::Count => Self::of(count::Config::default()),
            _ => panic!("add {strategy} to this test"),
        }
    }

    fn all() -> Vec<Self> {
        let mut all = vec![
            Self::of(protocol::Config::default()),
            Self::of(balance::Config::default()),
            Self::of(balance::MergeConfig::default()),
            Self::of(balance::Schedule::default()),
            Self::of(compactor::Config::default()),
            Self::of(compactor::Policy::default()),
            Self::of(split::Config::default()),
            Self::of(payback::Places::default()),
            Self::of(Allowed::default()),
            Self::of(Constraints::default()),
            Self::of(SmootherConfig::default()),
            Self::of(SubscriptionConfig::default()),
            Self::of(UsageConfig::default()),
            Self::of(Weights::default()),
        ];
        all.extend(
            Strategy::all()
                .chain([Strategy::Count])
                .map(Self::of_strategy),
        );
        all
    }
}

#[test]
fn every_field_states_its_default() {
    let mut faults = Vec::new();
    for settings in Settings::all() {
        for field in &settings.fields {
            let fault = field.fault(DEFAULT, &settings.values[&field.name]);
            faults.extend(fault.map(|fault| format!("{}: {fault}", settings.file.display())));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn fields_state_where_a_broker_has_another_default() {
    for settings in [
        Settings::of(balance::Schedule::with_pause()),
        Settings::of(compactor::Policy::with_history()),
    ] {
        for field in &settings.fields {
            let label = field
                .stated(BROKER_DEFAULT)
                .map_or(DEFAULT, |_| BROKER_DEFAULT);
            assert_eq!(field.fault(label, &settings.values[&field.name]), None);
        }
    }
}

/// Released programs build on these values.
#[test]
fn default_policy_and_schedule_differ_only_as_documented() {
    let mut policy = compactor::Policy::with_history();
    policy.changes_kept = 0;
    assert_eq!(policy, compactor::Policy::default());
    let mut schedule = balance::Schedule::with_pause();
    schedule.roll_out_pause = Duration::ZERO;
    assert_eq!(schedule, balance::Schedule::default());
}

#[test]
fn every_public_config_is_checked() {
    let all = Settings::all();
    let mut paths = vec![root().join("src")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            for rest in read(&path).split("\npub struct ").skip(1) {
                let name = rest.split([' ', '<']).next().unwrap();
                let is_listed = all.iter().any(|one| one.file == path && one.name == name);
                assert!(
                    is_listed || !name.ends_with("Config"),
                    "{}: add {name} to `Settings::all`",
                    path.display()
                );
            }
        }
    }
}

/// The options of the engines have private fields, so this test reads their values from the source
/// of `Default`.
#[test]
fn every_option_of_an_engine_states_its_default() {
    fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
        let (_, rest) = text.split_once(start).expect(start);
        rest.split(end).next().unwrap()
    }
    for engine in ["etcd", "postgres"] {
        let source = read(format!("engines/{engine}/src/options.rs"));
        let defaults = block(&source, "impl Default for Options {");
        let setters = block(&source, "impl Options {");
        assert!(!items(setters).is_empty());
        for setter in items(setters) {
            let body = between(setters, &format!("fn {}", setter.name), '}');
            let (field, assigned) = between(body, "self.", ';').split_once(" = ").unwrap();
            let actual = match between(defaults, &format!(" {field}: "), ',') {
                value @ ("true" | "false") if value != assigned => "off".to_owned(),
                "Position::ZERO" => debug(0),
                "Duration::ZERO" => debug(Duration::ZERO),
                value if value.starts_with("Duration::from_secs(") => {
                    format!("{}s", between(value, "(", ')'))
                }
                value => value.to_owned(),
            };
            assert_eq!(setter.fault(DEFAULT, &actual), None, "{engine}");
        }
    }
}

#[test]
fn missing_and_wrong_defaults_are_found() {
    let minute = debug(Duration::from_secs(60));
    for (comment, actual, is_right) in [
        ("A timeout. Default:\n/// 1 min, as usual.", &*minute, true),
        ("A timeout.", &minute, false),
        ("Default: 60.", &minute, false),
        ("Default: 60 ms.", &minute, false),
        ("Default: 10,000.", "10000", true),
        ("Default: 10,000.", "10", false),
        ("Default: 0.5.", "0.0", false),
        ("Default: no limit.", "10", false),
        ("Default: `true`.", "false", false),
        ("Default: none.", &debug(["a"]), false),
        ("Default: `a`.", &debug(["a", "b"]), false),
    ] {
        let fields = items(&format!("/// {comment}\npub field: T,"));
        let fault = fields[0].fault(DEFAULT, actual);
        assert_eq!(fault.is_none(), is_right, "{comment}");
    }
}

/// Replaces each intra-doc link with its text.
fn without_links(comment: &str) -> String {
    let mut parts = comment.split("`](");
    let mut text = parts.next().unwrap().to_owned();
    text.extend(parts.flat_map(|part| ["`", part.split_once(')').unwrap().1]));
    text.replace("[`", "`").replace("`]", "`")
}

/// Formats one section of the command's list. A key that `defaults` has is shown with that value, as
/// `--set` accepts it. The command wraps the lines.
fn section(title: &str, prefix: &str, settings: &Settings, defaults: &Value) -> String {
    let mut text = format!("{title}:\n");
    for Item { name, comment } in &settings.fields {
        let mut meaning = comment.as_str();
        let value = match defaults.get(name) {
            None => String::new(),
            // Nested settings have their own section, with their defaults.
            Some(Value::Object(keys)) if !keys.is_empty() => {
                meaning = meaning.split(DEFAULT).next().unwrap().trim_end();
                ".*".to_owned()
            }
            Some(Value::String(word)) => format!("={word}"),
            Some(Value::Number(number)) => format!("={}", number.as_f64().unwrap()),
            Some(value) => format!("={value}"),
        };
        text += &format!(
            "  {prefix}{name}{value}\n          {}\n",
            without_links(meaning)
        );
    }
    text
}

#[test]
fn command_lists_the_keys_as_their_fields_document_them() {
    let mut sections = Vec::from_iter(Strategy::all().map(|strategy| {
        let title = format!("Keys of --set for {strategy}");
        let defaults = json!(strategy.settings(Mode::Safe));
        section(&title, "", &Settings::of_strategy(strategy), &defaults)
    }));
    let (weights, splits) = (Weights::default(), split::Config::default());
    let constraints = Settings::of(Constraints::default());
    sections.extend([
        section(
            "Keys of weights.*",
            "weights.",
            &Settings::of(weights),
            &json!(weights),
        ),
        section(
            "Keys of --set-split",
            "",
            &Settings::of(splits.clone()),
            &json!(splits),
        ),
        section(
            "Keys of a --constraints file",
            "",
            &constraints,
            &Value::Null,
        ),
    ]);
    let allowed = Settings::of(Allowed::default());
    sections.push(section(
        "Keys of [allowed.\"NAMESPACE\"] in that file",
        "",
        &allowed,
        &Value::Null,
    ));
    let expected = sections.join("\n");
    if env::var_os("SNAPSHOTS").is_some_and(|action| action == "overwrite") {
        fs::write(root().join(KEYS_FILE), &expected).unwrap();
    }
    assert!(
        read(KEYS_FILE) == expected,
        "{KEYS_FILE} is out of date; run `SNAPSHOTS=overwrite cargo test --test defaults`"
    );
}
