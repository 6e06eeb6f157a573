//! Fuzzes one protocol with inputs in any order. Hooks must run in order, each request must be
//! answered once and in time, and the broker must never claim a bundle that it has not acquired.

use super::bytes::Bytes;
use super::drafts::{BROKERS, NAMESPACES, broker, draft};
use deedbook::clock::Tick;
use deedbook::ids::{BundleId, Cuts, EntryId, Epoch, Fence, KeyRange, Namespace};
use deedbook::ids::{Position, SessionToken};
use deedbook::log::{AppendError, Appended, Doubt, Member, Members, Payload, Refusal, TailItem};
use deedbook::protocol::{Action, AtRandom, Config, Effect, Hook, HookId, HookResult, Input, Mine};
use deedbook::protocol::{Protocol, RegistryAnswer, Request, Ticket};
use deedbook::registry;
use deedbook::state::Entry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const STEPS_MAX: usize = 200;

/// Runs the bytes as inputs of a broker.
pub fn check(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mut driver = Driver::start();
    for _ in 0..STEPS_MAX {
        if bytes.is_empty() || driver.is_closed {
            break;
        }
        let input = driver.next_input(&mut bytes);
        driver.step(input);
    }
    // Whatever happened, all requests are answered in the end.
    driver.now = driver.now.after(Duration::from_secs(3_600));
    driver.step(Input::Wake);
    assert!(
        driver.open.is_empty(),
        "{:?} are never answered",
        driver.open
    );
}

struct Driver {
    protocol: Protocol,
    now: Tick,
    /// The newest position of the log.
    last: Position,
    members: Members,
    tickets: u64,
    open: BTreeMap<Ticket, Tick>,
    running: BTreeMap<HookId, Hook>,
    held: BTreeMap<BundleId, Fence>,
    /// The entries that the broker has appended and not yet read back.
    written: Vec<Arc<Entry>>,
    sessions: Vec<SessionToken>,
    requests: u64,
    is_closed: bool,
}

impl Driver {
    fn start() -> Self {
        let now = Tick::from_nanos(1_000_000_000_000);
        let placement = Box::new(AtRandom::new(1));
        let config = Config::default();
        let (protocol, _) = Protocol::start(broker("a"), config, placement, now);
        Self {
            protocol,
            now,
            last: Position::ZERO,
            members: Members::default(),
            tickets: 0,
            open: BTreeMap::new(),
            running: BTreeMap::new(),
            held: BTreeMap::new(),
            written: Vec::new(),
            sessions: Vec::new(),
            requests: 0,
            is_closed: false,
        }
    }

    fn next_input(&mut self, bytes: &mut Bytes<'_>) -> Input {
        match bytes.below(16) {
            0..=2 => self.entry(bytes),
            3 | 4 => match self.take_written(bytes) {
                Some(entry) => self.payload(Payload::Entry(entry)),
                None => self.entry(bytes),
            },
            5 => self.member(bytes),
            6 => Input::Tail(TailItem::CaughtUp {
                next: self.last.next(),
            }),
            7 => self.appended(bytes),
            8 | 9 => Input::Registry(self.registry(bytes)),
            10 | 11 => self.ask(bytes),
            12 | 13 => self.hook_done(bytes),
            14 => {
                let millis = u64::from(bytes.pair());
                self.now = self.now.after(Duration::from_millis(millis));
                Input::Wake
            }
            _ => self.rare_input(bytes),
        }
    }

    /// Chooses a rare input, such as a failed read, a close or a jump to a snapshot.
    fn rare_input(&mut self, bytes: &mut Bytes<'_>) -> Input {
        match bytes.below(8) {
            0 => Input::ReadFailed,
            1 => Input::Close {
                deadline: self.now.after(Duration::from_secs(bytes.byte().into())),
            },
            2 | 3 => {
                // The broker fell behind, and continues from a snapshot.
                let mut table = self.protocol.table().clone();
                for _ in 0..bytes.below(4) {
                    self.last = self.last.next();
                    let entry = draft(bytes, &table, self.last);
                    if table.apply(self.last, &entry).is_err() {
                        return Input::ReadFailed;
                    }
                }
                Input::Jumped(Box::new(table))
            }
            _ => Input::Wake,
        }
    }

