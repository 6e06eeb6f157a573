//! Java properties, the format of `broker.conf`.

/// A key and its value, as the file spells them.
pub(super) type Pair = (String, String);

/// Reads Java properties. A key ends at the first `=`, `:` or blank, which also covers the
/// `key    value` lines of `pulsar-admin`.
pub(super) fn properties(text: &str) -> Vec<Pair> {
    let mut pairs = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = line.strip_prefix("export ").unwrap_or(line).to_owned();
        let mut continues = is_continued(line) && !is_admin_output(line);
        while continues && let Some(next) = lines.next() {
            whole.pop();
            whole.push_str(next.trim_start());
            continues = is_continued(next);
        }
        let end = whole.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
        let (key, rest) = whole.split_at(end.unwrap_or(whole.len()));
        let rest = rest.trim_start();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim();
        // Shells and older releases of `pulsar-admin` add quotes.
        let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
        pairs.push((unquoted(key), unquoted(value)));
    }
    pairs
}

/// Whether a line ends with an unescaped backslash.
fn is_continued(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

/// Returns whether a line has the format of `pulsar-admin`. That tool separates key and value by
/// four spaces and prints the value verbatim, so its lines never continue.
fn is_admin_output(line: &str) -> bool {
    line.split_once("    ").is_some_and(|(key, value)| {
        !key.contains(['=', ':', ' ']) && !value.trim_start().starts_with(['=', ':'])
    })
}
