//! A Prometheus server that evaluates docs/alerts.yml unchanged.

use super::curl::request;
use super::process::Running;
use deedbook_test_support::{TIMEOUT, free_address, sleep, until, until_within};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

pub(super) const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

pub(super) struct Prometheus {
    running: Running,
    address: String,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts Prometheus, and waits until it has scraped all targets.
    pub(super) fn start(targets: &[String]) -> Self {
        let directory = TempDir::new().unwrap();
        // A usual interval: with a short one, a process could not exit between two scrapes.
        let config = json!({
            "global": {"scrape_interval": "15s", "evaluation_interval": "5s"},
            "rule_files": [format!("{REPOSITORY}/docs/alerts.yml")],
            "scrape_configs": [{"job_name": "brokers", "static_configs": [{"targets": targets}]}],
        });
        fs::write(directory.path().join("config.yml"), config.to_string()).unwrap();
        let address = free_address();
        let running = Running::spawn(
            Command::new("prometheus")
                .current_dir(&directory)
                .args(["--config.file=config.yml", "--storage.tsdb.path=data"])
                .args(["--web.listen-address", &address]),
        );
        until("Prometheus is ready", || {
            request(&format!("http://{address}/-/ready"), &[]).status == 200
        });
        let server = Self {
            running,
            address,
            _directory: directory,
        };
        server.wait_for(&format!("sum(deedbook_ready) == {}", targets.len()));
        server
    }

    pub(super) fn query(&self, query: &str) -> Vec<Value> {
        let url = format!("http://{}/api/v1/query", self.address);
        let response = request(&url, &["--data-urlencode", &format!("query={query}")]);
        assert_eq!(
            response.status,
            200,
            "{response:?}\n{}",
            self.running.output()
        );
        let answer: Value = serde_json::from_str(&response.body).unwrap();
        answer["data"]["result"].as_array().unwrap().clone()
    }

    /// Waits until a query has a result.
    #[track_caller]
    pub(super) fn wait_for(&self, query: &str) {
        until_within(query, 3 * TIMEOUT, || {
            // Each attempt starts a process, and these waits take minutes.
            sleep(Duration::from_secs(1));
            !self.query(query).is_empty()
        });
    }

    #[track_caller]
    pub(super) fn wait_for_alert(&self, name: &str) {
        self.wait_for(&format!(
            "ALERTS{{alertname='{name}', alertstate='firing'}}"
        ));
    }
}