    fn entry(&mut self, bytes: &mut Bytes<'_>) -> Input {
        let entry = draft(bytes, self.protocol.table(), self.last.next());
        self.payload(Payload::Entry(Arc::new(entry)))
    }

    fn payload(&mut self, payload: Payload) -> Input {
        self.last = self.last.next();
        if let Payload::Member(member) = &payload {
            self.members.apply(self.last, member);
        }
        Input::Tail(TailItem::Payload {
            position: self.last,
            payload,
        })
    }

    fn member(&mut self, bytes: &mut Bytes<'_>) -> Input {
        let living: Vec<SessionToken> = self.members.sessions().keys().copied().collect();
        let session = match living.is_empty() {
            true => SessionToken::new(1),
            false => living[bytes.below(living.len().min(256))],
        };
        let member = match bytes.below(8) {
            0 => Member::Opened,
            1 => Member::Left { session },
            2 => Member::Draining { session },
            3 => Member::Elected { session },
            _ => Member::Joined {
                broker: broker(bytes.pick(&BROKERS)),
            },
        };
        self.payload(Payload::Member(member))
    }

    fn take_written(&mut self, bytes: &mut Bytes<'_>) -> Option<Arc<Entry>> {
        let count = self.written.len().min(256);
        (count > 0).then(|| self.written.remove(bytes.below(count)))
    }

    fn appended(&mut self, bytes: &mut Bytes<'_>) -> Input {
        let count = self.written.len().min(256);
        let id = match count {
            0 => EntryId {
                session: SessionToken::new(1),
                counter: bytes.number_below(4),
            },
            count => self.written[bytes.below(count)].id(),
        };
        let result = match bytes.below(4) {
            0 => Ok(Appended {
                position: self.last.next(),
                already: false,
            }),
            1 => Err(Refusal::Fenced.into()),
            2 => Err(Refusal::Closed.into()),
            _ => Err(AppendError::Unknown(Doubt::NoAnswer)),
        };
        Input::Appended { id, result }
    }

    fn registry(&mut self, bytes: &mut Bytes<'_>) -> RegistryAnswer {
        let sent_at = self.now;
        let known = self.sessions.last().copied().unwrap_or_default();
        let failed = bytes.below(8) == 0;
        let error = || registry::Error::SessionLost { session: known };
        match bytes.below(5) {
            0 | 1 => {
                let me = Member::Joined {
                    broker: broker("a"),
                };
                self.last = self.last.next();
                self.members.apply(self.last, &me);
                let session = SessionToken::at(self.last);
                self.sessions.push(session);
                let result = if failed { Err(error()) } else { Ok(session) };
                RegistryAnswer::Registered { sent_at, result }
            }
            2 => RegistryAnswer::Renewed {
                sent_at,
                session: known,
                result: if failed { Err(error()) } else { Ok(()) },
            },
            3 => RegistryAnswer::Members {
                request: self.requests,
                result: if failed {
                    Err(error())
                } else {
                    Ok(self.members.clone())
                },
            },
            _ => RegistryAnswer::Campaigned {
                session: known,
                result: Ok((!failed).then(|| Epoch::at(self.last))),
            },
        }
    }

    fn ask(&mut self, bytes: &mut Bytes<'_>) -> Input {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let limit = Duration::from_millis(u64::from(bytes.pair()));
        let deadline = self.now.after(limit);
        self.open.insert(ticket, deadline);
        Input::Ask {
            ticket,
            request: self.request(bytes),
            deadline: Some(deadline),
        }
    }

