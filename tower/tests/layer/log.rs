//! The warnings that the tests cause.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::io;
use std::sync::Once;

thread_local!(static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) });

static ALL_LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct Writer;

impl io::Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).into_owned();
        ALL_LINES.lock().push(text.clone());
        LINES.with_borrow_mut(|lines| lines.push(text));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Installs the subscriber that records warnings. It is global, because `tracing` caches for all
/// threads whether an event is wanted.
pub(crate) fn install() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let builder = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
        builder.with_writer(|| Writer).init();
    });
}

/// The warnings of the test's own thread, which runs its layers.
pub(crate) fn take() -> Vec<String> {
    LINES.take()
}

/// The warnings of all threads about a broker, whose name no other test may use.
pub(crate) fn of_broker(name: &str) -> String {
    let lines = ALL_LINES.lock();
    lines
        .iter()
        .filter(|line| line.contains(name))
        .cloned()
        .collect()
}
