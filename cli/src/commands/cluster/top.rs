//! `deedbook cluster ADDRESS top`: keeps the state of a cluster on the screen.

use super::observer::Observer;
use crate::interrupt;
use crate::printer::Printer;
use crate::text::escape_controls;
use crate::{Error, Status};
use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::time::Duration;
use terminal_size::{Height, Width, terminal_size_of};

/// The refresh interval.
const INTERVAL: Duration = Duration::from_secs(1);

/// How often to check for Ctrl-C.
const PAUSE: Duration = Duration::from_millis(100);

/// The escape sequence that switches to the terminal's alternate screen and hides the cursor.
/// [`LEAVE`] undoes it.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";

/// Shows the state until Ctrl-C, through any outage of the log. Without a terminal it prints one
/// state after another.
pub(super) fn run(mut observer: Observer, printer: &mut Printer<'_>) -> Result<Status, Error> {
    let is_screen = io::stdout().is_terminal() && !printer.is_json;
    let interrupted = interrupt::flag();
    if is_screen {
        printer.print_raw(ENTER)?;
    }
    let mut show = || {
        let mut failure = None;
        while !interrupted.is_set() {
            match observer.refresh_state() {
                Ok(overview) if is_screen => {
                    failure = None;
                    printer.print_raw(&redraw_sequence(&overview.to_string()))?;
                }
                Ok(overview) => printer.print_line(&overview)?,
                Err(error) if is_screen => {
                    // The servers may answer again.
                    let text = observer.outage(&error).to_string();
                    if failure.replace(text.clone()).as_ref() != Some(&text) {
                        printer.print_raw(&redraw_sequence(&text))?;
                    }
                }
                Err(error) => printer.print_line(&observer.outage(&error))?,
            }
            let mut waited = Duration::ZERO;
            while waited < INTERVAL && !interrupted.is_set() {
                pause(PAUSE);
                waited += PAUSE;
            }
        }
        Ok(Status::Good)
    };
    let result = show();
    if is_screen {
        printer.print_raw(LEAVE)?;
    }
    result
}

/// Sleeps between two polls.
#[expect(clippy::disallowed_methods, reason = "the command polls in real time")]
pub(super) fn pause(time: Duration) {
    std::thread::sleep(time);
}

/// Returns the terminal output that replaces the screen with `text`, cut to the size of the
/// terminal.
fn redraw_sequence(text: &str) -> String {
    let size = terminal_size_of(io::stdout());
    let (width, height) = size.map_or((80, 24), |(Width(width), Height(height))| {
        (usize::from(width), usize::from(height))
    });
    fit(&escape_controls(text), width, height)
}

fn fit(text: &str, width: usize, height: usize) -> String {
    let mut lines = Vec::new();
    for line in text.lines() {
        let chars: Vec<char> = line.chars().collect();
        if chars.is_empty() {
            lines.push(String::new());
        }
        lines.extend(chars.chunks(width.max(1)).map(String::from_iter));
    }
    let rest = lines.len().saturating_sub(height);
    if rest > 0 {
        lines.truncate(height.saturating_sub(1));
        lines.push(format!("({} more lines)", rest + 1));
    }
    let mut shown = "\x1b[H".to_owned();
    for (index, line) in lines.iter().enumerate() {
        let end = if index + 1 < lines.len() { "\r\n" } else { "" };
        let _ = write!(shown, "{line}\x1b[K{end}");
    }
    shown.push_str("\x1b[J");
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn screen_is_truncated_to_the_terminal() {
        let shown = fit("one\n\nthree is long\nfour", 8, 4);
        let lines: Vec<_> = shown.split("\r\n").collect();
        assert_eq!(lines.len(), 4, "{shown:?}");
        assert_eq!(lines[2], "three is\x1b[K");
        assert!(lines[3].starts_with("(2 more lines)"), "{shown:?}");
    }
}
