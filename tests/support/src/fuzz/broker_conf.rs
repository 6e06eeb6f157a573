//! Fuzzes the reader of a Pulsar broker's settings, as properties, JSON or YAML.

use deedbook::planner::Settings;

/// Reads `data` as the file of `--broker-conf`, and checks that each warning names the input.
pub fn check<E>(data: &[u8], read: impl Fn(&[u8], &mut Vec<u8>) -> Result<Settings, E>) {
    let mut warnings = Vec::new();
    if let Ok(settings) = read(data, &mut warnings) {
        // Numbers out of range are an error, not a panic.
        let _ = settings.build();
    }
    let warnings = String::from_utf8_lossy(&warnings);
    let is_own = |line: &str| line.starts_with("warning: input");
    assert!(warnings.lines().all(is_own), "{warnings}");
}
