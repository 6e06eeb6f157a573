//! Commands whose own entries reach the log after those of later commands.

use super::*;
use deedbook::KeyRange;

/// Returns a scene in which `red` is the only broker, and whose leases are short enough to wait for.
fn lone_broker() -> Scene {
    let scene = Scene::with_caller(manual_cluster_with(Duration::from_secs(60)), start_guest);
    scene.blue.close(LIMIT).wait().unwrap();
    scene
}

fn suspend_patiently(caller: &Channel) -> Pending<CommandResult> {
    caller
        .on(&whole())
        .within(Duration::from_secs(3_600))
        .suspend()
}

#[test]
fn suspend_whose_notice_is_slow_does_not_undo_a_later_resume() {
    let scene = lone_broker();
    let (caller, link, cluster) = (&scene.caller, &scene.link, &scene.cluster);
    scene.hooks.hold();
    let suspended = suspend_patiently(caller);
    until(|| scene.hooks.are_running());
    // The only broker dies in its `release`, so the command leaves a stop order.
    link.lock().held = Some(Vec::new());
    kill(scene.red, cluster);
    advance_until(&scene.clock, &[caller], || link.lock().has_held_entries());

    let green = start(Channel::join(cluster.clone(), name("green")));
    let advance = |holds: &dyn Fn() -> bool| advance_until(&scene.clock, &[&green, caller], holds);
    advance(&|| green.read(|table| table.state(&whole())) == State::Assigning);
    let resumed = green.on(&whole()).resume();
    advance(&|| resumed.get().is_some());
    let served = resumed.wait_result().unwrap();
    caller.refresh(served.position).wait().unwrap();

    link.lock().deliver(cluster);
    advance(&|| suspended.get().is_some());
    assert_superseded(suspended.wait_result());
    assert_eq!(Some(here(&green, 0).fence()), served.fence);
}

/// A notice does not change the version of its row, so a change that is older than it still applies.
#[test]
fn suspend_whose_stop_order_is_withdrawn_does_not_undo_that_resume() {
    let scene = lone_broker();
    let (caller, link, cluster) = (&scene.caller, &scene.link, &scene.cluster);
    kill(scene.red, cluster);
    until(|| caller.members().session_of(&name("red")).is_none());
    link.lock().held = Some(Vec::new());
    let suspended = suspend_patiently(caller);
    until(|| link.lock().has_held_entries());

    // The new broker waits for the lease of the dead owner before it obeys the order.
    let green = start(Channel::join(cluster.clone(), name("green")));
    until(|| caller.members().session_of(&name("green")).is_some());
    let order = link.lock().deliver_and_hold(cluster);
    for channel in [caller, &green] {
        channel.refresh(order).wait().unwrap();
        catch_up(channel);
    }
    let resumed = green
        .on(&whole())
        .within(Duration::from_secs(3_600))
        .resume();
    assert_superseded(suspended.wait_result());

    link.lock().deliver(cluster);
    advance_until(&scene.clock, &[&green], || resumed.get().is_some());
    let served = resumed.wait_result().unwrap();
    assert_eq!(Some(here(&green, 0).fence()), served.fence);
}

#[test]
fn suspend_leaves_a_stop_order_although_another_one_has_begun_the_release() {
    let scene = lone_broker();
    let (caller, link) = (&scene.caller, &scene.link);
    scene.hooks.hold();
    let _hung = scene.red.split(&whole(), Cuts::bundles(2).unwrap());
    until(|| scene.hooks.are_running());
    scene.sync();
    // The command has the split cancelled, but does not see that in time for its next step.
    link.lock().stops_reading_at_change = true;
    let suspended = suspend_patiently(caller);
    until(|| scene.state() == State::Owned);
    let _rival = scene.red.on(&whole()).suspend();
    until(|| scene.state() == State::Releasing);

    kill(scene.red, &scene.cluster);
    link.lock().stops_reading = false;
    advance_until(&scene.clock, &[caller], || suspended.get().is_some());
    suspended.wait_result().unwrap();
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
