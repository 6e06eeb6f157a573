//! Ctrl-C: the first one stops a command at its next safe point, the second one at once.

use std::process;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

/// The exit status of a command that was interrupted.
const INTERRUPTED: i32 = 130;

/// Whether the user pressed Ctrl-C.
#[derive(Debug, Default)]
pub(crate) struct Flag(AtomicBool);

impl Flag {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Returns the flag that Ctrl-C sets. The first call installs the signal handler.
pub(crate) fn flag() -> &'static Flag {
    static FLAG: Flag = Flag(AtomicBool::new(false));
    static HANDLER: Once = Once::new();
    HANDLER.call_once(|| {
        // Without a handler, Ctrl-C ends the process at once, which is acceptable.
        let _ = ctrlc::set_handler(|| {
            if FLAG.0.swap(true, Ordering::AcqRel) {
                process::exit(INTERRUPTED);
            }
        });
    });
    &FLAG
}
