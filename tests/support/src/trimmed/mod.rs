//! What the commands that read a log must say about a trimmed one, on every engine.

mod history;

pub use history::{BUNDLE, History, Move};

use crate::Proxy;
use crate::fixtures::cases::quick_or_full;
use deedbook::compactor::End;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The commands for every engine. [`Operator::assert_truthful`] fills in the placeholders, which
/// are in capitals.
pub const COMMANDS: [&str; 10] = [
    "cluster LOG status",
    "cluster LOG top",
    "cluster LOG who BUNDLE",
    "cluster LOG who BUNDLE --at TIME",
    "log stat LOG",
    "log dump LOG",
    "log history LOG BUNDLE",
    "log digest LOG",
    "log verify LOG",
    "log copy LOG NEW",
];

/// The commands that need a server. `balance on` stands for the commands that join the cluster,
/// which all read the log alike.
const SERVER_COMMANDS: [&str; 3] = [
    "plan LOG",
    "cluster LOG balance dry-run",
    "cluster LOG balance on",
];

/// Runs the command with these arguments, standard output and error. Returns its exit status.
pub type Main = fn(&[&str], &mut dyn Write, &mut dyn Write) -> u8;

/// Runs commands on one log.
pub struct Operator {
    pub main: Main,
    pub address: String,
}

/// What a command has printed, and its exit status.
#[derive(Debug)]
pub struct Printed {
    pub status: u8,
    pub out: String,
    pub err: String,
}

impl Printed {
    /// The last JSON object, or null.
    pub fn json(&self) -> Value {
        let objects = serde_json::Deserializer::from_str(&self.out).into_iter();
        objects.last().map_or(Value::Null, Result::unwrap)
    }
}

impl Operator {
    /// Runs a command. At each write it waits for `is_enough`, which gets the output so far and
    /// may close the pipe.
    pub fn run_until(&self, args: &[&str], is_enough: impl FnMut(&str) -> bool) -> Printed {
        let mut pipe = Pipe {
            text: String::new(),
            is_enough,
        };
        let mut err = Vec::new();
        let status = (self.main)(
            &[&["deedbook", "--json"], args].concat(),
            &mut pipe,
            &mut err,
        );
        Printed {
            status,
            out: pipe.text,
            err: String::from_utf8(err).unwrap(),
        }
    }

    pub fn run(&self, args: &[&str]) -> Printed {
        self.run_until(args, |_| false)
    }

    /// Checks the answer of a command. If it asks about the past, that is the move `earlier`.
    /// Returns false if the command says that this move was trimmed.
    pub fn assert_truthful(&self, command: &str, earlier: &Move, last: &Move) -> bool {
        let new = tempfile::tempdir().unwrap();
        let new = new.path().to_str().unwrap();
        let position = earlier.position.to_string();
        let args = Vec::from_iter(command.split(' ').map(|word| match word {
            "LOG" => self.address.as_str(),
            "BUNDLE" => BUNDLE,
            "TIME" => &earlier.time,
            "POSITION" => &position,
            "NEW" => new,
            word => word,
        }));
        let printed = self.run_until(&args, |_| command.ends_with("top"));
        let context = format!("{command}: {printed:?}");
        let is_about_past = command.ends_with("TIME") || command.ends_with("POSITION");
        let limits = ["its history starts at", "ownership is known from"];
        if is_about_past && limits.iter().any(|limit| printed.err.contains(limit)) {
            return false;
        }
        assert_eq!(printed.status, 0, "{context}");

        let found = printed.json();
        let expected = if is_about_past { earlier } else { last };
        let is_right = match args[..] {
            ["cluster", _, "status" | "top"] => {
                let mut brokers = found["brokers"].as_array().unwrap().iter();
                let owner = brokers.find(|broker| broker["bundles"] == 1).unwrap();
                found["problems"] == json!([]) && owner["broker"] == last.owner
            }
            ["cluster", _, "who", ..] => found["bundles"][0]["fence"] == expected.fence,
            ["cluster", _, "balance", "on"] => found["balancing"] == "on",
            ["plan", _] | ["cluster", _, "balance", _] => found["moves"] == json!([]),
            ["log", "at", ..] => found["rows"][0]["fence"] == expected.fence,
            ["log", "stat", _] => found["rows"] == 1 && found["in_flight"] == 0,
            ["log", "digest", _] => found["next"].as_u64() > Some(last.position.get()),
            ["log", "verify", _] => found["sound"] == true && found["digest"].is_string(),
            ["log", "repair", _] => found["sound"] == true,
            ["log", "history", ..] => match found["events"].as_array().unwrap().last() {
                Some(event) => event["fence"] == last.fence,
                None => found["at_first"].as_str().unwrap().contains(&last.owner),
            },
            ["log", "dump", _] => {
                let end = found["records"].as_array().unwrap().last();
                end.is_none_or(|end| end["position"].as_u64() >= Some(last.position.get()))
            }
            ["log", "copy" | "backup" | "restore", ..] => {
                self.run(&["log", "at", new]).json()["rows"][0]["fence"] == last.fence
            }
            ["export", ..] => found["value"]["dstBroker"] == last.owner,
            _ => panic!("nothing is expected of {command}"),
        };
        assert!(is_right, "{context}");
        true
    }

