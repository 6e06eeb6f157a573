//! How steps are grouped into batches changes no verdict.

use crate::support::cases::case_count;
use deedbook_test_support::fuzz::ownership_batches;
use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(256)))]

    #[test]
    fn batch_gets_the_verdicts_of_single_steps(choices in vec(any::<u8>(), 0..600)) {
        ownership_batches::check(&choices);
    }
}
