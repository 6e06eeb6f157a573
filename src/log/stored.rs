//! The stored form of payloads. It has its own types, so that the API can change without changing a
//! byte on disk.
//!
//! Every tag is permanent. New variants go to the end, and a changed layout becomes a new type
//! beside this one.

use serde::{Deserialize, Serialize};

/// A payload and the names that it introduces. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredRecordV1 {
    pub(super) introduced: Vec<StoredName>,
    pub(super) payload: StoredPayload,
}

/// The definition of a name in the dictionary, which gives it the next number of its kind. Stored;
/// keep stable.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum StoredName {
    Broker(String),
    Namespace(String),
    Bundle {
        namespace: u32,
        lower: u32,
        upper: u32,
    },
}

impl StoredName {
    /// Returns an upper bound for the name's encoded size, in bytes: the text, and room for a tag
    /// and three numbers.
    pub(super) fn bytes_max(&self) -> usize {
        let text = match self {
            Self::Broker(text) | Self::Namespace(text) => text.len(),
            Self::Bundle { .. } => 0,
        };
        text + 16
    }
}

/// The serialised form of an entry or a membership record. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StoredPayload {
    Entry(StoredEntry),
    Opened,
    Joined { broker: u32 },
    Draining { session: u64 },
    Left { session: u64 },
    Elected { session: u64 },
    Resigned { epoch: u64 },
}

/// The serialised form of an entry. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredEntry {
    pub(super) author: u32,
    pub(super) session: u64,
    pub(super) counter: u64,
    pub(super) epoch: Option<u64>,
    pub(super) body: StoredBody,
}

/// The serialised form of an entry's body. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StoredBody {
    Changes(Vec<StoredChange>),
    CreateNamespace {
        namespace: u32,
        cuts: Vec<u32>,
        applied: u64,
    },
    DeleteNamespace {
        namespace: u32,
        applied: u64,
    },
    EndNamespace {
        namespace: u32,
    },
    LeaderStarted,
    RaiseRules {
        version: u32,
    },
}

/// The serialised form of a change of one bundle. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredChange {
    pub(super) bundle: u32,
    pub(super) expected: u64,
    pub(super) next: Option<StoredState>,
}

/// The serialised form of a bundle's record. Stored, in snapshots too; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredState {
    Free,
    Assigning {
        destination: u32,
    },
    Owned {
        owner: u32,
        session: u64,
    },
    Releasing {
        source: u32,
        session: u64,
        destination: Option<u32>,
    },
    Splitting {
        source: Option<(u32, u64)>,
        cuts: Vec<u32>,
    },
    Deleted,
}
