//! Running the shell commands of the manual.
//!
//! A page keeps its example addresses in shell variables. A test sets those variables to its own
//! servers, and runs the commands as they are written.

use std::net::Ipv4Addr;
use std::path::Path;

/// Reads a page of the manual.
pub fn page(name: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    std::fs::read_to_string(docs.join(name)).unwrap()
}

/// Refuses a command with a literal host, which could reach a server that is not the test's own.
#[track_caller]
pub fn assert_no_literal_host(command: &str) {
    assert!(
        !has_literal_host(command),
        "keep the address in a variable: {command}"
    );
}

fn has_literal_host(command: &str) -> bool {
    let mut urls = command.split("://").skip(1);
    let mut words = command.split(|c: char| !c.is_alphanumeric() && c != '.');
    urls.any(|rest| !rest.starts_with('$'))
        || words.any(|word| word == "localhost" || word.parse::<Ipv4Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::has_literal_host;
    use crate::LOOPBACK;

    #[test]
    fn hosts_must_be_variables() {
        assert!(!has_literal_host("curl http://$SERVER/health"));
        assert!(has_literal_host("curl http://server.invalid/health"));
        assert!(has_literal_host("curl localhost/health"));
        assert!(has_literal_host(&format!("curl {LOOPBACK}:80/health")));
    }
}
