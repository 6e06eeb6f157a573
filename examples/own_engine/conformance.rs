//! Runs the conformance suite on the engine.

use super::store::Store;
use deedbook::clock::ManualClock;
use deedbook::testing::conformance::Subject;
use std::sync::Arc;
use std::time::Duration;

fn subject() -> Subject {
    let clock = ManualClock::default();
    let store = Store::new(Arc::new(clock.clone()), Duration::from_secs(3_600));
    let (log, registry) = (store.connect(), store.connect());
    let advance = move |time| clock.advance(time);
    let server = Arc::clone(&store);
    Subject::new(log, registry, advance.clone())
        .with_connections(move || store.connect())
        .with_outages(move |time| server.restart(|| advance(time)))
}

deedbook::conformance_tests!(subject);
