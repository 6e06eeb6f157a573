//! From the manual: the map of slots that a broker gives to its clients.

use deedbook::state::{Record, View};
use deedbook::{Channel, KeyRange, Namespace, Position};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The protocol has 2^14 slots, and deedbook has 2^32 keys.
const KEYS_PER_SLOT: u32 = 1 << 18;

/// Returns the first key of a slot. Pass it to `route_key_within` for every request.
pub(crate) fn key_of(slot: u32) -> u32 {
    slot * KEYS_PER_SLOT
}

/// Returns the slots whose first key is in the range.
fn slots_of(range: KeyRange) -> RangeInclusive<u32> {
    range.lower().div_ceil(KEYS_PER_SLOT)..=range.last() / KEYS_PER_SLOT
}

pub(crate) struct SlotMap {
    pub(crate) version: Position,
    pub(crate) addresses: Vec<(RangeInclusive<u32>, String)>,
}

pub(crate) async fn slot_map<T>(
    channel: &Channel<T>,
    namespace: &Namespace,
    own_address: &str,
) -> SlotMap {
    // A bundle is free after an `unload`, and needs an owner before it can be listed.
    let place_free = channel.read(|table| {
        let rows = table.rows_of(namespace);
        let free = rows.filter(|(_, row)| row.record == Record::Free);
        channel.on_all(free.map(|(bundle, _)| bundle.clone()))
    });
    let _ = place_free.within(Duration::from_secs(2)).place().await;

    let members = channel.members();
    channel.read(|table| {
        let mut addresses = Vec::new();
        for (bundle, row) in table.rows_of(namespace) {
            let slots = slots_of(bundle.range());
            if row.record == Record::Deleted || slots.is_empty() {
                continue;
            }
            let holder = row.record.holder().map(|holder| &holder.broker);
            let address = match row.record.destination().or(holder) {
                Some(owner) if members.session_of(owner).is_some() => members.address_of(owner),
                // No live broker has the bundle. This one will redirect, or ask for a retry.
                _ => own_address,
            };
            addresses.push((slots, address.to_owned()));
        }
        let version = channel.version_of(namespace);
        SlotMap { version, addresses }
    })
}
