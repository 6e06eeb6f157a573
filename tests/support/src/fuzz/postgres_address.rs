//! The parser of PostgreSQL addresses. Nothing here connects.

use std::error::Error;
use std::fmt::Display;

/// Checks that `data` as an address, or its error, prints as one line without control characters,
/// and that `data` as a password is never printed.
pub fn check<A: Display, E: Error>(data: &[u8], parse_address: fn(&str) -> Result<A, E>) {
    let text = String::from_utf8_lossy(data);
    let printed = match parse_address(&text) {
        Ok(address) => address.to_string(),
        Err(error) => error.to_string(),
    };
    assert!(!printed.contains(char::is_control), "{printed:?}");
    assert!(
        !printed.to_ascii_lowercase().contains("password="),
        "{printed}"
    );

    let assert_prints_as = |text: &str, expected: &str| {
        let address = parse_address(text).expect("any password can be escaped");
        assert_eq!(address.to_string(), expected);
    };
    let encoded = Vec::from_iter(data.iter().map(|byte| format!("%{byte:02x}"))).concat();
    assert_prints_as(
        &format!("postgres://app:{encoded}@db/shop"),
        "postgres://app@db/shop",
    );
    assert_prints_as(
        &format!("postgres://db?password={encoded}&user=app"),
        "postgres://db?user=app",
    );
    // Text with this variable looks like a pasted shell command, which is refused.
    if !text.contains("PGPASSWORD=") {
        let quoted = text.replace('\\', "\\\\").replace('\'', "\\'");
        assert_prints_as(
            &format!("password='{quoted}' host=db"),
            "postgres://?host=db",
        );
    }
}
