//! The shell recipes of docs/pulsar.md, against stand-ins that print what Pulsar's tools print.

use crate::load_reports::{folder, reports};
use crate::load_topics::{consumed, messages};
use crate::{root, scrapes};
use serde_json::Value;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::{env, fs};

/// One script under the name of each tool. It fails on any call that Pulsar would not answer so.
const TOOLS: &str = r#"#!/bin/sh
cd "$(dirname "$0")/../cluster" || exit 9
topics=non-persistent://pulsar/system/loadbalancer
case "$(basename "$0") $*" in
  "pulsar-admin brokers list my-cluster") printf 'broker-1:8080\nbroker-2:8080\n' ;;
  "pulsar-admin brokers get-runtime-config") cat runtime.txt ;;
  "pulsar-admin --admin-url http://"*" broker-stats load-report") cat "${2#http://}.json" ;;
  "pulsar-admin ns-isolation-policy list my-cluster") ;;
  "pulsar-client consume $topics-broker-load-data "*) cat brokers.txt ;;
  "pulsar-client consume $topics-top-bundles-load-data "*) cat bundles.txt ;;
  "pulsar-client read "*" --read-compacted --start-message-id earliest "*) cat events.txt ;;
  "curl -fsS http://"*/metrics/) host=${2#http://}; cat "${host%/metrics/}.prom" ;;
  "curl -fsS http://"*/admin/v2/brokers/configuration/runtime) cat runtime.json ;;
  "pulsar zookeeper-shell "*" ls -R /service_unit_state")
    printf 'Connecting\n/service_unit_state\n/service_unit_state/a/b/0x00000000_0xffffffff\n' ;;
  "pulsar zookeeper-shell "*" get /service_unit_state/a/b/0x00000000_0xffffffff")
    printf 'Connecting\n{"state":"Owned","dstBroker":"broker-1:8080","versionId":7}\n' ;;
  *) echo "unknown call: $0 $*" >&2; exit 9 ;;
esac
"#;

/// The part of Pulsar's Python client that the recipe uses.
const CLIENT: &str = r#"
import json, types
MessageId = types.SimpleNamespace(earliest=0)
LoggerLevel = types.SimpleNamespace(Error=0)
def ConsoleLogger(level): pass
class Client:
    def __init__(self, url, logger): pass
    def close(self): pass
    def create_reader(self, topic, start, is_read_compacted=False):
        assert is_read_compacted
        self.events = [json.loads(line) for line in open("scenarios/ownership/today.jsonl")]
        return self
    def has_message_available(self): return bool(self.events)
    def read_next(self):
        event = self.events.pop(0)
        data = json.dumps(event["value"]).encode() if event["value"] else b""
        return types.SimpleNamespace(partition_key=lambda: event["key"], data=lambda: data)
"#;

const SETTINGS: [(&str, &str); 4] = [
    (
        "loadManagerClassName",
        "org.apache.pulsar.broker.loadbalance.impl.ModularLoadManagerImpl",
    ),
    ("loadBalancerAvgShedderHitCountHighThreshold", "5"),
    ("loadBalancerSheddingExcludedNamespaces", "[]"),
    ("loadBalancerOverrideBrokerNicSpeedGbps", "Optional.empty"),
];

fn cluster() -> tempfile::TempDir {
    let ([hot, idle], [brokers, bundles], metrics) = (reports(), messages(), scrapes::plain());
    let events = fs::read_to_string(root().join("scenarios/ownership/today.jsonl")).unwrap();
    let events = events.lines().map(|line| {
        let mut event: Value = serde_json::from_str(line).unwrap();
        (
            event["key"].as_str().unwrap().to_owned(),
            event["value"].take(),
        )
    });
    let printed = SETTINGS.map(|(key, value)| format!("{key}    {value}\n"));
    let folder = folder(&[
        ("bin/tools.sh", TOOLS.to_owned()),
        ("python/pulsar.py", CLIENT.to_owned()),
        ("cluster/broker-1:8080.json", hot),
        ("cluster/broker-2:8080.json", idle),
        ("cluster/broker-1:8080.prom", metrics[0].clone()),
        ("cluster/broker-2:8080.prom", metrics[1].clone()),
        ("cluster/brokers.txt", consumed(&brokers, "")),
        ("cluster/bundles.txt", consumed(&bundles, "")),
        ("cluster/events.txt", consumed(&Vec::from_iter(events), "")),
        ("cluster/runtime.txt", printed.concat()),
        (
            "cluster/runtime.json",
            Value::from_iter(SETTINGS).to_string(),
        ),
    ]);
    let bin = folder.path().join("bin");
    // A file that this process wrote may still be open in a child that another test is spawning,
    // and could then not be executed. So another process writes the executable.
    let mut install = Command::new("install");
    let installed = install
        .args(["tools.sh", "tools"])
        .current_dir(&bin)
        .status();
    assert!(installed.unwrap().success());
    for tool in ["pulsar-admin", "pulsar-client", "pulsar", "curl"] {
        symlink("tools", bin.join(tool)).unwrap();
    }
    symlink(env!("CARGO_BIN_EXE_deedbook"), bin.join("deedbook")).unwrap();
    symlink(root().join("scenarios"), folder.path().join("scenarios")).unwrap();
    folder
}

#[test]
fn every_recipe_runs_and_finds_the_same_cluster() {
    let folder = cluster();
    let path = format!(
        "{}/bin:{}",
        folder.path().display(),
        env::var("PATH").unwrap()
    );
    let has_python = Command::new("python3").arg("--version").output().is_ok();
    let page = fs::read_to_string(root().join("docs/pulsar.md")).unwrap();
    let recipes = page.split("```sh\n").skip(1);
    let recipes = Vec::from_iter(recipes.map(|rest| rest.split("```").next().unwrap()));
    assert!(recipes.len() >= 10);
    for recipe in recipes {
        if recipe.starts_with("python3") && !has_python {
            println!("skipped for lack of python3:\n{recipe}");
            continue;
        }
        let output = Command::new("sh")
            .args(["-ec", recipe])
            .current_dir(folder.path())
            .envs([("PATH", &*path), ("PYTHONPATH", "python")])
            .output()
            .unwrap();
        assert!(output.status.success(), "{recipe}{output:?}");
        let printed = String::from_utf8(output.stdout).unwrap();
        for (if_it_has, it_prints) in [
            (
                "deedbook plan",
                "broker-1:8080 is at 90 % (cpu), broker-2:8080 at",
            ),
            ("--broker-conf", "lasted 5 rounds"),
            ("deedbook import", " 0 unreadable"),
        ] {
            let holds = !recipe.contains(if_it_has) || printed.contains(it_prints);
            assert!(holds, "{recipe}{printed}");
        }
    }
}
