//! A list of rows that grows without moving them.

use crate::ids::BundleId;
use crate::state::Row;
use prefetch_index::prefetch_index;

/// The index of the slot that stores a row. A bundle keeps it as long as it has a row.
pub(super) type SlotId = u32;

/// Numbered slots, each with a row or vacant.
///
/// The slots are stored in blocks. So a long list never copies itself to grow, and wastes no more
/// than one block.
#[derive(Clone, Debug, Default)]
pub(super) struct Slots(Vec<Vec<Slot>>);

/// A slot for a row. It takes exactly one line of the CPU cache.
#[derive(Clone, Debug)]
#[repr(align(64))]
struct Slot(Option<(BundleId, Row)>);

const _: () = assert!(
    size_of::<Slot>() == 64,
    "a row fits into one line of the cache"
);

/// How many slots a block has.
const BLOCK_SLOTS: usize = 1024;

/// How many slots a scan prefetches ahead. The CPU's own prefetcher stops at the end of each page.
const SCAN_AHEAD: SlotId = 24;

impl Slots {
    /// How many slots there are, including vacant ones.
    pub(super) fn len(&self) -> usize {
        let full = self.0.len().saturating_sub(1) * BLOCK_SLOTS;
        full + self.0.last().map_or(0, Vec::len)
    }

    /// Returns the bundle and row in `slot`, or `None` if the slot is vacant.
    #[inline]
    pub(super) fn get(&self, slot: SlotId) -> Option<&(BundleId, Row)> {
        let slot = slot as usize;
        self.0
            .get(slot / BLOCK_SLOTS)?
            .get(slot % BLOCK_SLOTS)?
            .0
            .as_ref()
    }

    /// Prefetches a slot into the CPU cache.
    #[inline]
    pub(super) fn prefetch(&self, slot: SlotId) {
        let slot = slot as usize;
        if let Some(block) = self.0.get(slot / BLOCK_SLOTS) {
            prefetch_index(block, slot % BLOCK_SLOTS);
        }
    }

    /// Prefetches the slot [`SCAN_AHEAD`] places after `slot`, for a sequential scan.
    #[inline]
    pub(super) fn prefetch_ahead(&self, slot: SlotId) {
        self.prefetch(slot.saturating_add(SCAN_AHEAD));
    }

    /// The content of a slot, which may be vacant.
    pub(super) fn get_mut(&mut self, slot: SlotId) -> Option<&mut Option<(BundleId, Row)>> {
        let slot = slot as usize;
        Some(
            &mut self
                .0
                .get_mut(slot / BLOCK_SLOTS)?
                .get_mut(slot % BLOCK_SLOTS)?
                .0,
        )
    }

    /// Appends a row in a new slot, and returns that slot, or `None` if slot numbers are exhausted.
    #[inline]
    pub(super) fn push(&mut self, bundle: BundleId, row: Row) -> Option<SlotId> {
        let slot = SlotId::try_from(self.len()).ok()?;
        match self.0.last() {
            Some(block) if block.len() < BLOCK_SLOTS => {}
            // Most tables are small, so the first block starts empty.
            None => self.0.push(Vec::new()),
            Some(_) => self.0.push(Vec::with_capacity(BLOCK_SLOTS)),
        }
        self.0.last_mut()?.push(Slot(Some((bundle, row))));
        Some(slot)
    }

    /// All rows, with their slots.
    pub(super) fn iter(&self) -> impl Iterator<Item = (SlotId, &BundleId, &Row)> {
        let slots = (0..).zip(self.0.iter().flatten());
        let slots = slots.inspect(|(id, _)| self.prefetch_ahead(*id));
        slots.filter_map(|(id, slot)| slot.0.as_ref().map(|(bundle, row)| (id, bundle, row)))
    }
}