    /// Compacts to a position behind the end, as a leader does on a server, and checks that the
    /// commands answer from the retained moves. Returns the last two.
    pub fn assert_retained_history_is_used(&self, history: &mut History) -> [Move; 2] {
        let [.., trimmed, first, last]: [Move; 21] = std::array::from_fn(|_| history.transfer());
        history.compact(End::At(trimmed.position.next()));
        for command in COMMANDS {
            assert!(self.assert_truthful(command, &first, &last), "{command}");
        }
        let log = self.address.as_str();
        let status = self.run(&["cluster", log]).json();
        assert_eq!(status["history_from"], first.time);
        assert_eq!(status["moves"].as_array().unwrap().len(), 2);
        let of_bundle = self.run(&["log", "history", log, BUNDLE]).json();
        assert_eq!(of_bundle["history_from"], first.time);
        assert_eq!(of_bundle["events"].as_array().unwrap().len(), 6);
        assert!(!self.assert_truthful("cluster LOG who BUNDLE --at TIME", &trimmed, &last));
        [first, last]
    }

    /// Trims while `watch` waits for its reader, as it does in front of a pager.
    pub fn assert_watch_survives_a_trim(&self, history: &mut History) {
        history.transfer();
        let mut texts = None;
        let watch = ["cluster", &self.address, "watch", "--since", "2025-01-01"];
        let printed = self.run_until(&watch, |out| {
            let [_, last] = texts.get_or_insert_with(|| {
                let moves: [Move; 30] = std::array::from_fn(|_| history.transfer());
                history.trim();
                [&moves[15], &history.transfer()].map(|one| format!("fence {}\"", one.fence))
            });
            out.contains(&*last)
        });
        let [trimmed, last] = texts.unwrap();
        assert!(printed.out.contains(&last), "{printed:?}");
        // etcd may have sent the changes before they were trimmed.
        assert!(
            printed.out.contains(&trimmed) || printed.out.contains("skipped"),
            "{printed:?}"
        );
    }

    /// Runs all checks on a server, which the operator reaches through `proxy`. Each command is
    /// overtaken by a trim before each of its requests in turn.
    pub fn assert_server_is_read_across_trims(&self, mut history: History, proxy: &Proxy) {
        let [first, last] = self.assert_retained_history_is_used(&mut history);
        for command in SERVER_COMMANDS {
            self.assert_truthful(command, &first, &last);
        }
        // The leader began the last move, and its election was trimmed.
        let status = self.run(&["cluster", &self.address]).json();
        assert_eq!(status["moves"][0]["why"]["rule"], "leader");
        self.assert_watch_survives_a_trim(&mut history);

        let history = Arc::new(Mutex::new(history));
        // The commands begin alike, so together they reach each early request in a quick run too.
        let stride = quick_or_full(5, 1);
        for (index, command) in COMMANDS.into_iter().chain(SERVER_COMMANDS).enumerate() {
            for trim_at in (index % stride..).step_by(stride) {
                let [earlier, last] = [(); 2].map(|()| history.lock().transfer());
                let requests = Arc::new(AtomicUsize::new(0));
                let counted = Arc::clone(&requests);
                let history = Arc::clone(&history);
                proxy.filter_requests(move |_| {
                    if counted.fetch_add(1, Ordering::Relaxed) == trim_at {
                        history.lock().trim();
                    }
                    ControlFlow::Continue(())
                });
                self.assert_truthful(command, &earlier, &last);
                proxy.filter_requests(|_| ControlFlow::Continue(()));
                if requests.load(Ordering::Relaxed) <= trim_at {
                    break;
                }
            }
        }
    }
}

/// Standard output, with a reader that may pause or leave.
struct Pipe<F> {
    text: String,
    is_enough: F,
}

impl<F: FnMut(&str) -> bool> Write for Pipe<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.push_str(&String::from_utf8_lossy(bytes));
        if (self.is_enough)(&self.text) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
