//! The conformance suite rejects each faulty engine, and names the rule that it breaks. `tests/tidy`
//! checks that no rule is missing here.

use super::engine::Fault::{self, *};
use super::engine::subject;
use deedbook::log::SessionEnd::{Closed, Expired};
use deedbook::testing::conformance::{self, Subject};
use std::panic::catch_unwind;

#[track_caller]
fn assert_rejects(test: fn(&Subject), fault: Fault, rule: &str) {
    let Err(panic) = catch_unwind(|| test(&subject(fault))) else {
        panic!("{fault:?} passes");
    };
    let message = panic.downcast_ref::<String>().unwrap();
    assert!(message.contains(rule), "{fault:?}: {message}");
}

#[test]
fn mistakes_in_retries_are_named() {
    let test = conformance::an_append_that_is_repeated_is_the_same_append;
    let rule = "positions start above zero";
    assert_rejects(test, CountsFromZero, rule);
    let rule = "a retry of a retained entry writes nothing, and gets the first position";
    assert_rejects(test, AppendsRetryAgain, rule);
    let rule = "an entry is a retry only if its whole id is already in the log";
    assert_rejects(test, TakesLowerCounterForRetry, rule);
    assert_rejects(test, DropsEntryWithLowerCounter, rule);
    let rule = "a log that declares `contiguous` skips no position";
    assert_rejects(test, UsesUpPositionForRetry, rule);
}

#[test]
fn mistakes_in_positions_are_named() {
    let test = conformance::positions_grow_and_none_is_given_twice;
    let rule = "each position is greater than all before it, also after a trim";
    assert_rejects(test, RestartsPositionsAfterTrim, rule);
    let rule = "a log that declares `contiguous` skips no position";
    assert_rejects(test, SkipsPositions, rule);
    let rule = "a trim changes neither the sessions nor the leader";
    assert_rejects(test, ForgetsMembersAtTrim, rule);
}

#[test]
fn mistakes_in_batches_are_named() {
    let test = conformance::a_batch_says_what_became_of_each_entry;
    let rule = "a batch has one result for each entry, in order";
    assert_rejects(test, ReversesBatchResults, rule);
}

#[test]
fn mistakes_in_guards_are_named() {
    let test = conformance::a_guard_that_does_not_hold_is_refused;
    let rule = "an append is refused as `Fenced` if its session or epoch has ended";
    assert_rejects(test, IgnoresGuards, rule);
    assert_rejects(test, AcceptsReplacedSession, rule);
    let rule = "a retry is acknowledged even if its guard no longer holds";
    assert_rejects(test, ChecksGuardBeforeId, rule);
    let rule = "a refused entry is not in the log";
    assert_rejects(test, WritesRefusedEntry, rule);
    let rule = "a log that declares `contiguous` skips no position";
    assert_rejects(test, UsesUpPositionForRefusal, rule);
}

#[test]
fn mistakes_in_limits_are_named() {
    let test = conformance::what_is_too_large_is_refused_and_the_largest_is_taken;
    let rule = "an entry is refused for its size exactly if `codec::encode` refuses it";
    assert_rejects(test, RefusesLargeEntries, rule);
}

#[test]
fn mistakes_in_readers_are_named() {
    let test = conformance::every_reader_sees_the_same;
    let rule = "a tail returns every record from its position on, once and in order";
    assert_rejects(test, StartsAfterPosition, rule);
    let rule = "`poll`, `poll_ready` and `replay` return the same records as `next`";
    assert_rejects(test, DropsRecordsInPoll, rule);
}

#[test]
fn mistakes_in_catching_up_are_named() {
    let test = conformance::a_tail_says_when_it_has_caught_up;
    let rule = "a tail returns `CaughtUp` once after each series of records";
    assert_rejects(test, RepeatsCaughtUp, rule);
    let rule = "the first `CaughtUp` follows all records that existed when the tail was opened";
    assert_rejects(test, CatchesUpAfterEachPage, rule);
    let rule = "`CaughtUp::next` is above the last record, and not above the next one";
    assert_rejects(test, CatchesUpBeyondEnd, rule);
    let rule = "`live_at` advances while the log is reachable, even if it is idle";
    assert_rejects(test, FreezesLiveAt, rule);
}

#[test]
fn mistakes_in_wakers_are_named() {
    let test = conformance::a_reader_that_waits_is_woken;
    let rule = "a tail that returns `Pending` wakes its waker for the next record";
    assert_rejects(test, DropsWaker, rule);
    assert_rejects(test, WakesOnlyForOwnAppends, rule);
}

