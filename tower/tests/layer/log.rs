//! The warnings of each test's own thread, which runs its layers.

use std::cell::RefCell;
use std::io;
use std::sync::Once;

thread_local!(static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) });

struct Writer;

impl io::Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.push(String::from_utf8_lossy(line).into_owned()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The subscriber is global, because `tracing` caches for all threads whether an event is wanted.
pub(crate) fn install() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let builder = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
        builder.with_writer(|| Writer).init();
    });
}

pub(crate) fn take() -> Vec<String> {
    LINES.take()
}
