//! One use of a pooled connection, and the cleanup after it.

use crate::connector::Open;
use crate::error::{Error, code};
use crate::pool::Pool;
use crate::queue::Ticket;
use crate::reaper::{Orphan, Place};
use crate::sql::{self, Row};
use std::fmt;
use std::future::{pending, poll_fn};
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;
use tokio_postgres::error::Severity;

/// How long a rollback may take before the statement ahead of it is cancelled.
const CANCEL_AFTER: Duration = Duration::from_millis(250);

/// The time allowed for a cancel request to take effect, as a multiple of the delay before the
/// request is sent.
const CANCEL_WAITS: u32 = 4;

/// How long a rollback may take if its backend cannot be terminated.
const ROLLBACK_MAX: Duration = Duration::from_secs(30);

/// The SQL that rolls back a transaction if one is open. ROLLBACK alone would log a warning each
/// time that no transaction is open. In a failed transaction BEGIN fails, and a plain ROLLBACK
/// follows.
pub(crate) const ROLL_BACK_IF_OPEN: &str = "begin; rollback";

/// A pooled connection. It dereferences to a [`tokio_postgres::Client`], and returns to the pool
/// when it is dropped. A statement that is still running then is cancelled, and an open transaction
/// is rolled back. If the server does not confirm that, another connection terminates it.
pub struct Connection {
    pub(crate) open: Arc<Open>,
    pool: Arc<Pool>,
    state: State,
    /// Whether another connection can identify this one's server process, in order to terminate it.
    /// Behind a pooler, that works only for transactions that have taken the identifying advisory
    /// lock.
    pub(crate) is_findable: bool,
    /// The runtime and the SQL with which to roll back on drop; `None` if no transaction can be
    /// open.
    pub(crate) cleanup: Option<(Handle, &'static str)>,
    ticket: Arc<Ticket>,
}

/// The state of a connection after its last call, which decides what happens when it is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Reusable,
    /// The last call has ended, but the server refuses writes, or the connection's server process
    /// is being terminated.
    Unusable,
    /// The last call has no answer: it is in flight, was dropped, or lost its connection.
    Unanswered,
    TimedOut,
    /// A rollback is needed, and has not succeeded yet.
    RollingBack,
}

impl Connection {
    pub(crate) fn new(open: Arc<Open>, pool: Arc<Pool>, ticket: Ticket) -> Self {
        Self {
            open,
            pool,
            state: State::Reusable,
            is_findable: true,
            cleanup: None,
            ticket: Arc::new(ticket),
        }
    }

    /// Runs statements as one transaction, and returns the rows of the last query. See
    /// [`Pool::run`].
    pub(crate) async fn run(&mut self, statements: &str) -> Result<Vec<Row>, Error> {
        self.send(&self.call_message(statements)).await
    }

    /// Runs statements like [`Pool::run`], but keeps waiting after the timeout until the pool has
    /// opened a connection to replace this one.
    pub(crate) async fn run_until_replaceable(
        &mut self,
        statements: &str,
    ) -> Result<Vec<Row>, Error> {
        let pool = Arc::clone(&self.pool);
        let is_replaceable = async {
            sleep(pool.connector.timeout).await;
            pool.supply.open_replacement().await;
        };
        self.send_until(is_replaceable, &self.call_message(statements))
            .await
    }

    fn call_message(&self, statements: &str) -> String {
        let settings = sql::call_settings(self.pool.connector.timeout);
        let mark = self.open.backend.mark();
        format!("{settings}{mark} {statements}")
    }

    /// Runs statements like [`Pool::run`], but a call that times out or is dropped is also
    /// cancelled, and holds its place in the pool until it ends. The server's timeout does not
    /// cover the commit.
    pub(crate) async fn run_or_cancel(mut self, statements: &str) -> Result<(), Error> {
        self.cleanup = Some((Handle::current(), ROLL_BACK_IF_OPEN));
        let answer = self.run(statements).await;
        if !matches!(answer, Err(Error::Unknown { .. })) {
            self.cleanup = None;
        }
        answer.map(drop)
    }

    /// Sends the SQL in `message` to the server as a single message, and returns the rows of its
    /// last query.
    pub(crate) async fn send(&mut self, message: &str) -> Result<Vec<Row>, Error> {
        self.send_until(sleep(self.pool.connector.timeout), message)
            .await
    }