#[test]
fn mistakes_in_snapshots_are_named() {
    let test = conformance::a_snapshot_is_read_as_it_was_written;
    let rule = "the newest snapshot has the horizon and the blocks that were written";
    assert_rejects(test, DropsEmptyBlocks, rule);
    assert_rejects(test, SortsBlocksAsText, rule);
    assert_rejects(test, KeepsSnapshotInConnection, rule);
    assert_rejects(test, CachesSnapshotAtConnect, rule);
    assert_rejects(test, DeletesBlocksAfterLostCommit, rule);
    let rule = "a reader of a replaced snapshot gets its remaining blocks, or `Unavailable`";
    assert_rejects(test, ReadsBlocksOfNewestSnapshot, rule);
}

#[test]
fn mistakes_in_commits_are_named() {
    let test = conformance::a_snapshot_that_is_not_committed_leaves_nothing_behind;
    let rule = "a snapshot is invisible until it is committed";
    assert_rejects(test, PublishesBeforeCommit, rule);
    let rule = "two attempts to write a snapshot share no blocks, even at one horizon";
    assert_rejects(test, StoresBlocksByHorizon, rule);
}

#[test]
fn mistakes_in_horizons_are_named() {
    let test = conformance::the_horizon_only_moves_forward;
    let rule = "a snapshot is refused as `Fenced` unless its epoch is the leader's";
    assert_rejects(test, IgnoresEpochAtCommit, rule);
    let rule = "a snapshot is refused as `Stale` unless it raises the horizon";
    assert_rejects(test, AcceptsStaleSnapshot, rule);
    let rule = "a snapshot beyond the end of the log is refused as `BeyondEnd`";
    assert_rejects(test, AcceptsHorizonBeyondEnd, rule);
    let rule = "`prepare_snapshot` returns no position beyond the end of the log";
    assert_rejects(test, PreparesBeyondEnd, rule);
}

#[test]
fn mistakes_in_trims_are_named() {
    let test = conformance::a_reader_that_fell_behind_is_told_where_to_go_on;
    let rule = "a retry of a retained entry writes nothing, and gets the first position";
    assert_rejects(test, ForgetsIdsAtTrim, rule);
    let rule = "a trim above the committed horizon is refused as `BeyondSnapshot`";
    assert_rejects(test, TrimsWithoutSnapshot, rule);
    let rule =
        "a trim keeps all records from its horizon on, and a tail can start there, even in a gap";
    assert_rejects(test, TrimsRecordAtHorizon, rule);
    assert_rejects(test, TrimsUpToFirstRecord, rule);
    let rule = "a reader of trimmed records gets `Trimmed`, and skips nothing";
    assert_rejects(test, SkipsTrimmedRecords, rule);
    assert_rejects(test, RemembersOnlyLastTrim, rule);
    assert_rejects(test, KnowsOnlyOwnTrims, rule);
    assert_rejects(test, ChecksTrimOnlyAtOpening, rule);
    assert_rejects(test, NoticesTrimOnlyByLaterRecord, rule);
}

#[test]
fn mistakes_in_tokens_are_named() {
    let test = conformance::tokens_grow_and_a_new_session_ends_the_earlier_one;
    let rule = "each session token is greater than all before it";
    assert_rejects(test, ReusesTokens, rule);
    let rule = "a registration ends the earlier session of its broker";
    assert_rejects(test, KeepsEarlierSession, rule);
    let rule = "a call ends no session other than the one that it names";
    assert_rejects(test, ClosesByName, rule);
    let rule = "a replaced session is neither `Expired` nor `Closed` while its lease may run";
    assert_rejects(test, ListsReplacedAs(Expired), rule);
    assert_rejects(test, ListsReplacedAs(Closed), rule);
}

#[test]
fn mistakes_in_leases_are_named() {
    let test = conformance::a_session_lives_while_it_is_renewed_and_never_again;
    let rule = "the TTL is at least `Limits::session_ttl_min`";
    assert_rejects(test, HasTtlBelowMinimum, rule);
    let rule = "a session lasts a whole TTL from its registration or last renewal";
    assert_rejects(test, ShortensLease(60), rule);
    assert_rejects(test, ShortensLease(95), rule);
    assert_rejects(test, IgnoresRenewals, rule);
    let rule = "a session that is not renewed ends";
    assert_rejects(test, NeverExpires, rule);
    assert_rejects(test, NeverExpiresDrainingSession, rule);
    assert_rejects(test, AddsRenewalToDeadline, rule);
    let rule = "`renew`, `campaign` and `drain` return `SessionLost` for an ended session";
    assert_rejects(test, RenewsEndedSession, rule);
    let rule = "a replaced session is neither `Expired` nor `Closed` while its lease may run";
    assert_rejects(test, ShortensReplacedLease, rule);
    let rule = "an expired session is not listed as `Closed`, nor a closed one as `Expired`";
    assert_rejects(test, ListsExpiryAsClosed, rule);
    let rule = "leadership ends with its session, so that another session can be elected";
    assert_rejects(test, KeepsExpiredLeader, rule);
}

