//! The registry: sessions are leases, and a key names the leader.
//!
//! Each change is a transaction that also writes a record of the log. So all readers see members
//! come and go at the same place between the same entries. An expired lease writes nothing: the
//! next listing of the members notices it and writes that the session is over. A process that has
//! a session watches for that moment.

use crate::fault::Fault;
use crate::keys::{Keys, whole};
use crate::link::Link;
use crate::members::{LEASED, MemberKeys, REPLACED, named_session, write_end};
use crate::options::seconds;
use crate::record::{Terms, write_member};
use deedbook::ids::{BrokerId, Epoch, Position, SessionToken};
use deedbook::log::{AppendError, AppendRefused, Member, Members, SessionEnd};
use deedbook::registry::{Error, Registration, Registry};
use etcd_client::{
    Client, Compare, CompareOp, GetOptions, KeyValue, PutOptions, Txn, TxnOp, WatchFilterType,
    WatchOptions,
};
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// For how many session TTLs the cause of a session's end is kept.
const ENDS_KEPT_TTLS: u32 = 6;

/// After how many session TTLs the watch for expired leases is restarted: its server may have
/// failed silently.
const WATCH_TTLS: u32 = 6;

/// The registry of a cluster on etcd.
#[derive(Clone, Debug)]
pub(crate) struct EtcdRegistry {
    link: Arc<Link>,
    keys: Keys,
    /// The task that watches for expired leases, from the first session on. It ends with this.
    watcher: Arc<OnceLock<JoinSet<()>>>,
}

impl EtcdRegistry {
    pub(crate) fn new(link: Arc<Link>, keys: Keys) -> Self {
        Self {
            link,
            keys,
            watcher: Arc::default(),
        }
    }

    /// Runs a request on the threads of the connection, and waits for it on this thread.
    fn call<T, F>(&self, request: impl FnOnce(Self) -> F) -> Result<T, Error>
    where
        T: Clone + Send + 'static,
        F: Future<Output = Result<T, Problem>> + Send + 'static,
    {
        let answer = self.link.run(request(self.clone())).wait();
        let answer = answer.unwrap_or(Err(Problem::Fault(Fault::NoAnswer)));
        answer.map_err(|problem| match problem {
            Problem::Fault(fault) => fault.registry(self.link.address()),
            Problem::Lost(session) => Error::SessionLost { session },
        })
    }

    /// Makes the change that a membership record describes, for callers that keep their own leases.
    /// Returns the position of the record.
    pub(crate) fn write(&self, member: &Member) -> Result<Position, AppendError> {
        let at = |number: u64| Position::new(number);
        let written = match member {
            Member::Opened => return Err(AppendRefused::ReadOnly.into()),
            Member::Joined { broker } => {
                let joined = self.register(broker);
                joined.map(|session| Some(at(session.get())))
            }
            Member::Draining { session } => {
                let session = *session;
                self.call(|registry| registry.begin_to_drain(session))
                    .map(Some)
            }
            Member::Left { session } => {
                let session = *session;
                self.call(|registry| registry.go(session, SessionEnd::Unknown))
            }
            Member::Elected { session } => {
                let elected = self.campaign(*session);
                elected.map(|epoch| epoch.map(|epoch| at(epoch.get())))
            }
            Member::Resigned { epoch } => {
                let epoch = *epoch;
                self.call(|registry| registry.give_up(epoch))
            }
        };
        match written {
            Ok(Some(position)) => Ok(position),
            Err(Error::Unavailable(error)) => Err(error),
            Ok(None) | Err(_) => Err(AppendRefused::Fenced.into()),
        }
    }

    /// The session, if it is alive.
    async fn find(&self, session: SessionToken) -> Result<(BrokerId, KeyValue), Problem> {
        let token = self.keys.revision(session.get());
        let only = GetOptions::new().with_prefix().with_min_mod_revision(token);
        let only = only.with_max_mod_revision(token);
        let mut found = self.link.get(&self.keys.at("alive/"), &only).await?;
        let found = found.take_kvs().pop().ok_or(Problem::Lost(session))?;
        let broker = self
            .keys
            .broker("alive", found.key())
            .ok_or(Fault::Unreadable)?;
        Ok((broker, found))
    }

    fn is(&self, kind: &str, broker: &BrokerId, session: SessionToken) -> Compare {
        let token = self.keys.revision(session.get());
        Compare::mod_revision(self.keys.of(kind, broker), CompareOp::Equal, token)
    }

    /// Grants a lease that lasts this many session TTLs.
    async fn lease(&self, ttls: u32) -> Result<i64, Fault> {
        let ttl = whole(seconds(self.link.options().session_ttl * ttls));
        let grant = |client: Client| async move { client.lease_client().grant(ttl, None).await };
        Ok(self.link.ask(grant).await?.id())
    }

    /// Lists the members as soon as a lease expires, so that the log tells all brokers. Without
    /// this they learn it from their next list in turn.
    async fn watch_leases(self) {
        let options = self.link.options();
        loop {
            let watch = timeout(options.session_ttl * WATCH_TTLS, self.watch_once());
            if watch.await.is_ok() {
                sleep(options.attempt_timeout).await;
            }
        }
    }

