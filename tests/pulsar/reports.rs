//! The sample clusters in scenarios/reports are read unchanged, and cause only the notes that they
//! were designed to cause.

use deedbook::pulsar::reports::{ClusterReports, Reading, merge, read};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The directory with the sample clusters.
fn samples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/reports")
}

fn read_file(path: &Path) -> Reading {
    let text = fs::read_to_string(path).unwrap();
    let mut json = serde_json::Deserializer::from_str(&text);
    read(&mut json).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn cluster(directory: &Path) -> ClusterReports {
    let files = fs::read_dir(directory)
        .unwrap()
        .map(|entry| read_file(&entry.unwrap().path()));
    merge(files, None).unwrap()
}

/// How many notes there are of each kind.
fn note_kinds(cluster: &ClusterReports) -> BTreeMap<&'static str, usize> {
    let mut kinds = BTreeMap::new();
    for note in &cluster.notes {
        *kinds.entry(note.what.kind()).or_default() += 1;
    }
    kinds
}

#[test]
fn sample_clusters_are_read_whole() {
    // The directory, its brokers and bundles, and the expected notes.
    // hot-bundle: three containers without a NIC speed, so one note each for in and out.
    // simple-shape: on each of two brokers no list of names, no totals of bytes in and out, and a
    // total of messages out that is smaller than its bundles together.
    let expected = [
        ("hot-bundle", 3, 8, vec![("unknown_limit", 6)]),
        ("scale-out", 2, 16, vec![]),
        (
            "simple-shape",
            2,
            4,
            vec![("no_bundle_list", 2), ("summed", 4), ("below_sum", 2)],
        ),
        ("six-brokers", 6, 48, vec![]),
    ];
    for (name, brokers, bundles, notes) in &expected {
        let cluster = cluster(&samples().join(name));
        assert_eq!(cluster.reports.len(), *brokers, "{name}");
        let found: usize = cluster
            .reports
            .values()
            .map(|report| report.bundles.len())
            .sum();
        assert_eq!(found, *bundles, "{name}");
        assert_eq!(
            note_kinds(&cluster),
            notes.iter().copied().collect(),
            "{name}"
        );
    }
}

#[test]
fn percentages_match_the_reported_maximum() {
    // The files' own `maxResourceUsage`, times 100. Our code did not compute it.
    for (name, percents) in [
        ("scale-out", vec![90.0, 10.0]),
        ("six-brokers", vec![40.0, 40.0, 40.0, 40.0, 69.0, 70.0]),
    ] {
        let cluster = cluster(&samples().join(name));
        let cpu = |report: &deedbook::pulsar::reports::LoadReport| {
            report.resources.cpu.map(|cpu| cpu.percent())
        };
        let found: Vec<_> = cluster.reports.values().filter_map(cpu).collect();
        let close = found
            .iter()
            .zip(&percents)
            .all(|(a, b): (&f64, &f64)| (a - b).abs() < 1e-9);
        assert!(found.len() == percents.len() && close, "{name}: {found:?}");
    }
}
