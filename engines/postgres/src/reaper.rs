//! Terminates the server process (*backend*) of a connection that was closed before the server
//! confirmed the end of its transaction. The server may never learn of the close, and the backend
//! would then keep its locks for hours.
//!
//! # Finding the backend
//!
//! On a direct connection, or through a TCP proxy, a backend is identified by its process ID and
//! start time. A pooler shares each backend among clients, so there a transaction takes an advisory
//! lock whose key identifies its connection. The client chooses the key, so it can find the
//! transaction even if `BEGIN` got no answer. A unique `application_name` would identify unfenced
//! transactions too, but PgBouncer would need a round trip to set it, and operators filter by that
//! name.
//!
//! A connection counts as direct if the process ID that the server announced at login matches that
//! of its backend. A weaker test decides whether to use `LISTEN` and a prepared statement for the
//! fencing check, because a mistake there cannot terminate another client's transaction.
//!
//! # When a backend is terminated
//!
//! | connection | what it can hold once its client is gone | when its backend is terminated |
//! | --- | --- | --- |
//! | the application's statements | any lock | at once |
//! | claims and `settle` | the locks of namespaces and gates, until the commit | at once, as they are cancelled anyway |
//! | appends, membership, writes of snapshots, schema upgrades, recovery | their locks until the commit, which needs no client | when it waits for its client |
//! | reads of the log, snapshots, members and load reports | read locks and a snapshot, while the result does not fit into the send buffer | when it waits for its client |
//!
//! The `deedbook` command makes only the calls in the last two rows. It cannot terminate backends
//! after it has exited, so connections for these calls always set `tcp_user_timeout` on the server.
//!
//! A closed connection in the first two rows counts towards the size of its pool until its backend
//! is gone, or until the server refuses the reaper's connection or query. A fixed delay would
//! either block the pool for too long, or let backends pile up on a stalled server.
//!
//! If a connection is still open but does not answer a rollback, its backend is terminated early
//! only after another login has succeeded. On a full server, the connection might otherwise be
//! impossible to replace. If the backend cannot be found or terminated, only a cancel request can
//! end its statement, so the client keeps sending those for 30 seconds.
//!
//! # Limits
//!
//! PostgreSQL cannot find and signal a backend atomically. If a pooler gives the backend to another
//! client between those steps, that client's transaction is terminated by mistake. Claiming a
//! bundle has the same race.
//!
//! If a connection breaks between its login and the answer to its first query, its backend is not
//! known yet, and is never terminated. Such a backend holds no locks.

use crate::backend::{self, Backend};
use crate::connector::{Connector, Open};
use crate::error::{Error, code};
use crate::pool::Pool;
use crate::queue::Ticket;
use crate::sql::{self, Row};
use crate::supply::Supply;
use deedbook::pending::Abandoned;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The initial backoff between attempts to terminate abandoned server processes. It doubles up to
/// [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The maximum number of closed connections that are remembered.
const CLOSED_MAX: usize = 256;

/// The marker that the reaper's query returns if any statement of this database role has run for
/// over a second. Replication streams do not count, because they are always active.
const SLOW: &str = "slow";

/// A server process (backend) whose connection has been given up, and which may still hold locks.
pub(crate) struct Orphan {
    pub(crate) backend: Backend,
    /// Whether the backend may be terminated while it runs a statement. If `false`, it is
    /// terminated only while it waits for its client, because a recovery has to finish, and a
    /// commit of the log must not be visible before a standby has it.
    pub(crate) may_interrupt: bool,
    /// Whether the backend may be running a statement that cannot be identified, as behind a
    /// pooler. It then counts as gone only once this role has no slow statement running.
    pub(crate) may_be_unmarked: bool,
    pub(crate) place: Option<Place>,
    /// Notified when the server no longer lists the backend.
    pub(crate) on_gone: Option<oneshot::Sender<()>>,
}

/// An abandoned backend's place in its pool. While this value lives, the backend counts towards the
/// size of the pool, so that a stalled server gets no further connection in its stead.
pub(crate) struct Place {
    pub(crate) supply: Arc<Supply>,
    pub(crate) _ticket: Arc<Ticket>,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.supply.give_back(None);
    }
}

/// Terminates the server processes of abandoned connections in the background, so that their locks
/// are released.
#[derive(Default)]
pub(crate) struct Reaper {
    /// The queue of the backends that the background task should terminate. It needs no bound,
    /// because each entry comes from a successful login, and none succeeds during an outage.
    queue: OnceLock<UnboundedSender<Orphan>>,
    /// Guards the backends of recently closed connections, which the reaper also terminates if they
    /// are still idle. The server can miss a close, and a TCP proxy would keep answering its
    /// keepalive probes.
    closed: Mutex<VecDeque<Backend>>,
}

impl Reaper {
    /// Starts the background task that terminates abandoned backends. If that cannot connect, as on
    /// a full server, it uses the pool `fallback`.
    pub(crate) fn start(connector: &Arc<Connector>, fallback: &Arc<Pool>, runtime: &Handle) {
        let (sender, mut queue) = unbounded_channel();
        let _ = connector.reaper.queue.set(sender);
        // Another role might not see the orphans, and so take them for gone.
        let fallback = if fallback.address().user() == connector.address.user() {
            Arc::downgrade(fallback)
        } else {
            Weak::new()
        };
        let connector = Arc::downgrade(connector);
        runtime.spawn(async move {
            while let Some(first) = queue.recv().await
                && let Some(connector) = connector.upgrade()
            {
                let sweep = Sweep {
                    connector,
                    fallback: Weak::clone(&fallback),
                    open: None,
                    orphans: vec![first],
                };
                sweep.finish(&mut queue).await;
            }
        });
    }

