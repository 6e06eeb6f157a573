//! The time of the paths whose instructions are counted, for one entry, lookup or item.

use criterion::{Criterion, criterion_group, criterion_main};
use deedbook_bench::hot_paths::ALL;

fn parts(criterion: &mut Criterion) {
    for path in &ALL {
        criterion.bench_function(path.name, |bencher| {
            bencher.iter_custom(|times| (0..times).map(|_| path.time()).sum());
        });
    }
}

criterion_group! {
    name = benches;
    // One pass takes thousands of times as long as one item, and is prepared anew each time.
    config = Criterion::default().sample_size(10);
    targets = parts
}
criterion_main!(benches);
