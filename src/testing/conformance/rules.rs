//! The rules that the conformance suite checks, as the texts that a failing test prints.
//!
//! Each rule is documented on the trait method that it applies to, and `tests/log/contract` has an
//! engine that breaks it.

// Appends
pub(super) const POSITIONS_POSITIVE: &str = "positions start above zero";
pub(super) const POSITIONS_GROW: &str =
    "each position is greater than all before it, also after a trim";
pub(super) const CONTIGUOUS: &str = "a log that declares `contiguous` skips no position";
pub(super) const IDEMPOTENT: &str =
    "a retry of a retained entry writes nothing, and gets the first position";
pub(super) const ENTRY_IDS: &str = "an entry is a retry only if its whole id is already in the log";
pub(super) const BATCH_RESULTS: &str = "a batch has one result for each entry, in order";
pub(super) const GUARDS: &str =
    "an append is refused as `Fenced` if its session or epoch has ended";
pub(super) const RETRY_BEFORE_GUARD: &str =
    "a retry is acknowledged even if its guard no longer holds";
pub(super) const REFUSAL_IS_FINAL: &str = "a refused entry is not in the log";
pub(super) const ENTRY_LIMITS: &str =
    "an entry is refused for its size exactly if `codec::encode` refuses it";

// Reads
pub(super) const SAME_RECORDS: &str =
    "a tail returns every record from its position on, once and in order";
pub(super) const SAME_BY_ANY_METHOD: &str =
    "`poll`, `poll_ready` and `replay` return the same records as `next`";
pub(super) const CAUGHT_UP_ONCE: &str =
    "a tail returns `CaughtUp` once after each series of records";
pub(super) const CAUGHT_UP_AT_END: &str =
    "the first `CaughtUp` follows all records that existed when the tail was opened";
pub(super) const CAUGHT_UP_POSITION: &str =
    "`CaughtUp::next` is above the last record, and not above the next one";
pub(super) const LIVE_AT: &str =
    "`live_at` advances while the log is reachable, even if it is idle";
pub(super) const WAKER: &str = "a tail that returns `Pending` wakes its waker for the next record";

// Snapshots and trims
pub(super) const SNAPSHOT_UNCHANGED: &str =
    "the newest snapshot has the horizon and the blocks that were written";
pub(super) const SNAPSHOT_ATOMIC: &str = "a snapshot is invisible until it is committed";
pub(super) const SOURCE_ISOLATED: &str =
    "a reader of a replaced snapshot gets its remaining blocks, or `Unavailable`";
pub(super) const SINK_ISOLATED: &str =
    "two attempts to write a snapshot share no blocks, even at one horizon";
pub(super) const SNAPSHOT_FENCED: &str =
    "a snapshot is refused as `Fenced` unless its epoch is the leader's";
pub(super) const HORIZON_GROWS: &str =
    "a snapshot is refused as `Stale` unless it raises the horizon";
pub(super) const HORIZON_IN_LOG: &str =
    "a snapshot beyond the end of the log is refused as `BeyondEnd`";
pub(super) const PREPARED_IN_LOG: &str =
    "`prepare_snapshot` returns no position beyond the end of the log";
pub(super) const TRIM_NEEDS_SNAPSHOT: &str =
    "a trim above the committed horizon is refused as `BeyondSnapshot`";
pub(super) const TRIM_KEEPS_RECORDS: &str =
    "a trim keeps all records from its horizon on, and a tail can start there, even in a gap";
pub(super) const TRIM_KEEPS_MEMBERS: &str = "a trim changes neither the sessions nor the leader";
pub(super) const TRIMMED_IS_REPORTED: &str =
    "a reader of trimmed records gets `Trimmed`, and skips nothing";

// Sessions
pub(super) const TOKENS_GROW: &str = "each session token is greater than all before it";
pub(super) const ONE_SESSION_PER_BROKER: &str =
    "a registration ends the earlier session of its broker";
pub(super) const OTHER_SESSIONS_SPARED: &str =
    "a call ends no session other than the one that it names";
pub(super) const TTL_MIN: &str = "the TTL is at least `Limits::session_ttl_min`";
pub(super) const LEASE_LASTS: &str =
    "a session lasts a whole TTL from its registration or last renewal";
pub(super) const LEASE_ENDS: &str = "a session that is not renewed ends";
pub(super) const NEVER_REVIVED: &str =
    "`renew`, `campaign` and `drain` return `SessionLost` for an ended session";
pub(super) const REPLACED_MAY_SERVE: &str =
    "a replaced session is neither `Expired` nor `Closed` while its lease may run";
pub(super) const LEFT_MAY_SERVE: &str =
    "after `leave`, a session is neither `Expired` nor `Closed` while its lease may run";
pub(super) const ENDS_DIFFER: &str =
    "an expired session is not listed as `Closed`, nor a closed one as `Expired`";
pub(super) const DEPARTURE_LISTED: &str =
    "a session is no longer listed after `leave` or `close_session`";
pub(super) const EXPIRE: &str =
    "`expire` either does nothing, or ends a live session and lists it as `Expired`";
pub(super) const DRAINING_LISTED: &str =
    "exactly the drained sessions and the guests are listed as draining";
pub(super) const VERSION_LISTED: &str =
    "a session is listed with its own protocol version, or with none";
pub(super) const METADATA_LISTED: &str =
    "a session is listed with its own complete metadata, or with none";

// Leaders
pub(super) const ONE_LEADER: &str = "no session is elected while another one leads";
pub(super) const LEADER_LISTED: &str = "the member list names the leader and its epoch";
pub(super) const EPOCHS_GROW: &str = "each epoch is greater than all before it";
pub(super) const RESIGN: &str = "`resign` ends the given epoch, and no other";
pub(super) const LEADERSHIP_ENDS: &str =
    "leadership ends with its session, so that another session can be elected";

// Membership records
pub(super) const MEMBERS_RECORDED: &str =
    "the membership records in the log yield the listed sessions and leader";
pub(super) const NEWEST_RECORD: &str =
    "`Members::newest` is the position of the last membership record in the log";

// Connections
pub(super) const SAME_ID: &str = "all connections to a log have the same `id`";
pub(super) const CONNECTING_ENDS_NOTHING: &str =
    "a new connection writes no `Member::Opened`, which would end all sessions";
pub(super) const DURABLE: &str = "acknowledged entries survive an outage";
pub(super) const RECONNECTS: &str =
    "the registry and the tails of a server work again after an outage";
pub(super) const RESTART_KEEPS_LEASES: &str =
    "after a restart, a session is neither `Expired` nor `Closed` while its lease may run";
pub(super) const RESTART_KEEPS_SNAPSHOT: &str = "a committed snapshot survives a restart";
