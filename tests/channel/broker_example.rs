//! `examples/broker.rs` loses no write, and detects it if fencing is off.

#[path = "../../examples/kv/mod.rs"]
mod kv;

use deedbook_test_support::fixtures::cases::local_or_ci;
use kv::{Fences, Load, Report};

fn run(fences: Fences, late_writes_max: u64) -> Report {
    let load = Load {
        seed: 7,
        seconds_max: 300,
        late_writes_max,
        fences,
    };
    let report = kv::run(load).unwrap();
    assert!(report.served > 0 && report.moved > 0, "{report:?}");
    report
}

#[test]
fn fencing_rejects_stale_writes() {
    let report = run(Fences::Checked, local_or_ci(2, 10));
    assert_eq!(report.violations, 0, "{report:?}");
    assert!(report.refused_by_fence > 0, "{report:?}");
}

/// The negative control: storage that ignores fencing tokens accepts stale writes, and loses
/// acknowledged increments.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn stale_writes_are_detected_without_fencing() {
    let report = run(Fences::Ignored, 10);
    assert!(report.violations > 0, "{report:?}");
    assert_eq!(report.refused_by_fence, 0, "{report:?}");
}
