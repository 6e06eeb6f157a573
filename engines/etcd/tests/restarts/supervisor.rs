//! What docs/deploying.md tells a supervisor: signals, timeouts and exit statuses.

use crate::process::{Program, Settings};
use crate::world::World;
use std::time::Duration;

/// Longer than any test waits.
const HOUR: Duration = Duration::from_secs(3600);

/// No session expires here, so whatever is served again was handed over or taken back.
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
    let mut world = World::start(settings());
    let leader = world.leader();
    assert_eq!(world.processes[leader].terminate().code(), Some(0));
    let members = world.cluster.registry().members().unwrap();
    assert_eq!(members.session_of(&world.names[leader]), None);
    world.check();
}

#[test]
fn broker_exits_although_no_other_is_ready() {
    let mut world = World::start(Settings {
        // The unprepared handovers get the last 4 s before the reserve.
        close: Duration::from_secs(18),
        ..settings()
    });
    for index in [1, 2] {
        world.processes[index].terminate();
    }
    world.wait_served();
    world.settings.open = HOUR;
    world.start_again(1);
    world.start_again(2);
    // It hands over unprepared, and reports that no successor has opened the bundles.
    assert_eq!(world.processes[0].terminate().code(), Some(1));
}

#[test]
fn broker_out_of_time_reports_it_and_others_take_over() {
    let mut world = World::start(Settings {
        close: Duration::ZERO,
        ..settings()
    });
    assert_eq!(world.processes[1].terminate().code(), Some(1));
    world.check();
}

#[test]
fn successor_reclaims_the_bundles_of_a_killed_process() {
    let mut world = World::start(Settings {
        predecessor_is_gone: true,
        ..settings()
    });
    let leader = world.leader();
    let topics = world.topics_of(leader);
    world.processes[leader].kill();
    world.start_again(leader);
    world.wait_served();
    assert_eq!(world.topics_of(leader), topics);
    world.check();
}
