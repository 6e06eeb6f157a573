//! Follows docs/tutorial.md as a reader would, in a new project outside the repository.
//!
//! The test saves each program of the page, runs each command, and compares what it prints. It
//! replaces only ports, the database's address and the path of the clone. The `deedbook` command is
//! linked into this test instead of being installed.

use super::process::Running;
use super::recipes::page;
use crate::command;
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{LOOPBACK, eventually, free_port, output, until};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The state that the reader's shell keeps between commands.
struct Shell {
    directory: PathBuf,
    variables: BTreeMap<String, String>,
    /// The commands in the background, which the reader calls `%1`, `%2` and so on.
    jobs: Vec<Running>,
}

impl Shell {
    /// Runs a command. If the page shows any output for it, that must match.
    fn run(&mut self, line: &str, expected: &str) {
        println!("$ {line}");
        if let Some(directory) = line.strip_prefix("cd ") {
            self.directory.push(directory);
        } else if let Some(assignment) = line.strip_prefix("export ") {
            let (name, value) = assignment.split_once('=').unwrap();
            self.variables.insert(name.to_owned(), value.to_owned());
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
            assert!(matches(expected, &printed), "it printed:\n{printed}");
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut line = line.to_owned();
        for (number, job) in (1..).zip(&self.jobs) {
            line = line.replace(&format!("%{number}"), &job.process.id().to_string());
        }
        // Unlike dash, bash replaces itself with a single command, so signals reach the broker.
        let mut command = Command::new("bash");
        command.args(["-c", &line]).current_dir(&self.directory);
        command.envs(&self.variables).env("no_proxy", "*");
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
            matches(expected, &job.output())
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
        let arguments = arguments.replace("$DATABASE_URL", &self.variables["DATABASE_URL"]);
        let arguments = Vec::from_iter(arguments.split(' '));
        let status = eventually(expected, || {
            let (_, printed) = command::run(&arguments);
            matches(expected, &printed).then_some(printed)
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

/// Fences are positions in the log, which differ from run to run.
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
    let mut page = page("tutorial.md")
        .replace("../deedbook", clone.to_str().unwrap())
        .replace("postgres://app:secret@localhost/shop", &server.url());
    for port in 8081..=8084 {
        page = page.replace(&format!(":{port}"), &format!(":{}", free_port()));
    }
    assert!(page.contains(&server.url()));
    assert!(
        !page.contains(&format!("{LOOPBACK}:8")),
        "the page uses a further port"
    );

    let home = tempfile::tempdir().unwrap();
    let mut shell = Shell {
        directory: home.path().to_owned(),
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
