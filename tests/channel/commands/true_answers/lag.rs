//! Commands of a guest that lags, jumps to a snapshot, or cannot write.

use super::*;

#[test]
fn steered_command_acts_although_an_old_table_shows_its_goal() {
    for (command, has_goal) in STEERED {
        let scene = Scene::new();
        scene.run(command);
        scene.stop_reading();
        scene.run(to_red);
        scene.result(command(scene.caller.on(&whole()))).unwrap();
        assert!(has_goal(&scene));
    }
}

#[test]
fn resume_acts_although_an_old_table_shows_the_bundle_as_served() {
    let scene = Scene::new();
    scene.stop_reading();
    scene.run(suspend);
    scene.result(scene.caller.on(&whole()).resume()).unwrap();
    assert_eq!(scene.state(), State::Owned);
}

#[test]
fn unload_does_not_succeed_with_an_unload_that_ended_before_the_call() {
    let scene = Scene::new();
    scene.hooks.hold();
    let earlier = scene.red.unload(&whole());
    until(|| scene.hooks.are_running());
    scene.stop_reading();
    scene.hooks.finish();
    earlier.wait_result().unwrap();
    scene.run(to_red);
    assert_superseded(scene.result(scene.caller.unload(&whole())));
}

#[test]
fn duplicate_does_not_succeed_with_a_transfer_that_was_undone_before_the_call() {
    let scene = Scene::new();
    scene.stop_reading();
    let first = scene.caller.transfer(&whole(), &name("blue"));
    until(|| scene.owner() == Some(name("blue")));
    scene.run(to_red);
    assert_superseded(scene.result(scene.caller.transfer(&whole(), &name("blue"))));
    first.wait_result().unwrap();
}

#[test]
fn delete_does_not_take_an_earlier_deletion_for_its_own() {
    let scene = Scene::new();
    let namespace = whole().namespace().clone();
    scene.stop_reading();
    let deleted = scene.red.delete_namespace(&namespace);
    scene.wait(deleted).unwrap();
    let created = scene.red.create_namespace(&namespace, None);
    created.wait_result().unwrap();
    assert_conflict(scene.result(scene.caller.delete_namespace(&namespace)));
    assert_eq!(scene.state(), State::Free);
}

#[test]
fn split_does_not_take_other_children_in_a_snapshot_for_its_own() {
    let scene = Scene::new();
    let [halves, thirds] = [2, 3].map(|parts| Cuts::even(whole().range(), parts).unwrap());
    scene.hooks.hold();
    let earlier = scene.red.split(&whole(), halves.clone());
    until(|| scene.hooks.are_running());
    scene.stop_reading();
    let split = scene.caller.split(&whole(), halves.clone());
    scene.hooks.finish();
    earlier.wait_result().unwrap();
    let children = Vec::from_iter(whole().children(&halves));
    let merged = scene.red.merge(&children[0], &children[1]);
    merged.wait_result().unwrap();
    scene.red.split(&whole(), thirds).wait_result().unwrap();
    compact(&scene.cluster, &scene.red);
    assert_superseded(scene.result(split));
}

#[test]
fn condition_is_not_met_by_an_old_table() {
    for (command, _) in STEERED {
        let scene = Scene::new();
        let seen = scene.version();
        scene.stop_reading();
        scene.run(to_blue);
        scene.run(to_red);
        let current = scene.version();
        assert_conflict(scene.result(command(scene.caller.on(&whole()).expecting(seen))));
        assert_eq!(scene.caller.row(&whole()).unwrap().version, current);
    }
}

#[test]
fn only_one_of_two_commands_that_expect_a_version_succeeds() {
    for (command, _) in STEERED {
        for (rival, has_goal) in STEERED {
            let scene = Scene::new();
            let seen = scene.version();
            scene.link.lock().held = Some(Vec::new());
            let loser = command(scene.caller.on(&whole()).expecting(seen));
            until(|| scene.link.lock().has_held_entries());
            let winner = rival(scene.red.on(&whole()).expecting(seen));
            winner.wait_result().unwrap();
            scene.link.lock().deliver(&scene.cluster);
            assert_conflict(loser.wait_result());
            assert!(has_goal(&scene));
        }
    }
}

