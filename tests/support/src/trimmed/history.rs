//! A log on any engine in which one bundle moves at known times.

use deedbook::clock::UnixTime;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{BrokerId, Epoch, Holder, Position, SessionToken};
use deedbook::log::{Append, Guard, Member, MemberLog};
use deedbook::state::{Body, Change, Entry, Record};
use std::sync::Arc;

pub const BUNDLE: &str = "t/n/0x00000000_0xffffffff";

/// The start of the history, 2025-06-01 00:00:00 UTC, in Unix seconds.
const MIDNIGHT: u64 = 1_748_736_000;

/// A completed move.
#[derive(Clone, Debug)]
pub struct Move {
    pub owner: String,
    pub fence: u64,
    /// The position of the move's last step.
    pub position: Position,
    /// The time of all steps of the move, as the command prints it in JSON.
    pub time: String,
}

/// Two brokers that pass [`BUNDLE`] back and forth, one second apart. `a:1` leads.
pub struct History {
    log: Arc<dyn MemberLog>,
    /// The owner, and the other broker.
    brokers: [Holder; 2],
    epoch: Epoch,
    counter: u64,
    seconds: u64,
    version: Position,
}

impl History {
    /// Creates the bundle, and gives it to `a:1`.
    pub fn new(log: Arc<dyn MemberLog>) -> Self {
        let write = |member| log.append_member(member).wait().unwrap().unwrap().position;
        let [a, b] = ["a:1", "b:1"].map(|name| {
            let broker = BrokerId::new(name).unwrap();
            Holder::new(
                broker.clone(),
                SessionToken::at(write(Member::Joined { broker })),
            )
        });
        let epoch = Epoch::at(write(Member::Elected { session: a.session }));
        let mut history = Self {
            log,
            brokers: [a.clone(), b],
            epoch,
            counter: 0,
            seconds: 0,
            version: Position::ZERO,
        };
        let create = Body::CreateNamespace {
            namespace: "t/n".parse().unwrap(),
            cuts: None,
            applied: history.write(&a, Some(epoch), Body::LeaderStarted),
        };
        history.version = history.write(&a, None, create);
        history.assign(&a, &a);
        history
    }

    /// Moves the bundle to the other broker.
    pub fn transfer(&mut self) -> Move {
        self.seconds += 1;
        self.brokers.reverse();
        let [to, from] = self.brokers.clone();
        let releasing = Record::Releasing {
            source: from.clone(),
            destination: Some(to.broker.clone()),
        };
        self.change(&from, releasing);
        self.assign(&from, &to)
    }

    /// Removes all moves so far, and leaves the table as it is. That takes two compactions, because
    /// files and PostgreSQL keep the previous snapshot.
    pub fn trim(&mut self) {
        let [owner, _] = self.brokers.clone();
        for _ in 0..2 {
            // A compaction needs something new.
            self.write(&owner, None, Body::Changes(Vec::new()));
            self.compact(End::CaughtUp);
        }
    }

    pub fn compact(&self, end: End) {
        Attempt::new(self.log.clone(), self.epoch, end, Config::default())
            .run()
            .unwrap();
    }

    fn assign(&mut self, author: &Holder, to: &Holder) -> Move {
        let destination = to.broker.clone();
        let assigned = self.change(author, Record::Assigning { destination });
        Move {
            owner: to.broker.to_string(),
            fence: assigned.get(),
            position: self.change(to, Record::Owned { owner: to.clone() }),
            time: format!(
                "2025-06-01T00:{:02}:{:02}Z",
                self.seconds / 60,
                self.seconds % 60
            ),
        }
    }

    fn change(&mut self, author: &Holder, next: Record) -> Position {
        let change = Change {
            bundle: BUNDLE.parse().unwrap(),
            expected: self.version,
            next: Some(next),
        };
        self.version = self.write(author, None, Body::Changes(vec![change]));
        self.version
    }

    fn write(&mut self, author: &Holder, epoch: Option<Epoch>, body: Body) -> Position {
        let time = UnixTime::new(MIDNIGHT + self.seconds);
        self.counter = Entry::next_counter(self.counter, Some(time));
        let entry = Arc::new(Entry {
            author: author.clone(),
            counter: self.counter,
            epoch,
            body,
        });
        let guard = Guard::None;
        let appended = self.log.append(Append { entry, guard }).wait().unwrap();
        appended.unwrap().position
    }
}