    /// Ends with the watch.
    async fn watch_once(&self) -> Option<()> {
        let (_, login) = self.link.login(self.link.options().timeout).await.ok()?;
        let deletions = WatchOptions::new()
            .with_prefix()
            .with_filters([WatchFilterType::NoPut]);
        let mut watcher = login.client.watch_client();
        let watching = watcher.watch(self.keys.at("alive/"), Some(deletions));
        let mut stream = watching.await.ok()?;
        while !stream.message().await.ok()??.canceled() {
            self.clone().list().await.ok()?;
        }
        None
    }

    /// Leaves a key on the lease of the session that is about to be replaced. When it disappears,
    /// all brokers know that the old process has stopped serving, as if it had not been replaced.
    async fn watch_replaced_lease(&self, broker: &BrokerId) -> Result<(), Fault> {
        let found = self
            .link
            .get(&self.keys.of("alive", broker), &GetOptions::new())
            .await?;
        let Some(alive) = found.kvs().first() else {
            return Ok(());
        };
        let session = self.keys.session(alive);
        let put = |name: &str, word: &str, lease| {
            let key = self.keys.at(&format!("ended/{session}/{name}"));
            TxnOp::put(
                key,
                format!("{session} {word}"),
                Some(PutOptions::new().with_lease(lease)),
            )
        };
        let kept = self.lease(ENDS_KEPT_TTLS).await?;
        let both = Txn::new().and_then([
            put("replaced", REPLACED, kept),
            put("lease", LEASED, alive.lease()),
        ]);
        let write = |client: Client| {
            let both = both.clone();
            async move { client.kv_client().txn(both).await }
        };
        match self.link.ask(write).await {
            // It has expired meanwhile, which the next list records.
            Ok(_) | Err(Fault::NoLease) => Ok(()),
            Err(fault) => Err(fault),
        }
    }

    async fn begin(
        self,
        broker: BrokerId,
        registration: Registration,
        metadata: String,
    ) -> Result<SessionToken, Problem> {
        self.watch_replaced_lease(&broker).await?;
        // If the broker's last session has expired, that is written before its keys are replaced.
        self.clone().list().await?;
        let lease = self.lease(1).await?;
        let mark = self.keys.of("draining", &broker);
        let mark = if registration.is_guest {
            TxnOp::put(mark, "", None)
        } else {
            TxnOp::delete(mark, None)
        };
        let rules = registration.rules.to_string();
        // Writing the keys again removes them from the lease of an earlier session.
        let alive = PutOptions::new().with_lease(lease);
        let terms = Terms {
            when: Vec::new(),
            with: vec![
                TxnOp::put(self.keys.of("member", &broker), rules, None),
                TxnOp::put(self.keys.of("alive", &broker), metadata, Some(alive)),
                mark,
            ],
        };
        let name = format!("joined-{lease:016x}");
        let joined = write_member(
            &self.link,
            &self.keys,
            &name,
            Member::Joined { broker },
            terms,
        );
        let position = joined.await?.ok_or(Fault::Unreadable)?;
        Ok(SessionToken::at(position))
    }

    /// Writes that a session is over, if it is still the last one of its broker.
    async fn end(
        &self,
        broker: &BrokerId,
        session: SessionToken,
        how: SessionEnd,
    ) -> Result<Option<Position>, Fault> {
        let mut when = vec![self.is("member", broker, session)];
        if how == SessionEnd::Expired {
            let token = self.keys.revision(session.get());
            let alive = self.keys.of("alive", broker);
            when.push(Compare::mod_revision(alive, CompareOp::NotEqual, token));
        }
        let mut with = ["member", "alive", "draining"]
            .map(|kind| TxnOp::delete(self.keys.of(kind, broker), None))
            .to_vec();
        if let Some(value) = write_end(session, how) {
            let kept = PutOptions::new().with_lease(self.lease(ENDS_KEPT_TTLS).await?);
            with.push(TxnOp::put(self.keys.of("ended", broker), value, Some(kept)));
        }
        let name = format!("left-{session}");
        let member = Member::Left { session };
        let left = write_member(&self.link, &self.keys, &name, member, Terms { when, with });
        left.await
    }

    async fn list(self) -> Result<Members, Problem> {
        loop {
            let found = MemberKeys::read(&self.link, &self.keys).await?;
            let lost = found.expired();
            if lost.is_empty() {
                return Ok(found.members());
            }
            for (session, broker) in lost {
                match self.end(broker, *session, SessionEnd::Expired).await {
                    // The next broker that can write notes it in the log.
                    Err(Fault::Denied | Fault::Full) => return Ok(found.members()),
                    ended => ended?,
                };
            }
        }
    }

    async fn keep(self, session: SessionToken) -> Result<(), Problem> {
        let (_, alive) = self.find(session).await?;
        let lease = alive.lease();
        let renew = |client: Client| async move {
            // Opening the stream renews the lease once, and no more is needed.
            client.lease_client().keep_alive(lease).await.map(drop)
        };
        match self.link.ask(renew).await {
            Err(Fault::NoLease) => Err(Problem::Lost(session)),
            renewed => Ok(renewed?),
        }
    }

