//! A drain does not take an earlier drain of the same broker for its own.

use super::*;

#[test]
fn drain_does_not_succeed_with_a_drain_that_ended_before_the_call() {
    let scene = Scene::new();
    let drained = scene.caller.drain(&name("blue"));
    drained.wait_result().unwrap();
    scene.stop_reading();
    scene.blue.end_drain().wait().unwrap();
    until(|| to_blue(scene.red.on(&whole())).wait_result().is_ok());
    // Whether the drain is superseded or drains `blue` again depends on the caller's member list.
    let result = scene.result(scene.caller.drain(&name("blue")));
    assert!(result.is_err() || scene.owner() == Some(name("red")));
}

#[test]
fn drain_does_not_succeed_with_the_mark_of_a_session_that_ended_before_the_call() {
    let scene = Scene::new();
    let drained = scene.caller.drain(&name("blue"));
    drained.wait_result().unwrap();
    scene.stop_reading();
    // An empty broker ends its drain by beginning a new session.
    scene.blue.end_drain().wait().unwrap();
    if scene.result(scene.caller.drain(&name("blue"))).is_ok() {
        let members = scene.cluster.registry().members().unwrap();
        let session = members.session_of(&name("blue")).unwrap();
        assert!(members.sessions()[&session].draining);
    }
}

#[test]
fn own_drain_does_not_share_the_success_of_one_that_has_ended() {
    let (scene, hooks) = Scene::at_owner(Config::default());
    let caller = name("caller");
    hooks.hold();
    let _first = scene.caller.drain(&caller);
    until(|| hooks.are_running());
    scene.stop_reading();
    hooks.finish();
    until(|| scene.owner().is_some_and(|owner| owner != caller));
    let _ended = scene.caller.end_drain();
    // The transfer is refused until `red` has read the end of the drain.
    until(|| {
        let moved = to_caller(scene.red.on(&whole()));
        catch_up(&scene.red);
        moved.get().is_none()
    });
    until(|| scene.state() == State::Assigning);

    scene.result(scene.caller.drain(&caller)).unwrap();
    assert_eq!(
        scene.red.read(|table| table.destined_to(&caller).count()),
        0
    );
    assert_ne!(scene.owner(), Some(caller));
}

/// The tower layer repeats its drain at intervals, and awaits only the latest call.
#[test]
fn own_drain_that_is_repeated_does_not_wait_for_another_barrier() {
    for is_drained_already in [false, true] {
        let (scene, hooks) = Scene::at_owner(Config::default());
        let caller = name("caller");
        if is_drained_already {
            scene.wait(scene.caller.drain(&caller)).unwrap();
        }
        hooks.hold();
        scene.link.lock().holds_barriers = true;
        scene.link.lock().held = Some(Vec::new());
        let _first = scene.caller.drain(&caller);
        until(|| hooks.are_running() || scene.link.lock().has_held_entries());
        let latest = scene.caller.drain(&caller);
        catch_up(&scene.caller);

        if is_drained_already {
            // A barrier of the latest call would never arrive.
            scene.link.lock().deliver_and_hold(&scene.cluster);
        } else {
            hooks.finish();
        }
        scene.wait(latest).unwrap();
    }
}

#[test]
fn own_drain_whose_barrier_is_late_does_not_undo_a_later_end_drain() {
    let (scene, _) = Scene::at_owner(Config::default());
    let caller = name("caller");
    scene.wait(scene.caller.drain(&caller)).unwrap();
    scene.link.lock().holds_barriers = true;
    scene.link.lock().held = Some(Vec::new());
    let repeated = scene.caller.drain(&caller);
    until(|| scene.link.lock().has_held_entries());
    scene.caller.end_drain().wait().unwrap();

    scene.link.lock().deliver(&scene.cluster);
    assert_superseded(scene.wait(repeated));
    until(|| to_caller(scene.red.on(&whole())).wait_result().is_ok());
}