#[test]
fn only_one_of_two_equal_commands_on_one_broker_meets_its_condition() {
    let scene = Scene::new();
    let seen = scene.version();
    scene.stop_reading();
    let transfer = || {
        scene
            .caller
            .on(&whole())
            .expecting(seen)
            .transfer(name("blue"))
    };
    let first = transfer();
    until(|| scene.owner() == Some(name("blue")));
    assert_conflict(scene.result(transfer()));
    first.wait_result().unwrap();
}

#[test]
fn conditional_command_takes_further_steps_after_the_change_that_it_requested() {
    let scene = Scene::new();
    scene.hooks.hold();
    let _hung = scene.red.unload(&whole());
    until(|| scene.hooks.are_running());
    scene.sync();
    let command = scene.caller.on(&whole()).expecting(scene.version());
    scene.wait(to_blue(command)).unwrap();
    assert_eq!(scene.owner(), Some(name("blue")));
}

#[test]
fn conditional_command_does_not_act_after_a_release_that_ends_by_itself() {
    let scene = Scene::new();
    scene.hooks.hold();
    let _earlier = scene.red.unload(&whole());
    until(|| scene.hooks.are_running());
    scene.sync();
    let read = scene.caller.status().next;
    let suspended = scene
        .caller
        .on(&whole())
        .expecting(scene.version())
        .suspend();
    until(|| scene.caller.status().next > read || suspended.get().is_some());
    scene.hooks.finish();
    assert_conflict(suspended.wait_result());
    assert_eq!(scene.caller.row(&whole()).unwrap().record, Record::Free);
}

#[test]
fn conditional_command_that_cuts_its_brokers_release_at_once_does_not_conflict() {
    let (cluster, clock) = manual_cluster();
    let hooks = Hooks::default();
    let mut config = Config::default();
    config.close_reserve = Duration::ZERO;
    let builder = Channel::join(cluster.clone(), name("red")).config(config);
    let red = start(builder.handler(hooks.clone()));
    red.place(&whole()).wait_result().unwrap();
    hooks.hold();
    let _hung = red.unload(&whole());
    until(|| hooks.are_running());

    let seen = red.row(&whole()).unwrap().version;
    let forced = red.on(&whole()).expecting(seen).force_unload();
    advance_until(&clock, &[&red], || forced.get().is_some());
    forced.wait_result().unwrap();
}

#[test]
fn conditional_delete_notices_a_change_before_the_call() {
    let scene = Scene::new();
    let namespace = whole().namespace().clone();
    let delete = |seen| {
        scene
            .caller
            .on_namespace(&namespace)
            .expecting(seen)
            .delete()
    };
    let seen = scene.version();
    scene.stop_reading();
    scene.run(to_blue);
    let result = scene.result(delete(seen));
    let is_stale = matches!(
        result,
        Err(CommandError::Refused(Refused::StaleNamespace { .. }))
    );
    assert!(is_stale, "{result:?}");
    scene.wait(delete(scene.version())).unwrap();
}

#[test]
fn conditional_assignment_is_not_repeated_on_another_version_in_the_next_session() {
    let scene = Scene::new();
    scene.run(force_unload);
    scene.sync();
    scene.link.lock().held = Some(Vec::new());
    let command = scene.caller.on(&whole()).expecting(scene.version());
    let assigned = command.assign(name("blue"));
    until(|| scene.link.lock().has_held_entries());
    scene.run(to_red);
    scene.run(force_unload);
    scene.sync();

    let _lost = scene.link.lock().held.take();
    let session = scene.caller.status().session.unwrap();
    scene.cluster.registry().leave(session).unwrap();
    scene.wait(assigned).unwrap_err();
    advance_until(&scene.clock, &[&scene.caller], || scene.caller.is_ready());
    // A repeated assignment would be in the log before this command's entry.
    let later = scene.caller.on(&whole()).expecting(scene.version());
    scene.wait(later.assign(name("red"))).unwrap();
}

