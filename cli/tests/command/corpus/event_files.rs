//! Fuzzes the reader of ownership event files, in any format, compressed or not.

/// The bytes as the input of `import pulsar`.
pub(crate) fn check(data: &[u8]) {
    if let Ok([events, accepted, dropped]) = deedbook_cli::readers::events(data) {
        assert_eq!(events, accepted + dropped);
    }
}
