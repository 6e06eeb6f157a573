//! The greedy strategy follows its published parameters.

use super::service::Service;
use deedbook::planner::greedy::GreedyShedder;

/// Returns the moves of a round for brokers with these numbers of equal bundles.
fn moves(counts: &[usize]) -> usize {
    let mut service = Service::new(&[]);
    for (index, count) in counts.iter().enumerate() {
        service = service.with(&format!("a{index}"), "t/n", &vec![0.5; *count]);
    }
    service.round(&mut GreedyShedder::default()).moves.len()
}

/// The mean is 100 bundles per broker in each case.
#[test]
fn greedy_follows_its_bands_and_moves_one_percent() {
    assert_eq!(moves(&[114, 86]), 0, "none is above the upper band");
    assert_eq!(moves(&[120, 80]), 2);
    assert_eq!(
        moves(&[128, 93, 93, 93, 93]),
        0,
        "none is below the lower band"
    );
    assert_eq!(moves(&[136, 91, 91, 91, 91]), 5, "severe");
}

#[test]
fn greedy_moves_the_bundle_with_the_highest_gain() {
    let mut service = Service::new(&[("a", &[5.0, 30.0, 45.0]), ("b", &[20.0])]);
    service.round(&mut GreedyShedder::default());
    assert_eq!(service.sums(), [50.0; 2]);
}