    async fn send_until(
        &mut self,
        deadline: impl Future<Output = ()>,
        message: &str,
    ) -> Result<Vec<Row>, Error> {
        self.state = State::Unanswered;
        let connector = &self.pool.connector;
        let address = &connector.address;
        let primary = &connector.primary;
        let call = connector.watch(self.open.client.simple_query(message));
        let Some(answer) = before(deadline, call).await else {
            if primary.is_silent() {
                primary.suspect();
            }
            self.state = State::TimedOut;
            return Err(Error::timed_out(address));
        };
        self.state = match answer.as_ref().map_err(tokio_postgres::Error::as_db_error) {
            Ok(_) => State::Reusable,
            Err(Some(error)) if error.code().code() == code::READ_ONLY => State::Unusable,
            Err(Some(error)) if error.parsed_severity() == Some(Severity::Error) => State::Reusable,
            Err(_) => State::Unanswered,
        };
        // After a failover the other connections also lead to a server that is gone or demoted. If
        // this one is outdated, that is known already.
        if self.state == State::Reusable {
            primary.note_answer();
        } else if self.open.is_current(primary) {
            primary.suspect();
        }
        answer
            .map(sql::rows)
            .map_err(|error| Error::of_call(address, &error))
    }

    /// Rolls back the application's open transaction, and cancels its running statement if
    /// necessary. The connection counts towards the size of the pool until the server has done so,
    /// or for at least [`ROLLBACK_MAX`] unless it breaks.
    async fn roll_back(mut self, rollback: &str, has_timed_out: bool) {
        // A cancellation costs a new connection. On a slow network or a busy host, a fixed limit
        // would replace the connection after every use.
        let patience = CANCEL_AFTER.max(self.pool.supply.connect_time());
        let connector = &self.pool.connector;
        let mut limit = patience * CANCEL_WAITS;
        if !has_timed_out {
            limit = limit.max(connector.timeout);
        }
        let answer = async {
            match self.send_rollback(rollback, patience).await {
                // The transaction had failed, or the cancellation has hit the rollback itself.
                None => self.send_rollback("rollback", patience).await,
                row => row,
            }
        };
        let mut is_given_up = false;
        let terminated = async {
            // The connection may only be slow, so it is given up early only once a new login shows
            // that it can be replaced.
            sleep(limit).await;
            connector.next_login().await;
            is_given_up = true;
            if connector
                .reaper
                .terminate(self.open.backend, self.is_findable)
                .await
            {
                return;
            }
            // Only the cancel requests can end its statement.
            pending().await
        };
        let ended = timeout(ROLLBACK_MAX, connector.watch(before(terminated, answer))).await;
        self.state = match ended {
            Err(_) | Ok(Some(None)) => State::RollingBack,
            Ok(Some(Some(row))) if row.text(0) != Some("off") => {
                connector.primary.suspect();
                State::Unusable
            }
            Ok(_) if is_given_up => State::Unusable,
            Ok(_) => State::Reusable,
        };
    }

    /// Sends a rollback, and cancels the statement ahead of it if there is no answer within
    /// `patience`. Returns `None` if the rollback fails.
    ///
    /// The returned row says whether the server is read-only. The pool has to ask, because it does
    /// not see the errors of the application's statements.
    async fn send_rollback(&self, rollback: &str, mut patience: Duration) -> Option<Row> {
        let message = format!("{rollback}; show transaction_read_only");
        let mut call = pin!(self.open.client.simple_query(&message));
        loop {
            if let Ok(answer) = timeout(patience, &mut call).await {
                return sql::rows(answer.ok()?).pop();
            }
            // Through a pooler, a late cancellation could fail the next statement.
            self.open.mark_suspect();
            self.open.canceller.cancel().await;
            patience = CANCEL_AFTER * CANCEL_WAITS;
        }
    }
}

/// Returns the result of `work`, or `None` if `deadline` completes first.
async fn before<T>(deadline: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    let (mut deadline, mut work) = (pin!(deadline), pin!(work));
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => deadline.as_mut().poll(context).map(|()| None),
    })
    .await
}

impl Deref for Connection {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.open.client
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some((runtime, rollback)) = self.cleanup.take() {
            // Otherwise the next write would run inside that transaction, and succeed uncommitted.
            let connection = Self {
                open: Arc::clone(&self.open),
                pool: Arc::clone(&self.pool),
                state: State::RollingBack,
                is_findable: self.is_findable,
                cleanup: None,
                ticket: Arc::clone(&self.ticket),
            };
            runtime.spawn(connection.roll_back(rollback, self.state == State::TimedOut));
            return;
        }
        let supply = &self.pool.supply;
        let reaper = &self.pool.connector.reaper;
        let backend = self.open.backend;
        match self.state {
            State::Reusable => supply.give_back(Some(Arc::clone(&self.open))),
            State::Unusable => supply.give_back(None),
            State::Unanswered | State::TimedOut => {
                // The next heartbeat or read of the log must not wait for a slow commit.
                supply.give_back(None);
                reaper.add(Orphan {
                    backend,
                    may_interrupt: false,
                    place: None,
                    on_gone: None,
                    may_be_unmarked: false,
                });
            }
            State::RollingBack => {
                let place = Some(Place {
                    supply: Arc::clone(supply),
                    _ticket: Arc::clone(&self.ticket),
                });
                reaper.add(Orphan {
                    backend,
                    may_interrupt: true,
                    place,
                    on_gone: None,
                    may_be_unmarked: false,
                });
            }
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connection").field(&self.pool).finish()
    }
}
