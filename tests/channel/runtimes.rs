//! Both tokio runtimes, each with a single worker thread, so that blocking it stalls every task.

use std::error::Error;
use std::future::Future;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// The default of `#[tokio::test]`.
    CurrentThread,
    MultiThread,
}

pub(super) const RUNTIME_KINDS: [Kind; 2] = [Kind::CurrentThread, Kind::MultiThread];

/// The result of a test, with any error.
pub(super) type TestResult = Result<(), Box<dyn Error + Send + Sync>>;

impl Kind {
    fn runtime(self) -> Runtime {
        let mut builder = match self {
            Self::CurrentThread => Builder::new_current_thread(),
            Self::MultiThread => Builder::new_multi_thread(),
        };
        builder.worker_threads(1).enable_time().build().unwrap()
    }

    /// Runs a test as a task. If the task blocks its thread forever, this fails instead of hanging.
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
        let ended = ended.unwrap_or_else(|_| panic!("{self:?}: the worker thread is blocked"));
        ended.unwrap().unwrap();
    }
}