#[test]
fn mistakes_in_expiry_are_named() {
    let test = conformance::expire_ends_only_the_given_session;
    let rule = "`expire` either does nothing, or ends a live session and lists it as `Expired`";
    assert_rejects(test, LeavesInsteadOfExpiring, rule);
}

#[test]
fn mistakes_in_departures_are_named() {
    let test = conformance::members_that_drain_or_leave_are_listed_so;
    let rule = "after `leave`, a session is neither `Expired` nor `Closed` while its lease may run";
    assert_rejects(test, ListsLeaveAsClosed, rule);
    let rule = "an expired session is not listed as `Closed`, nor a closed one as `Expired`";
    assert_rejects(test, ListsCloseAsExpired, rule);
    let rule = "a session is no longer listed after `leave` or `close_session`";
    assert_rejects(test, IgnoresClose, rule);
    let rule = "exactly the drained sessions and the guests are listed as draining";
    assert_rejects(test, IgnoresDrain, rule);
    let rule = "a session is listed with its own protocol version, or with none";
    assert_rejects(test, ListsNewestVersion, rule);
    assert_rejects(test, DropsAnnouncementsAtRenewal, rule);
    let rule = "a session is listed with its own complete metadata, or with none";
    assert_rejects(test, TruncatesMetadata, rule);
    let rule = "a replaced session is neither `Expired` nor `Closed` while its lease may run";
    assert_rejects(test, ExpiresSessionReplacedWithMetadata, rule);
}

#[test]
fn mistakes_in_leaders_are_named() {
    let test = conformance::there_is_one_leader_at_a_time;
    let rule = "no session is elected while another one leads";
    assert_rejects(test, DeposesLeader, rule);
    assert_rejects(test, ElectsWithoutTransaction, rule);
    let rule = "the member list names the leader and its epoch";
    assert_rejects(test, OmitsLeader, rule);
    let rule = "each epoch is greater than all before it";
    assert_rejects(test, ReusesEpochs, rule);
    let rule = "`resign` ends the given epoch, and no other";
    assert_rejects(test, ResignsAnyEpoch, rule);
}

#[test]
fn mistakes_in_records_are_named() {
    let test = conformance::members_stand_in_the_log;
    let rule = "the membership records in the log yield the listed sessions and leader";
    assert_rejects(test, RecordsMembersElsewhere, rule);
    let rule = "`Members::newest` is the position of the last membership record in the log";
    assert_rejects(test, ListsEndOfLogAsNewest, rule);
    assert_rejects(test, ListsForeignRevision, rule);
}

#[test]
fn mistakes_in_connections_are_named() {
    let test = conformance::writers_on_separate_connections_share_one_order;
    let rule = "all connections to a log have the same `id`";
    assert_rejects(test, HasIdPerConnection, rule);
    let rule = "a new connection writes no `Member::Opened`, which would end all sessions";
    assert_rejects(test, OpensLogAtEachConnection, rule);
}

#[test]
fn mistakes_in_outages_are_named() {
    let test = conformance::an_outage_longer_than_a_session_loses_nothing;
    let rule = "acknowledged entries survive an outage";
    assert_rejects(test, LosesEntriesInOutage, rule);
    let rule = "the registry and the tails of a server work again after an outage";
    assert_rejects(test, ClosesTailInOutage, rule);
}

#[test]
fn mistakes_in_restarts_are_named() {
    let test = conformance::an_outage_longer_than_a_session_loses_nothing;
    let rule =
        "after a restart, a session is neither `Expired` nor `Closed` while its lease may run";
    assert_rejects(test, ExpiresSessionsAtRestart, rule);
    assert_rejects(test, ForgetsRenewalsAtRestart, rule);
    let rule = "a session that is not renewed ends";
    assert_rejects(test, ForgetsTimersAtRestart, rule);
    let rule = "a committed snapshot survives a restart";
    assert_rejects(test, ForgetsSnapshotAtRestart, rule);
    let rule = "a reader of trimmed records gets `Trimmed`, and skips nothing";
    assert_rejects(test, ForgetsTrimAtRestart, rule);
    let rule = "each position is greater than all before it, also after a trim";
    assert_rejects(test, RestartsPositionsOfEmptyLog, rule);
}
