//! Child processes that end with their test.

use crate::{TIMEOUT, until_within};
use std::env;
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus};

/// A child process, which is killed when this is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    #[track_caller]
    pub fn spawn(command: &mut Command) -> Self {
        match command.spawn() {
            Ok(child) => Self(child),
            Err(error) => panic!(
                "cannot start {:?}: {error}; scripts/install-tools installs what the tests need",
                command.get_program()
            ),
        }
    }

    /// Sends a signal such as `"STOP"`. The process must not have been waited for.
    pub fn signal(&self, name: &str) {
        // A minimal system has `kill` only as a shell built-in.
        let kill = format!("kill -s {name} {}", self.id());
        output(Command::new("sh").args(["-c", &kill]));
    }

    pub fn has_exited(&mut self) -> bool {
        self.try_wait().unwrap().is_some()
    }

    /// Sends a signal, unless the process has already exited, and waits for its exit.
    pub fn end(mut self, signal: &str) -> ExitStatus {
        if !self.has_exited() {
            self.signal(signal);
        }
        // A graceful shutdown may itself wait for up to `TIMEOUT`.
        until_within("the process exits", 2 * TIMEOUT, || self.has_exited());
        self.wait().unwrap()
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = self.wait();
    }
}

/// A command that runs one test of the current test program, which is usually an ignored one that
/// acts as a `main` function. Cargo builds no examples for a single test program, so this is also
/// how tests run an example.
#[track_caller]
pub fn child_test(name: &str) -> Command {
    let command = || {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", name, "--include-ignored", "--nocapture"]);
        command
    };
    // With a wrong name, the child would run nothing and exit successfully.
    let listed = output(command().arg("--list"));
    assert!(listed.contains(name), "there is no test named {name}");
    command()
}

/// Reads an environment variable without which a test cannot do its work.
#[track_caller]
pub fn required_env(name: &str) -> String {
    match env::var(name) {
        Ok(value) => value,
        Err(_) => panic!("{name} is not set; this test's `ignore` attribute says what runs it"),
    }
}

/// Runs a command that must succeed, and returns its trimmed standard output.
#[track_caller]
pub fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Keeps the calling thread busy for this much of its CPU time.
#[cfg(target_os = "linux")]
pub fn use_cpu(time: std::time::Duration) {
    use rustix::time::{ClockId, clock_gettime};
    let used = || std::time::Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let end = used() + time;
    while used() < end {}
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "there is no test named absent")]
    fn child_test_must_exist() {
        super::child_test("absent");
    }
}
