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
    until(|| scene.state() == State::Owned);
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