#[test]
fn command_whose_effect_a_snapshot_hides_does_not_undo_a_later_one() {
    for (command, has_goal) in STEERED {
        let scene = Scene::new();
        scene.link.lock().stops_reading_at_change = true;
        let pending = command(scene.caller.on(&whole()));
        until(|| has_goal(&scene));
        scene.run(to_red);
        let later = scene.version();
        compact(&scene.cluster, &scene.red);
        assert_superseded(scene.result(pending));
        assert_eq!(scene.caller.row(&whole()).unwrap().version, later);
    }
}

#[test]
fn conditional_command_that_took_effect_does_not_conflict_if_a_snapshot_lacks_its_bundle() {
    let scene = Scene::new();
    scene.stop_reading();
    let suspended = suspend(scene.caller.on(&whole()).expecting(scene.version()));
    until(|| scene.is_suspended());
    let deleted = scene.red.delete_namespace(whole().namespace());
    scene.wait(deleted).unwrap();
    compact(&scene.cluster, &scene.red);
    assert_superseded(scene.result(suspended));
}

#[test]
fn command_succeeds_if_a_snapshot_shows_its_goal() {
    for (command, has_goal) in STEERED {
        let scene = Scene::new();
        scene.link.lock().stops_reading_at_change = true;
        let pending = command(scene.caller.on(&whole()));
        until(|| has_goal(&scene));
        compact(&scene.cluster, &scene.red);
        scene.result(pending).unwrap();
    }
}

#[test]
fn forced_command_ends_a_hung_release_although_snapshots_skip_all_its_entries() {
    for (command, has_goal) in &STEERED[1..] {
        let scene = Scene::new();
        scene.hooks.hold();
        scene.stop_reading();
        let pending = command(scene.caller.on(&whole()));
        scene.result_through_snapshots(pending).unwrap();
        assert!(has_goal(&scene));
        assert!(scene.hooks.are_running());
    }
}

#[test]
fn forced_transfer_ends_a_hung_split_although_snapshots_skip_all_its_entries() {
    let scene = Scene::new();
    scene.hooks.hold();
    let _hung = scene.red.split(&whole(), Cuts::bundles(2).unwrap());
    until(|| scene.hooks.are_running());
    scene.stop_reading();
    let moved = to_blue(scene.caller.on(&whole()));
    scene.result_through_snapshots(moved).unwrap();
}

#[test]
fn command_tries_again_if_a_snapshot_shows_that_its_step_was_stale() {
    let scene = Scene::new();
    scene.stop_reading();
    scene.run(to_blue);
    scene.run(to_red);
    let suspended = suspend(scene.caller.on(&whole()));
    scene.result_through_snapshots(suspended).unwrap();
    assert!(scene.is_suspended());
}

#[test]
fn later_command_of_the_same_broker_does_not_overtake_a_suspension() {
    let scene = Scene::new();
    let suspended = suspend(scene.caller.on(&whole()));
    let split = scene.caller.split(&whole(), Cuts::bundles(2).unwrap());
    suspended.wait_result().unwrap();
    split.wait_result().unwrap_err();
}

#[test]
fn commands_take_effect_although_their_caller_closes_at_once() {
    for (command, has_goal) in STEERED {
        let scene = Scene::new();
        drop(command(scene.caller.on(&whole())));
        scene.caller.close(LIMIT).wait().unwrap();
        until(|| has_goal(&scene));
    }
    let scene = Scene::new();
    let command = scene.caller.on_namespace(whole().namespace());
    drop(command.expecting(scene.version()).delete());
    scene.caller.close(LIMIT).wait().unwrap();
    advance_until(&scene.clock, &[&scene.red], || scene.state() == State::Init);
}

#[test]
fn suspend_outlasts_a_log_that_refuses_appends_for_a_while() {
    let scene = Scene::new();
    let before = scene.link.lock().appends;
    scene.link.lock().refuses_appends = true;
    let suspended = scene.caller.on(&whole()).suspend();
    until(|| scene.link.lock().appends > before);
    scene.link.lock().refuses_appends = false;
    scene.wait(suspended).unwrap();
    assert!(scene.is_suspended());
}

