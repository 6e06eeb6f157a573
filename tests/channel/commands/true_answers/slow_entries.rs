//! Commands whose own entries reach the log after those of later commands.

use super::*;
use deedbook::KeyRange;

#[test]
fn suspend_whose_notice_is_slow_does_not_undo_a_later_resume() {
    let Scene {
        red,
        blue,
        caller,
        link,
        hooks,
        cluster,
        clock,
    } = Scene::with_caller(manual_cluster_with(Duration::from_secs(60)), start_guest);
    blue.close(LIMIT).wait().unwrap();
    hooks.hold();
    let suspended = caller
        .on(&whole())
        .within(Duration::from_secs(3_600))
        .suspend();
    until(|| hooks.are_running());
    // The only broker dies in its `release`, so the command leaves a stop order.
    link.lock().held = Some(Vec::new());
    let session = red.status().session.unwrap();
    let ended = red.closed();
    drop(red);
    advance_until(&clock, &[&caller], || ended.get().is_some());
    let _ = cluster.registry().leave(session);
    advance_until(&clock, &[&caller], || link.lock().has_held_entries());

    let green = start(Channel::join(cluster.clone(), name("green")));
    let advance = |holds: &dyn Fn() -> bool| advance_until(&clock, &[&green, &caller], holds);
    let state = || green.read(|table| table.state(&whole()));
    advance(&|| state() == State::Assigning);
    let resumed = green.on(&whole()).resume();
    advance(&|| resumed.get().is_some());
    let served = resumed.wait_result().unwrap();
    caller.refresh(served.position).wait().unwrap();

    link.lock().deliver(&cluster);
    advance(&|| suspended.get().is_some());
    assert_superseded(suspended.wait_result());
    assert_eq!(Some(here(&green, 0).fence()), served.fence);
}

#[test]
fn forced_unload_whose_barrier_is_slow_does_not_undo_a_later_assignment() {
    let mut config = Config::default();
    config.close_reserve = Duration::ZERO;
    let (scene, hooks) = Scene::at_owner(config);
    hooks.hold();
    let _hung = scene.caller.unload(&whole());
    until(|| hooks.are_running());
    scene.link.lock().holds_barriers = true;
    scene.link.lock().held = Some(Vec::new());
    let unloaded = force_unload(scene.caller.on(&whole()));
    until(|| scene.state() == State::Free);
    scene.run(to_blue);
    scene.sync();

    scene.link.lock().deliver(&scene.cluster);
    assert_superseded(scene.wait(unloaded));
    assert_eq!(scene.owner(), Some(name("blue")));
}

#[test]
fn owner_cancels_its_split_although_that_change_shares_an_entry_with_a_stale_one() {
    let (scene, hooks) = Scene::at_owner(Config::default());
    let others = ["a", "b", "c", "d", "e"].map(|name| {
        let bundle = BundleId::new(format!("acme/{name}").parse().unwrap(), KeyRange::FULL);
        let created = scene.caller.create_namespace(bundle.namespace(), None);
        let created = created.wait_result().unwrap();
        scene.red.refresh(created.position).wait().unwrap();
        bundle
    });
    hooks.hold();
    let _split = scene.caller.split(&whole(), Cuts::bundles(2).unwrap());
    until(|| hooks.are_running());

    // The first assignments use up the entries in flight, so the last one waits with the cancellation.
    scene.link.lock().held = Some(Vec::new());
    let _assigned = others.each_ref().map(|bundle| {
        let assigned = scene.caller.on(bundle).assign(name("blue"));
        catch_up(&scene.caller);
        assigned
    });
    let cancelled = scene.caller.transfer(&whole(), &name("caller"));
    catch_up(&scene.caller);
    let winner = scene.red.on(&others[4]).assign(name("red"));
    winner.wait_result().unwrap();

    scene.link.lock().deliver(&scene.cluster);
    scene.wait(cancelled).unwrap();
    assert_eq!(scene.state(), State::Owned);
}
