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
    Subject::new(log, registry, move |time| clock.advance(time))
        .with_connections(move || store.connect())
}

deedbook::conformance_tests!(subject);