    pub(crate) fn note_closed(&self, backend: Backend) {
        if !backend.is_pooled() {
            let mut closed = self.closed.lock();
            closed.push_front(backend);
            closed.truncate(CLOSED_MAX);
        }
    }

    /// Terminates a backend. Returns true once it is gone, or false if the server does not allow
    /// that.
    pub(crate) async fn terminate(&self, backend: Backend, is_findable: bool) -> bool {
        let (on_gone, gone) = oneshot::channel();
        self.add(Orphan {
            backend,
            may_interrupt: true,
            may_be_unmarked: !is_findable,
            place: None,
            on_gone: Some(on_gone),
        });
        gone.await.is_ok()
    }

    pub(crate) fn add(&self, orphan: Orphan) {
        if let Some(queue) = self.queue.get() {
            let _ = queue.send(orphan);
        }
    }
}

/// One run of the reaper, which retries terminating abandoned backends until none is left.
struct Sweep {
    connector: Arc<Connector>,
    fallback: Weak<Pool>,
    /// The connection on which backends are terminated. It is newly opened, because the idle ones
    /// have often died together with the orphan's.
    open: Option<Open>,
    orphans: Vec<Orphan>,
}

impl Sweep {
    async fn finish(mut self, queue: &mut UnboundedReceiver<Orphan>) {
        let mut pause = PAUSE_MIN;
        loop {
            self.orphans
                .extend(std::iter::from_fn(|| queue.try_recv().ok()));
            // After `ROLLBACK_MAX` nobody waits, and the connection adds its orphan again.
            self.orphans.retain(|orphan| {
                !orphan
                    .on_gone
                    .as_ref()
                    .is_some_and(|it| orphan.may_be_unmarked && it.is_closed())
            });
            match self.terminate().await {
                Ok(found) => {
                    let found = BTreeSet::from_iter(found.iter().filter_map(|row| row.text(0)));
                    let is_gone = |orphan: &mut Orphan| {
                        let may_run = orphan.may_be_unmarked && found.contains(SLOW);
                        !may_run && !found.contains(&*orphan.backend.name())
                    };
                    let gone = self.orphans.extract_if(.., is_gone);
                    for on_gone in gone.filter_map(|orphan| orphan.on_gone) {
                        let _ = on_gone.send(());
                    }
                }
                // A hardened server has only its keepalive probes.
                Err(error) if error.has_code(code::DENIED) => self.orphans.clear(),
                // The pool must not grow on a server that accepts the login and then stalls.
                Err(Error::Unknown { .. }) => pause = PAUSE_MAX,
                Err(_) => {
                    self.free_places();
                    pause = PAUSE_MAX;
                }
            }
            if self.orphans.is_empty() && queue.is_empty() {
                return;
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Makes one attempt to terminate the abandoned backends. Returns the names of those that still
    /// existed.
    async fn terminate(&mut self) -> Result<Vec<Row>, Error> {
        let open = match self.open.take() {
            Some(open) => Ok(open),
            None => {
                // In a task of its own, a panic in the application's `password_from` fails one
                // round.
                let connector = Arc::clone(&self.connector);
                let attempt = tokio::spawn(async move { connector.connect().await });
                attempt.await.unwrap_or(Err(Abandoned.into()))
            }
        };
        if open.is_err() {
            // The fallback may be the pool in which the orphans have their places.
            self.free_places();
        }
        let statements = self.statements();
        let settings = sql::call_settings(self.connector.timeout);
        let address = &self.connector.address;
        let call = async {
            match open {
                Ok(open) => {
                    let answer = open
                        .client
                        .simple_query(&format!("{settings} {statements}"))
                        .await;
                    self.open = answer.is_ok().then_some(open);
                    answer
                        .map(sql::rows)
                        .map_err(|error| Error::of_call(address, &error))
                }
                Err(error) => {
                    let fallback = self.fallback.upgrade().ok_or(error)?;
                    fallback.run(&statements).await
                }
            }
        };
        let answer = timeout(self.connector.timeout, call).await;
        answer.unwrap_or_else(|_| Err(Error::timed_out(address)))
    }

    /// Stops counting the abandoned backends towards the size of their pools. While the server
    /// cannot be asked, callers should get its error, and not wait for a full pool.
    fn free_places(&mut self) {
        for orphan in &mut self.orphans {
            orphan.place = None;
        }
    }

    fn statements(&self) -> String {
        let orphans = || self.orphans.iter();
        let name = |orphan: &Orphan| orphan.backend.name();
        let all = sql::array(orphans().map(name));
        let interruptible = sql::array(orphans().filter(|orphan| orphan.may_interrupt).map(name));
        let closed = self.connector.reaper.closed.lock().clone();
        let closed = sql::array(closed.into_iter().map(Backend::name));
        let names = backend::names_query(orphans().any(|orphan| orphan.backend.is_pooled()));
        // After SET ROLE, only the role that logged in may see and end its own connections.
        format!(
            "set local role none; \
             select name, case when name = any ({interruptible}) or wait_event_type = 'Client' \
                 then pg_terminate_backend(pid) end \
             from ({names}) names join pg_stat_get_activity(null) using (pid) \
             where name = any ({all}) or name = any ({closed}) and state = 'idle' \
             union select '{SLOW}', null from pg_stat_get_activity(null) \
             where pg_get_userbyid(usesysid) = session_user and state = 'active' \
                 and backend_type = 'client backend' and query_start < now() - interval '1 s'"
        )
    }
}