    fn request(&self, bytes: &mut Bytes<'_>) -> Request {
        let namespace = Namespace::new(bytes.pick(&NAMESPACES)).expect("the namespace is valid");
        let expected = (bytes.below(8) == 0).then(|| Position::new(bytes.number_below(64)));
        let table = self.protocol.table();
        let known = table.row_count();
        let bundle = match known {
            0 => BundleId::new(namespace.clone(), KeyRange::FULL),
            known => {
                let row = table.rows().nth(usize::from(bytes.byte()) % known);
                row.expect("the index is below the count").0.clone()
            }
        };
        let destination = broker(bytes.pick(&BROKERS));
        let action = match bytes.below(12) {
            0 => {
                return Request::CreateNamespace {
                    namespace,
                    cuts: Cuts::even(KeyRange::FULL, 1 + u32::from(bytes.byte()) % 4),
                    expected,
                };
            }
            1 => {
                return Request::DeleteNamespace {
                    namespace,
                    expected,
                };
            }
            2 => return Request::Owner { bundle },
            3..=5 => {
                let key = u32::from(bytes.byte()) << 24;
                return Request::Locate { namespace, key };
            }
            6 => {
                return Request::Drain {
                    broker: destination,
                    expected: None,
                };
            }
            7 => Action::Assign { destination: None },
            8 => Action::Assign {
                destination: Some(destination),
            },
            9 => Action::Unload,
            10 => match Cuts::even(bundle.range(), 2) {
                Some(cuts) => Action::Split { cuts },
                None => Action::Unload,
            },
            _ => Action::Transfer { destination },
        };
        Request::Bundle {
            bundle,
            expected,
            action,
        }
    }

    fn hook_done(&mut self, bytes: &mut Bytes<'_>) -> Input {
        let ids: Vec<HookId> = self.running.keys().copied().collect();
        let Some(&id) = ids.get(bytes.below(ids.len().clamp(1, 256))) else {
            return Input::Wake;
        };
        let result = match bytes.below(4) {
            0 => HookResult::Failed,
            _ => HookResult::Done,
        };
        match self.running.remove(&id) {
            Some(Hook::Acquire { bundle, fence }) if result == HookResult::Done => {
                self.held.insert(bundle, fence);
            }
            Some(Hook::Release { bundle, .. }) => _ = self.held.remove(&bundle),
            _ => {}
        }
        Input::HookDone { id, result }
    }

    fn step(&mut self, input: Input) {
        let effects = self.protocol.step(self.now, input);
        for effect in effects {
            match effect {
                Effect::Append { entry, .. } => {
                    let again = self.written.iter().any(|other| other.id() == entry.id());
                    if !again {
                        self.written.push(entry);
                    }
                }
                Effect::ListMembers { request } => self.requests = request,
                Effect::RunHook { id, hook } => self.start_hook(id, hook),
                Effect::Answer { ticket, answer } => {
                    let asked = self.open.remove(&ticket);
                    assert!(asked.is_some(), "{ticket:?} is answered again: {answer:?}");
                }
                Effect::Closed(_) => self.is_closed = true,
                _ => {}
            }
        }
        let mut late = self.open.iter().filter(|(_, due)| **due < self.now);
        assert_eq!(late.next(), None, "a request is overdue");
        for (bundle, row) in self.protocol.table().rows() {
            if let Mine::Yes { fence } = self.protocol.is_mine(self.now, bundle) {
                assert_eq!(fence, row.fence);
                assert_eq!(
                    self.held.get(bundle),
                    Some(&fence),
                    "not acquired: {bundle}"
                );
            }
        }
    }

    fn start_hook(&mut self, id: HookId, hook: Hook) {
        let bundle = hook.bundle();
        let mut running = self.running.values();
        assert!(
            running.all(|other| other.bundle() != bundle),
            "two: {hook:?}"
        );
        let held = self.held.get(bundle);
        match &hook {
            Hook::Acquire { .. } => assert_eq!(held, None, "not released: {hook:?}"),
            Hook::Release { fence, .. } | Hook::Split { fence, .. } => {
                assert_eq!(held, Some(fence), "{hook:?}");
            }
        }
        self.running.insert(id, hook);
    }
}
