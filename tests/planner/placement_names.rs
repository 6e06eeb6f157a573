//! Placements can be named by their classes in Apache Pulsar.

use deedbook::planner::PlacementKind;

const PACKAGE: &str = "org.apache.pulsar.broker.loadbalance";

#[test]
fn class_names_work_in_flags_and_in_files() {
    for (class, kind) in [
        ("AvgShedder", PlacementKind::Avg),
        (
            "LeastLongTermMessageRate",
            PlacementKind::LeastLongTermMessageRate,
        ),
        (
            "LeastResourceUsageWithWeight",
            PlacementKind::LeastResourceUsage,
        ),
        ("RoundRobinBrokerSelector", PlacementKind::RoundRobin),
    ] {
        assert_eq!(class.parse(), Ok(kind));
        assert_eq!(format!("{PACKAGE}.impl.{class}").parse(), Ok(kind));
        assert_eq!(serde_json::from_value(class.into()).ok(), Some(kind));
        assert!(
            format!("com.example.{class}")
                .parse::<PlacementKind>()
                .is_err()
        );
    }
}

#[test]
fn package_selects_the_class_of_the_extensible_load_manager() {
    let class = format!("{PACKAGE}.extensions.strategy.LeastResourceUsageWithWeight");
    assert_eq!(class.parse(), Ok(PlacementKind::LeastResourceUsageReported));
}
