//! Walks bundles through every row of the transition tables in [`crate::state`].

use super::Transition::*;
use super::*;
use crate::ids::{Cuts, Epoch, Holder, KeyRange, Position, SessionToken};
use crate::state::{Body, Change, Entry};

/// A test fixture: a table under protocol version 2, with one namespace of two bundles.
struct Log {
    table: Table,
    halves: [BundleId; 2],
}

fn name(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

/// `a1` is the first session of broker `a`.
fn session(text: &str) -> Holder {
    let (broker, token) = text.split_at(1);
    Holder::new(name(broker), SessionToken::new(token.parse().unwrap()))
}

fn assigning(to: &BrokerId) -> Record {
    Record::Assigning {
        destination: to.clone(),
    }
}

fn owned(by: &str) -> Record {
    Record::Owned { owner: session(by) }
}

fn releasing(by: &str, to: Option<&BrokerId>) -> Record {
    Record::Releasing {
        source: session(by),
        destination: to.cloned(),
    }
}

const LEADER: &str = "l1";

impl Log {
    fn new() -> Self {
        let whole = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
        let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
        let halves = Vec::from_iter(whole.children(&cuts)).try_into().unwrap();
        let mut log = Self {
            table: Table::default(),
            halves,
        };
        log.append(LEADER, Body::RaiseRules { version: 2 }, &[]);
        let create = Body::CreateNamespace {
            namespace: whole.namespace().clone(),
            cuts: Some(cuts),
            applied: Position::ZERO,
        };
        log.append("x1", create, &[Created, Created]);
        log
    }

    /// Creates a log whose first bundle is owned by `a1`.
    fn owned() -> Self {
        let mut log = Self::new();
        log.own(0);
        log
    }

    fn own(&mut self, index: usize) {
        let a = &name("a");
        let to = Some(Destination::Broker(a));
        self.change("x1", &[index], Some(assigning(a)), &[Assigned { to }]);
        self.change("a1", &[index], Some(owned("a1")), &[Confirmed { owner: a }]);
    }

    #[track_caller]
    fn append(&mut self, author: &str, body: Body, expected: &[Transition<'_>]) {
        let entry = Entry {
            author: session(author),
            counter: 0,
            epoch: (author == LEADER).then_some(Epoch::new(1)),
            body,
        };
        let previous = self.table.offer(&self.halves[0]).cloned();
        let applied = self.table.apply(self.table.next(), &entry);
        let changes = applied.unwrap().unwrap().outcome.unwrap();
        let author = Some(&entry.author.broker);
        let decode = |change| Transition::decode(change, previous.as_ref(), author, &self.table);
        assert_eq!(Vec::from_iter(changes.iter().map(decode)), expected);
    }

    #[track_caller]
    fn change(&mut self, by: &str, parts: &[usize], next: Option<Record>, is: &[Transition<'_>]) {
        let changes = parts.iter().map(|index| Change {
            bundle: self.halves[*index].clone(),
            expected: Row::version_of(self.table.get(&self.halves[*index])),
            next: next.clone(),
        });
        self.append(by, Body::Changes(changes.collect()), is);
    }

    #[track_caller]
    fn step(&mut self, author: &str, next: Record, expected: Transition<'_>) {
        self.change(author, &[0], Some(next), &[expected]);
    }
}

#[test]
fn assignments_name_the_broker_that_lost_them() {
    let a = &name("a");
    let b = &name("b");
    let unassigned = Destination::UNASSIGNED;
    let [to_a, to_b] = [a, b].map(|broker| Some(Destination::Broker(broker)));
    let mut log = Log::new();
    log.step("x1", assigning(a), Assigned { to: to_a });
    log.step("a1", assigning(b), PassedOn { from: a, to: to_b });
    log.step("b1", Record::Free, PassedOn { from: b, to: None });
    log.step("x1", assigning(a), Assigned { to: to_a });
    let next = assigning(&unassigned.name());
    let to = Some(unassigned);
    log.step(LEADER, next, Reassigned { from: a, to });
    log.step(LEADER, assigning(b), Assigned { to: to_b });
    log.step(LEADER, Record::Free, Reassigned { from: b, to: None });
}

#[test]
fn offers_and_probes_are_distinguished() {
    let a = &name("a");
    let b = &name("b");
    let mut log = Log::owned();
    log.step("x1", assigning(b), Offered { from: a, to: b });
    log.step("b1", owned("a1"), Withdrawn);
    log.step("x1", assigning(&Destination::Probe.name()), ProbeSent);
    log.step("a1", owned("a1"), ProbeAnswered);
    log.step("a2", owned("a2"), Reclaimed { owner: a });
}

#[test]
fn releases_and_takeovers_are_distinguished() {
    let from = &name("a");
    let b = &name("b");
    for broker in [Some(b), None] {
        let to = broker.map(Destination::Broker);
        let next = broker.map_or(Record::Free, assigning);
        Log::owned().step(LEADER, next.clone(), TakenOver { from, to });
        for (author, end) in [
            ("a2", Released { from, to }),
            (LEADER, TakenOver { from, to }),
        ] {
            let mut log = Log::owned();
            log.step("x1", releasing("a1", broker), Releasing { from, to });
            log.step("a2", releasing("a2", broker), Reclaimed { owner: from });
            log.step(author, next.clone(), end);
        }
    }
}

#[test]
fn splits_are_decoded() {
    let mut log = Log::owned();
    let cuts = Cuts::even(log.halves[0].range(), 2).unwrap();
    let splitting = |by| Record::Splitting {
        source: Some(session(by)),
        cuts: cuts.clone(),
    };
    log.step("x1", splitting("a1"), SplitStarted);
    log.step("a1", owned("a1"), SplitCancelled);
    log.step("x1", splitting("a1"), SplitStarted);
    log.step("a2", splitting("a2"), SplitTakenOver);
    log.step(LEADER, splitting("b1"), SplitTakenOver);
    let child = Derived { owner: &name("b") };
    log.change("b1", &[0], Some(Record::Deleted), &[Split, child, child]);
    log.change(LEADER, &[0], None, &[Removed]);
}

#[test]
fn merges_name_the_other_part_and_the_result() {
    let mut log = Log::owned();
    let a = &name("a");
    log.own(1);
    let [left, right] = &log.halves.clone();
    let offers = [right, left].map(|with| MergeOffered { with });
    log.change("x1", &[0, 1], Some(assigning(a)), &offers);
    let into = &left.merged_with(right).unwrap();
    let merged = [Merged { into }, Merged { into }, Derived { owner: a }];
    log.change("a1", &[0, 1], Some(Record::Deleted), &merged);
}
