//! The reader of PostgreSQL's password files. Nothing here connects.

use std::error::Error;

/// Reads `data` as a password file. Checks that the first matching line decides, that no line
/// affects the next, and that any password can be escaped.
pub fn check<A, E: Error>(
    data: &[u8],
    parse_address: fn(&str) -> Result<A, E>,
    find_password: fn(&str, &A) -> Option<String>,
) {
    let address = parse_address("postgres://app@db:5432/shop").expect("a valid address");
    let find = |file: &str| find_password(file, &address);
    let text = String::from_utf8_lossy(data);

    let found = find(&format!("{text}\n"));
    let with_fallback = find(&format!("{text}\n*:*:*:*:fallback\n"));
    assert_eq!(
        with_fallback.as_deref(),
        found.as_deref().or(Some("fallback"))
    );

    let line = text.replace(['\r', '\n'], "");
    assert_eq!(find(&format!("other:{line}")), None, "another host's line");
    let escaped = line.replace('\\', "\\\\").replace(':', "\\:");
    let file = format!("\u{feff}db:5432:shop:app:{escaped}\r\n{text}");
    assert_eq!(find(&file), Some(line));
}
