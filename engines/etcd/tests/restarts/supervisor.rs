//! What docs/deploying.md tells a supervisor: signals, timeouts and exit statuses.

use crate::process::{Program, Settings};
use crate::topics::Topics;
use std::time::Duration;

/// A timeout that is longer than any test waits.
const HOUR: Duration = Duration::from_secs(3600);

/// Returns settings with which no session expires, so whatever is served again was handed over or
/// taken back.
fn settings() -> Settings {
    Settings {
        session: HOUR,
        open: Duration::ZERO,
        close: Duration::from_secs(60),
        ..Settings::for_program(Program::Current)
    }
}

#[test]
fn terminated_leader_hands_over_and_exits() {
    let mut topics = Topics::start(settings());
    let leader = topics.service.leader();
    assert_eq!(topics.service.end(leader, "TERM").code(), Some(0));
    let members = topics.service.cluster.members();
    assert_eq!(members.session_of(&topics.service.names[leader]), None);
    topics.check();
}

#[test]
fn broker_exits_although_no_other_is_ready() {
    let mut topics = Topics::start(Settings {
        // The unprepared handovers get the last 4 s before the reserve.
        close: Duration::from_secs(18),
        ..settings()
    });
    for index in [1, 2] {
        topics.service.end(index, "TERM");
    }
    topics.wait_served();
    topics.settings.open = HOUR;
    topics.start_broker(1);
    topics.start_broker(2);
    // The closing broker hands over unprepared, and reports that no successor has opened the
    // bundles.
    assert_eq!(topics.service.end(0, "TERM").code(), Some(1));
}

#[test]
fn broker_out_of_time_reports_it_and_others_take_over() {
    let mut topics = Topics::start(Settings {
        close: Duration::ZERO,
        ..settings()
    });
    assert_eq!(topics.service.end(1, "TERM").code(), Some(1));
    topics.check();
}

#[test]
fn successor_reclaims_the_bundles_of_a_killed_process() {
    let mut topics = Topics::start(Settings {
        predecessor_is_gone: true,
        ..settings()
    });
    let leader = topics.service.leader();
    let owned = topics.service.counters_of(leader);
    topics.service.end(leader, "KILL");
    topics.start_broker(leader);
    topics.wait_served();
    assert_eq!(topics.service.counters_of(leader), owned);
    topics.check();
}