#[test]
fn conditional_delete_is_refused_by_an_unwritable_log() {
    let scene = Scene::new();
    scene.link.lock().refuses_appends = true;
    let command = scene.caller.on_namespace(whole().namespace());
    let result = scene.wait(command.expecting(scene.version()).delete());
    let is_refused = matches!(result, Err(CommandError::Refused(Refused::Log(_))));
    assert!(is_refused, "{result:?}");
}

#[test]
fn calls_whose_goal_the_table_shows_write_nothing_and_need_no_writable_log() {
    let scene = Scene::new();
    let caller = &scene.caller;
    let partitions = Partitions::new("acme/jobs", 4).unwrap();
    caller.ensure_partitions(&partitions).wait_result().unwrap();
    let namespace = whole().namespace().clone();
    let call_all = || {
        let placed = caller.place(&whole()).wait_result().unwrap();
        assert_eq!(placed.fence, Some(here(&scene.red, 0).fence()));
        assert_eq!(caller.place_namespace(&namespace).wait().unwrap(), []);
        let ensured = caller.ensure_namespace(&namespace, None);
        ensured.wait_result().unwrap();
        caller.ensure_partitions(&partitions).wait_result().unwrap();
    };
    let before = scene.link.lock().appends;
    call_all();
    assert_eq!(scene.link.lock().appends, before);

    // A broker whose appends keep failing refuses commands.
    scene.link.lock().refuses_appends = true;
    caller.unload(&whole()).wait_result().unwrap_err();
    while caller.is_ready() {
        scene.clock.advance(Duration::from_secs(3_600));
        catch_up(caller);
    }
    call_all();
}

/// The table shows the child of a split as owned before its `acquire` has ended.
#[test]
fn place_asks_the_owner_once_whether_it_serves_the_child_of_a_split() {
    let scene = Scene::new();
    let halves = Cuts::bundles(2).unwrap();
    let child = whole().children(&halves).next().unwrap();
    scene.red.split(&whole(), halves).wait_result().unwrap();
    scene.sync();
    for writes in [true, false] {
        let before = scene.link.lock().appends;
        scene.caller.place(&child).wait_result().unwrap();
        assert_eq!(scene.link.lock().appends > before, writes);
    }
}

/// Each new broker places the namespace, and each old one drains itself as the tower layer does.
#[test]
fn rolling_deploy_appends_no_barrier() {
    #[derive(Debug, Default)]
    struct EmptyEntries(Mutex<usize>);

    impl Faults for EmptyEntries {
        fn append(&self, log: &dyn EventLog, append: Append) -> Pending<AppendResult> {
            *self.0.lock() += usize::from(append.entry.body == Body::Changes(Vec::new()));
            log.append(append)
        }
    }

    let (cluster, clock) = manual_cluster();
    let log = FaultyLog::new(cluster.log().clone(), EmptyEntries::default());
    let cluster = Cluster::on(log.clone(), cluster.registry().clone(), clock.clone());
    let namespace = "acme/carts".parse().unwrap();
    let join = |number: u32| {
        let broker = start(Channel::join(cluster.clone(), name(&format!("b{number}"))));
        let ensured = broker.ensure_namespace(&namespace, Cuts::bundles(16));
        ensured.wait_result().unwrap();
        broker.place_namespace(&namespace).wait().unwrap();
        broker
    };
    let mut running = Vec::new();
    for (old, number) in [0, 1, 2].map(join).into_iter().zip(3..) {
        let new = join(number);
        let drained = old.drain(&old.status().broker);
        advance_until(&clock, &[&old, &new], || drained.get().is_some());
        drained.wait_result().unwrap();
        let closed = old.close(LIMIT);
        advance_until(&clock, &[&new], || closed.get().is_some());
        running.push(new);
    }
    assert_eq!(*log.faults.0.lock(), 0);
}
