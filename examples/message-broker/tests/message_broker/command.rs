//! The `deedbook` command, linked into this test program.

use deedbook_cli::Status;

/// Returns the command's status and all of its output.
pub(crate) fn run(arguments: &[&str]) -> (Status, String) {
    let mut out = Vec::new();
    let mut err = Vec::new();
    let status = deedbook_cli::run(["deedbook"].iter().chain(arguments), &mut out, &mut err);
    (status, String::from_utf8([out, err].concat()).unwrap())
}

#[track_caller]
pub(crate) fn succeeds(arguments: &[&str]) {
    let (status, text) = run(arguments);
    assert_eq!(status, Status::Good, "{text}");
}
