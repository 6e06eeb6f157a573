//! A hash that tells whether two tables are equal.

use crate::ids::{BundleId, Holder};
use crate::state::{Facts, Offer, Phase, Record, Row, State};
use siphasher::sip128::{Hasher128, SipHasher13};
use std::fmt;
use std::hash::{Hash, Hasher};

/// A hash of the whole table. It does not depend on the order of computation, and is the same in
/// every build and on every machine. It is not cryptographic.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Digest(u128);

impl Digest {
    /// Returns the digest extended by `items`, whose order does not matter. The result is
    /// comparable only within one process.
    #[cfg(feature = "sim")]
    pub(super) fn with(self, items: impl IntoIterator<Item = impl Hash>) -> Self {
        let hashes = items.into_iter().map(|item| {
            let mut hasher = DigestHasher::new(ItemKind::Extra);
            item.hash(&mut hasher.0);
            hasher.finish()
        });
        Self(hashes.fold(self.0, u128::wrapping_add))
    }

    /// The digest of the facts, rows and offers together.
    pub(super) fn compute<'a>(
        facts: &Facts,
        rows: impl Iterator<Item = (&'a BundleId, &'a Row)>,
        offers: impl Iterator<Item = (&'a BundleId, &'a Offer)>,
    ) -> Self {
        let rows = rows.map(|(bundle, row)| hash_row(bundle, row));
        let offers = offers.map(|(bundle, offer)| hash_offer(bundle, offer));
        // Addition is commutative, so the rows need not be sorted.
        let hashes = rows.chain(offers);
        Self(hashes.fold(hash_facts(facts), u128::wrapping_add))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The first byte of each hashed item, so that items of different kinds never have the same input.
/// Digests are compared across releases; keep the numbers stable.
#[derive(Clone, Copy)]
enum ItemKind {
    Row = 1,
    Facts = 2,
    Offer = 3,
    #[cfg(feature = "sim")]
    Extra = 4,
}

/// Hashes values with a fixed width, little-endian. `std::hash` would use the byte order of the
/// machine.
struct DigestHasher(SipHasher13);

impl DigestHasher {
    fn new(kind: ItemKind) -> Self {
        let mut hasher = Self(SipHasher13::new());
        (kind as u8).hash(&mut hasher.0);
        hasher
    }

    fn write_u64(&mut self, number: u64) -> &mut Self {
        self.0.write(&number.to_le_bytes());
        self
    }

    fn write_str(&mut self, text: &str) -> &mut Self {
        self.write_u64(u64::try_from(text.len()).unwrap_or(u64::MAX));
        self.0.write(text.as_bytes());
        self
    }

    fn write_holder(&mut self, holder: Option<&Holder>) -> &mut Self {
        match holder {
            None => self.write_u64(0),
            Some(holder) => self
                .write_u64(1)
                .write_str(holder.broker.as_str())
                .write_u64(holder.session.get()),
        }
    }

    fn finish(&self) -> u128 {
        self.0.finish128().as_u128()
    }
}

fn hash_row(bundle: &BundleId, row: &Row) -> u128 {
    let mut hasher = DigestHasher::new(ItemKind::Row);
    let range = bundle.range();
    hasher.write_str(bundle.namespace().as_str());
    hasher
        .write_u64(range.lower().into())
        .write_u64(range.upper().into());
    hasher
        .write_u64(row.version.get())
        .write_u64(row.fence.get());
    hasher.write_str(match row.record.state() {
        State::Init => "init",
        State::Free => "free",
        State::Assigning => "assigning",
        State::Owned => "owned",
        State::Releasing => "releasing",
        State::Splitting => "splitting",
        State::Deleted => "deleted",
    });
    hasher.write_holder(row.record.holder());
    let destination = row.record.destination();
    hasher.write_str(destination.map_or("", |destination| destination.as_str()));
    if let Record::Splitting { cuts, .. } = &row.record {
        for &cut in cuts.as_slice() {
            hasher.write_u64(cut.into());
        }
    }
    hasher.finish()
}

fn hash_offer(bundle: &BundleId, offer: &Offer) -> u128 {
    let mut hasher = DigestHasher::new(ItemKind::Offer);
    hasher.write_str(bundle.namespace().as_str());
    hasher.write_u64(bundle.range().lower().into());
    match offer {
        Offer::Transfer { destination } => hasher.write_u64(0).write_str(destination.as_str()),
        Offer::Merge { right } => hasher.write_u64(1).write_u64(right.range().upper().into()),
    };
    hasher.finish()
}

fn hash_facts(facts: &Facts) -> u128 {
    let mut hasher = DigestHasher::new(ItemKind::Facts);
    hasher
        .write_u64(facts.epoch.get())
        .write_u64(facts.floor.get())
        .write_u64(facts.rules_version.into());
    for (namespace, phase) in facts
        .namespaces
        .iter()
        .filter(|(name, _)| !name.is_signal())
    {
        hasher.write_str(namespace.as_str()).write_u64(match phase {
            Phase::Live => 0,
            Phase::BeingDeleted => 1,
        });
    }
    for (broker, session) in &facts.sessions {
        hasher.write_str(broker.as_str()).write_u64(session.get());
    }
    hasher.finish()
}