    async fn elect(self, candidate: SessionToken) -> Result<Option<Epoch>, Problem> {
        let (broker, _) = self.find(candidate).await?;
        let key = self.keys.at("leader");
        let found = self.link.get(&key, &GetOptions::new()).await?;
        let seen = found
            .header()
            .map_or(0, etcd_client::ResponseHeader::revision);
        let leader = found.kvs().first();
        if let Some(leader) = leader {
            match self.find(named_session(leader)?).await {
                Ok(_) => return Ok(None),
                Err(Problem::Lost(_)) => {}
                Err(problem) => return Err(problem),
            }
        }
        let replaced = leader.map_or(0, KeyValue::mod_revision);
        let terms = Terms {
            when: vec![
                Compare::mod_revision(key.clone(), CompareOp::Equal, replaced),
                self.is("alive", &broker, candidate),
            ],
            with: vec![TxnOp::put(key, format!("{candidate} {broker}"), None)],
        };
        // A session may be elected several times, but only once after this read.
        let name = format!("elected-{candidate}-{seen}");
        let member = Member::Elected { session: candidate };
        let elected = write_member(&self.link, &self.keys, &name, member, terms).await?;
        if elected.is_none() {
            // Another session was faster, or this one is over.
            self.find(candidate).await?;
        }
        Ok(elected.map(Epoch::at))
    }

    async fn begin_to_drain(self, session: SessionToken) -> Result<Position, Problem> {
        let (broker, _) = self.find(session).await?;
        let terms = Terms {
            when: vec![self.is("alive", &broker, session)],
            with: vec![TxnOp::put(self.keys.of("draining", &broker), "", None)],
        };
        let name = format!("draining-{session}");
        let member = Member::Draining { session };
        let drains = write_member(&self.link, &self.keys, &name, member, terms).await?;
        drains.ok_or(Problem::Lost(session))
    }

    async fn give_up(self, epoch: Epoch) -> Result<Option<Position>, Problem> {
        let key = self.keys.at("leader");
        let terms = Terms {
            when: vec![Compare::mod_revision(
                key.clone(),
                CompareOp::Equal,
                self.keys.revision(epoch.get()),
            )],
            with: vec![TxnOp::delete(key, None)],
        };
        let name = format!("resigned-{epoch}");
        let member = Member::Resigned { epoch };
        Ok(write_member(&self.link, &self.keys, &name, member, terms).await?)
    }

    async fn go(self, session: SessionToken, how: SessionEnd) -> Result<Option<Position>, Problem> {
        match self.find(session).await {
            Ok((broker, alive)) => {
                let left = self.end(&broker, session, how).await?;
                let lease = alive.lease();
                let revoke =
                    |client: Client| async move { client.lease_client().revoke(lease).await };
                // A successor may have put a key on the lease, whose end tells all brokers that
                // the process has stopped serving. A lease that is not revoked expires by itself.
                if how.proves_silence() {
                    let _ = self.link.ask(revoke).await;
                }
                Ok(left)
            }
            Err(Problem::Lost(_)) => Ok(None),
            Err(problem) => Err(problem),
        }
    }
}

/// Why a request to the registry failed.
#[derive(Clone, Copy, Debug)]
enum Problem {
    Fault(Fault),
    Lost(SessionToken),
}

impl From<Fault> for Problem {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl Registry for EtcdRegistry {
    fn ttl(&self) -> Duration {
        self.link.options().session_ttl
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.register_with(broker, Registration::default())
    }

    fn register_with(
        &self,
        broker: &BrokerId,
        registration: Registration,
    ) -> Result<SessionToken, Error> {
        self.register_with_metadata(broker, registration, "")
    }

    fn register_with_metadata(
        &self,
        broker: &BrokerId,
        registration: Registration,
        metadata: &str,
    ) -> Result<SessionToken, Error> {
        let (broker, metadata) = (broker.clone(), metadata.to_owned());
        let session = self.call(|registry| registry.begin(broker, registration, metadata))?;
        self.watcher.get_or_init(|| {
            let (mut task, keys) = (JoinSet::new(), self.keys.clone());
            let watch = Self::new(Arc::clone(&self.link), keys).watch_leases();
            task.spawn_on(watch, self.link.handle());
            task
        });
        if registration.is_guest {
            // The mark is there already; this writes the record about it.
            self.drain(session)?;
        }
        Ok(session)
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.call(|registry| registry.keep(session))
    }

    fn members(&self) -> Result<Members, Error> {
        self.call(Self::list)
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.call(|registry| registry.elect(session))
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        let drains = self.call(|registry| registry.begin_to_drain(session));
        drains.map(drop)
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.call(|registry| registry.give_up(epoch)).map(drop)
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.call(|registry| registry.go(session, SessionEnd::Unknown))
            .map(drop)
    }

    fn close_session(&self, session: SessionToken) -> Result<(), Error> {
        self.call(|registry| registry.go(session, SessionEnd::Closed))
            .map(drop)
    }
}
