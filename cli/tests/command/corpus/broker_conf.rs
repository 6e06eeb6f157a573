//! Any bytes as the settings of a broker: properties, JSON or YAML.

/// The bytes as the file of `--broker-conf`.
pub(crate) fn check(data: &[u8]) {
    let mut warnings = Vec::new();
    if let Ok(settings) = deedbook_cli::readers::broker_conf(data, &mut warnings) {
        // Numbers out of range are an error, not a panic.
        let _ = settings.build();
    }
    let warnings = String::from_utf8_lossy(&warnings);
    let is_own = |line: &str| line.starts_with("warning: input");
    assert!(warnings.lines().all(is_own), "{warnings}");
}
