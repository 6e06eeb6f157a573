//! Brokers of an earlier and of the current release in one cluster.

use crate::broker::{NAMESPACE, topic};
use crate::process::{Program, Settings};
use crate::topics::Topics;
use deedbook_test_support::aging::{Release, assert_releases_agree};

#[test]
#[ignore = "needs an earlier release; scripts/upgrade runs it"]
fn rolling_upgrade_with_compactions_by_both_releases() {
    let mut topics = Topics::start(Settings::for_program(Program::Released));
    assert_releases_agree(
        &mut topics.service,
        |service, index, release| {
            let settings = Settings::for_program(match release {
                Release::Earlier => Program::Released,
                Release::Current => Program::Current,
            });
            assert!(service.try_start(index, settings.command(topics.storage_address)));
        },
        &NAMESPACE.parse().unwrap(),
        |path| topic(path).key(),
    );
    topics.check();
}
