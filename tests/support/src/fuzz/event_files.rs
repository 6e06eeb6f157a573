//! Fuzzes the reader of ownership event files, in any format, compressed or not.

/// Reads `data` as the input of `import pulsar`, and checks that each event is either accepted or
/// dropped.
pub fn check(data: &[u8], count_events: fn(&[u8]) -> std::io::Result<[u64; 3]>) {
    if let Ok([events, accepted, dropped]) = count_events(data) {
        assert_eq!(events, accepted + dropped);
    }
}
