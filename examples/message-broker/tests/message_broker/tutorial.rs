//! Follows docs/tutorial.md as a reader would, in a new project outside the repository.
//!
//! The test saves each program of the page, runs each command, and compares what it prints. It
//! gives the page's variables the addresses of its own database and ports. The `deedbook` command
//! is linked into this test instead of being installed.

use super::process::Running;
use crate::command;
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::recipes::{assert_no_literal_host, page};
use deedbook_test_support::{eventually, free_address, output, until};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A shell variable that holds an address.
struct Variable {
    /// The value that the page shows.
    example: String,
    /// The value that commands get.
    actual: String,
}

/// The state that the reader's shell keeps between commands.
struct Shell {
    directory: PathBuf,
    database: String,
    variables: BTreeMap<String, Variable>,
    /// The commands in the background, which the reader calls `%1`, `%2` and so on.
    jobs: Vec<Running>,
}

impl Shell {
    /// Runs a command. If the page shows any output for it, that must match.
    fn run(&mut self, line: &str, expected: &str) {
        println!("$ {line}");
        if let Some(directory) = line.strip_prefix("cd ") {
            self.directory.push(directory);
        } else if let Some(assignments) = line.strip_prefix("export ") {
            for assignment in assignments.split(' ') {
                self.export(assignment);
            }
        } else if let Some(job) = line.strip_suffix(" &") {
            self.start_job(job, expected);
        } else if line == "wait" {
            self.wait_for_jobs();
        } else if let Some(package) = line.strip_prefix("cargo install --locked --path ") {
            assert!(Path::new(package).join("src/main.rs").exists());
        } else if let Some(arguments) = line.strip_prefix("deedbook ") {
            self.inspect_until(arguments, expected);
        } else {
            let printed = output(&mut self.command(line));
            assert!(self.shows(expected, &printed), "it printed:\n{printed}");
        }
    }

    fn export(&mut self, assignment: &str) {
        let (name, example) = assignment.split_once('=').unwrap();
        let actual = match name {
            "DATABASE_URL" => self.database.clone(),
            _ => free_address(),
        };
        let example = example.to_owned();
        self.variables
            .insert(name.to_owned(), Variable { example, actual });
    }

    /// Compares output with the page. An address counts as the name of its variable.
    fn shows(&self, expected: &str, printed: &str) -> bool {
        let mut expected = expected.to_owned();
        let mut printed = printed.to_owned();
        for (name, variable) in &self.variables {
            expected = expected.replace(&variable.example, name);
            printed = printed.replace(&variable.actual, name);
        }
        matches(&expected, &printed)
    }

    fn command(&self, line: &str) -> Command {
        assert_no_literal_host(line);
        let mut line = line.to_owned();
        for (number, job) in (1..).zip(&self.jobs) {
            line = line.replace(&format!("%{number}"), &job.process.id().to_string());
        }
        // Unlike dash, bash replaces itself with a single command, so signals reach the broker.
        let mut command = Command::new("bash");
        command.args(["-uc", &line]).current_dir(&self.directory);
        for (name, variable) in &self.variables {
            command.env(name, &variable.actual);
        }
        command.env("no_proxy", "*");
        // Later runs reuse the compiled dependencies.
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("tutorial");
        command.env("CARGO_TARGET_DIR", target);
        command.env("CARGO_PROFILE_DEV_DEBUG", "false");
        command
    }

    fn start_job(&mut self, line: &str, expected: &str) {
        let mut job = Running::spawn(&mut self.command(line));
        until(line, || {
            let exit = job.process.try_wait().unwrap();
            assert_eq!(exit, None, "{}", job.output());
            self.shows(expected, &job.output())
        });
        self.jobs.push(job);
    }

    fn wait_for_jobs(&mut self) {
        for mut job in self.jobs.drain(..) {
            let status = eventually("the job exits", || job.process.try_wait().unwrap());
            // A job that was killed has no exit code.
            assert_eq!(status.code().unwrap_or(0), 0, "{}", job.output());
        }
    }

    /// Repeats a `deedbook` command, because the page tells the reader to wait before it.
    fn inspect_until(&self, arguments: &str, expected: &str) {
        assert_no_literal_host(arguments);
        let arguments = arguments
            .split(' ')
            .map(|word| match word.strip_prefix('$') {
                Some(name) => self.variables[name].actual.as_str(),
                None => word,
            });
        let arguments = Vec::from_iter(arguments);
        let status = eventually(expected, || {
            let (_, printed) = command::run(&arguments);
            self.shows(expected, &printed).then_some(printed)
        });
        println!("{status}");
    }
}

/// Compares output with what the page shows. There, `...` stands for any text.
fn matches(expected: &str, printed: &str) -> bool {
    let expected = without_fences(expected);
    let printed = without_fences(printed);
    if !expected.contains("...") {
        return expected.is_empty() || expected == printed;
    }
    let mut pieces = expected.split("...").map(str::trim);
    let rest = pieces.try_fold(&*printed, |rest, piece| Some(rest.split_once(piece)?.1));
    rest.is_some()
}

/// Removes the fencing tokens from output. They are positions in the log, which differ from run to
/// run.
fn without_fences(text: &str) -> String {
    let lines = text.trim().lines();
    let lines = lines.map(|line| line.split(" with fence ").next().unwrap());
    Vec::from_iter(lines).join("\n")
}

/// Makes a change that the page shows as lines starting with `-`, `+` or a space.
fn apply(diff: &str, file: &Path) {
    let without = |sign: char| {
        let lines = diff.lines().filter(|line| !line.starts_with(sign));
        Vec::from_iter(lines.map(|line| &line[1..])).join("\n")
    };
    let before = without('+');
    let program = fs::read_to_string(file).unwrap();
    assert_eq!(program.matches(&before).count(), 1, "{before}");
    fs::write(file, program.replace(&before, &without('-'))).unwrap();
}

#[test]
#[ignore = "downloads and builds the dependencies of a new project"]
fn tutorial_works_from_cargo_new_to_a_balanced_cluster() {
    let server = Postgres::start();
    let clone = fs::canonicalize(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).unwrap();
    let page = page("tutorial.md").replace("../deedbook", clone.to_str().unwrap());

    let home = tempfile::tempdir().unwrap();
    let mut shell = Shell {
        directory: home.path().to_owned(),
        database: server.url(),
        variables: BTreeMap::new(),
        jobs: Vec::new(),
    };
    let parts = Vec::from_iter(page.split("```"));
    for [prose, block] in parts.as_chunks().0 {
        if let Some(program) = block.strip_prefix("rust\n") {
            // The text before a program says where to save it.
            let file = prose.rsplit('`').find(|name| name.ends_with(".rs"));
            fs::write(home.path().join(file.unwrap()), program).unwrap();
            continue;
        }
        if let Some(diff) = block.strip_prefix("diff\n") {
            let file = prose.rsplit('`').find(|name| name.ends_with(".rs"));
            apply(diff, &home.path().join(file.unwrap()));
            continue;
        }
        let session = block.strip_prefix("console\n$ ").expect(block);
        for step in session.split("\n$ ") {
            let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
            shell.run(line, expected);
        }
    }
    assert!(shell.jobs.is_empty(), "the tutorial leaves jobs running");
}
