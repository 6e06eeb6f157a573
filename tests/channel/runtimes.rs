//! Both kinds of tokio's runtime, each with a single thread for tasks: what blocks that thread
//! holds up everything.

use std::error::Error;
use std::future::Future;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Far more than any test takes; reaching it is a failure.
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// As `#[tokio::test]` has it.
    CurrentThread,
    MultiThread,
}

pub(super) const RUNTIME_KINDS: [Kind; 2] = [Kind::CurrentThread, Kind::MultiThread];

/// How a test ends; its error may come from anywhere.
pub(super) type TestResult = Result<(), Box<dyn Error + Send + Sync>>;

impl Kind {
    fn runtime(self) -> Runtime {
        let mut builder = match self {
            Self::CurrentThread => Builder::new_current_thread(),
            Self::MultiThread => Builder::new_multi_thread(),
        };
        builder.worker_threads(1).enable_time().build().unwrap()
    }

    /// Runs a test as a task. If the task blocks its thread for good, this fails and does not hang.
    pub(super) fn run<F>(self, test: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = TestResult> + Send + 'static,
    {
        let (sender, ended) = mpsc::channel();
        thread::spawn(move || {
            let runtime = self.runtime();
            let ended = runtime.block_on(async { tokio::spawn(async { test().await }).await });
            let _ = sender.send(ended);
        });
        let ended = ended.recv_timeout(LIMIT);
        let ended = ended.unwrap_or_else(|_| panic!("{self:?}: a thread for tasks is blocked"));
        ended.unwrap().unwrap();
    }
}
