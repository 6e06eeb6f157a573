//! Generates payloads of all kinds.

use crate::ids::{
    BrokerId, BundleId, Cuts, Epoch, Holder, KeyRange, Namespace, Position, SessionToken,
};
use crate::log::{Member, Payload};
use crate::state::{Body, Change, Entry, Record};
use proptest::collection::{btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use std::sync::Arc;

pub(super) fn number() -> impl Strategy<Value = u64> {
    // Every width that a stored number can have, and their edges.
    prop_oneof![
        0..=252_u64,
        65_530..=65_540_u64,
        u64::from(u32::MAX) - 3..=u64::from(u32::MAX) + 3,
        u64::MAX - 3..=u64::MAX,
        any::<u64>(),
    ]
}

pub(super) fn broker() -> impl Strategy<Value = BrokerId> {
    let name = prop_oneof!["[abc]", "[!-~]{1,255}", "[äöü€]{1,80}"];
    name.prop_map(|name| BrokerId::new(name).unwrap())
}

pub(super) fn namespace() -> impl Strategy<Value = Namespace> {
    let name = prop_oneof!["[ab]/[ab]", "[a-zA-Z0-9-]{1,127}/[a-zA-Z0-9-]{1,127}"];
    name.prop_map(|name| Namespace::new(name).unwrap())
}

pub(super) fn bundle() -> impl Strategy<Value = BundleId> {
    let range = (any::<u32>(), any::<u32>())
        .prop_filter_map("empty", |(a, b)| KeyRange::new(a.min(b), a.max(b)).ok());
    (namespace(), prop_oneof![Just(KeyRange::FULL), range])
        .prop_map(|(namespace, range)| BundleId::new(namespace, range))
}

pub(super) fn holder() -> impl Strategy<Value = Holder> {
    (broker(), number())
        .prop_map(|(broker, session)| Holder::new(broker, SessionToken::new(session)))
}

pub(super) fn cuts() -> impl Strategy<Value = Cuts> {
    btree_set(any::<u32>(), 1..9)
        .prop_map(|cuts| Cuts::new(cuts.into_iter().collect::<Vec<_>>()).unwrap())
}

pub(super) fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        Just(Record::Free),
        broker().prop_map(|destination| Record::Assigning { destination }),
        holder().prop_map(|owner| Record::Owned { owner }),
        (holder(), option::of(broker())).prop_map(|(source, destination)| Record::Releasing {
            source,
            destination
        }),
        (option::of(holder()), cuts())
            .prop_map(|(source, cuts)| Record::Splitting { source, cuts }),
        Just(Record::Deleted),
    ]
    // Unboxed, the nested generators overflow the stack of an unoptimised build.
    .boxed()
}

pub(super) fn change() -> impl Strategy<Value = Change> {
    (bundle(), number(), option::of(record())).prop_map(|(bundle, expected, next)| Change {
        bundle,
        expected: Position::new(expected),
        next,
    })
}

pub(super) fn body() -> impl Strategy<Value = Body> {
    prop_oneof![
        4 => vec(change(), 0..5).prop_map(Body::Changes),
        1 => (namespace(), option::of(cuts()), number()).prop_map(|(namespace, cuts, applied)| {
            Body::CreateNamespace { namespace, cuts, applied: Position::new(applied) }
        }),
        1 => (namespace(), number()).prop_map(|(namespace, applied)| {
            Body::DeleteNamespace { namespace, applied: Position::new(applied) }
        }),
        1 => namespace().prop_map(|namespace| Body::EndNamespace { namespace }),
        1 => Just(Body::LeaderStarted),
        1 => any::<u32>().prop_map(|version| Body::RaiseRules { version }),
    ]
    .boxed()
}

pub(super) fn payload() -> impl Strategy<Value = Payload> {
    let entry = (holder(), number(), option::of(number()), body()).prop_map(
        |(author, counter, epoch, body)| Entry {
            author,
            counter,
            epoch: epoch.map(Epoch::new),
            body,
        },
    );
    let session = || number().prop_map(SessionToken::new);
    let member = prop_oneof![
        Just(Member::Opened),
        broker().prop_map(|broker| Member::Joined { broker }),
        session().prop_map(|session| Member::Draining { session }),
        session().prop_map(|session| Member::Left { session }),
        session().prop_map(|session| Member::Elected { session }),
        number().prop_map(|epoch| Member::Resigned {
            epoch: Epoch::new(epoch)
        }),
    ];
    prop_oneof![
        4 => entry.prop_map(|entry| Payload::Entry(Arc::new(entry))),
        1 => member.prop_map(Payload::Member),
    ]
    .boxed()
}
