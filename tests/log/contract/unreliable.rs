//! A correct engine whose calls fail in the ways that brokers tolerate.

use super::engine::{Engine, Fault, TTL};
use crate::support::faulty_log::{
    Faults, FaultyLog, SinkResult, SourceResult, TailResult, intercept_reads,
};
use crate::support::remote::outage;
use deedbook::ids::{BrokerId, Epoch, Position, SessionToken};
use deedbook::log::{
    Append, AppendError, AppendRefused, AppendResult, EventLog, Indeterminate, Members,
    SnapshotError, SnapshotSink, TrimError,
};
use deedbook::pending::{self, Pending};
use deedbook::registry::{Error, Registration, Registry};
use deedbook::testing::conformance::Subject;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

const ADDRESS: &str = "test://store";
const KIND: ErrorKind = ErrorKind::ConnectionReset;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    /// The first two calls of each method fail without an effect, and again after each restart.
    ClosesConnections,
    /// Every third call of each method takes effect, but its answer is lost.
    LosesAnswers,
    /// The first answer to each append is lost, and the client sends it again by itself.
    RepeatsAppends,
}

#[derive(Clone, Debug)]
struct Client {
    engine: Engine,
    network: Network,
    /// How often each method was called since the last restart.
    calls: Arc<Mutex<BTreeMap<&'static str, u32>>>,
}

pub(super) fn subject(network: Network) -> Subject {
    let engine = Engine::new(Fault::Correct, TTL);
    let clock = engine.clock.clone();
    let client = Client {
        engine,
        network,
        calls: Arc::default(),
    };
    let restarted = client.clone();
    Subject::new(client.log(), Arc::new(client.clone()), move |time| {
        clock.advance(time)
    })
    .with_connections(move || client.log())
    .with_outages(move |time| {
        restarted.engine.restart(time);
        restarted.calls.lock().clear();
    })
}

impl Client {
    fn log(&self) -> Arc<dyn EventLog> {
        FaultyLog::new(Arc::new(self.engine.connect()), self.clone())
    }

    fn fails(&self, method: &'static str) -> bool {
        let mut calls = self.calls.lock();
        let count = calls.entry(method).or_default();
        *count += 1;
        match self.network {
            Network::ClosesConnections => *count <= 2,
            Network::LosesAnswers => *count % 3 == 1,
            Network::RepeatsAppends => false,
        }
    }

    fn call<T, E>(
        &self,
        method: &'static str,
        error: E,
        call: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        if !self.fails(method) {
            return call();
        }
        if self.network == Network::LosesAnswers {
            drop(call());
        }
        Err(error)
    }

    fn write<T, E: From<AppendError>>(
        &self,
        method: &'static str,
        call: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let error = match self.network {
            Network::LosesAnswers => AppendError::Unknown(Indeterminate::NoAnswer),
            _ => AppendError::Refused(AppendRefused::Unavailable {
                path: ADDRESS.into(),
                kind: KIND,
            }),
        };
        self.call(method, error.into(), call)
    }
}

fn unavailable() -> SnapshotError {
    SnapshotError::Unavailable {
        path: ADDRESS.into(),
        kind: KIND,
    }
}

impl Faults for Client {
    fn append(&self, log: &dyn EventLog, append: Append) -> Pending<AppendResult> {
        if self.network == Network::RepeatsAppends {
            drop(log.append(append.clone()));
        }
        pending::ready(self.write("append", || log.append(append).wait().unwrap()))
    }

    fn tail(&self, log: &dyn EventLog, from: Position) -> TailResult {
        let tail = self.call("tail", outage(), || log.tail(from))?;
        let client = self.clone();
        Ok(intercept_reads(tail, move |tail, timeout| {
            if client.fails("next") {
                Err(outage())
            } else {
                tail.next(timeout)
            }
        }))
    }

    fn snapshot(&self, log: &dyn EventLog) -> SourceResult {
        self.call("snapshot", unavailable(), || log.snapshot())
    }

    fn put_snapshot(&self, log: &dyn EventLog, horizon: Position, epoch: Epoch) -> SinkResult {
        let inner = self.call("put_snapshot", unavailable(), || {
            log.put_snapshot(horizon, epoch)
        })?;
        Ok(Box::new(Sink {
            client: self.clone(),
            inner,
            has_block: false,
        }))
    }

    fn trim(&self, log: &dyn EventLog, horizon: Position) -> Result<(), TrimError> {
        let error = TrimError::Unavailable {
            path: ADDRESS.into(),
            kind: KIND,
        };
        self.call("trim", error, || log.trim(horizon))
    }
}

#[derive(Debug)]
struct Sink {
    client: Client,
    inner: Box<dyn SnapshotSink>,
    has_block: bool,
}

impl SnapshotSink for Sink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        // If every third block failed, no longer snapshot could ever be written.
        if std::mem::replace(&mut self.has_block, true) {
            return self.inner.write_block(block);
        }
        self.client.call("write_block", unavailable(), || {
            self.inner.write_block(block)
        })
    }

    fn commit(self: Box<Self>) -> Result<(), SnapshotError> {
        let Self { client, inner, .. } = *self;
        client.call("commit", unavailable(), || inner.commit())
    }
}

impl Registry for Client {
    fn ttl(&self) -> Duration {
        self.engine.ttl
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.write("register", || self.engine.register(broker))
    }

    fn register_with_metadata(
        &self,
        broker: &BrokerId,
        registration: Registration,
        metadata: &str,
    ) -> Result<SessionToken, Error> {
        self.write("register_with_metadata", || {
            self.engine
                .register_with_metadata(broker, registration, metadata)
        })
    }

    fn members(&self) -> Result<Members, Error> {
        self.write("members", || self.engine.members())
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.write("campaign", || self.engine.campaign(session))
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.write("resign", || self.engine.resign(epoch))
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.write("renew", || self.engine.renew(session))
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.write("drain", || self.engine.drain(session))
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.write("leave", || self.engine.leave(session))
    }

    fn close_session(&self, session: SessionToken) -> Result<(), Error> {
        self.write("close_session", || self.engine.close_session(session))
    }

    fn expire(&self, session: SessionToken) -> Result<(), Error> {
        self.write("expire", || self.engine.expire(session))
    }
}
