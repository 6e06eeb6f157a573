//! The shell recipes of the operations pages, as they are written, against three servers.
//!
//! This program sets the pages' variables itself, and skips the lines that give them example values.
//! Lines that start with `cargo` install the command or start example brokers; it stands in for both.

use deedbook::ids::{Cuts, KeyRange};
use deedbook::planner::LoadReport;
use deedbook::{Channel, Route};
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::recipes::{assert_no_literal_host, page};
use deedbook_test_support::{
    Process, TIMEOUT, free_port, loopback, required_env, scratch, sleep, until,
};
use serde_json::Value;
use std::env;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::process::{self, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// A shell script that stands in for `deedbook`. It runs [`as_the_command`], with its output on
/// descriptor 3.
const COMMAND: &str = r#"
export DEEDBOOK_ARGUMENTS="$(printf '%s\n' "$@")"
exec "$TESTS" --exact recipes::as_the_command --ignored --nocapture 3>&1 >/dev/null
"#;

#[test]
#[ignore = "the recipes run this as the command"]
fn as_the_command() {
    let arguments = required_env("DEEDBOOK_ARGUMENTS");
    let mut out = File::options().append(true).open("/dev/fd/3").unwrap();
    let arguments = ["deedbook"].into_iter().chain(arguments.lines());
    process::exit(deedbook_cli::run(arguments, &mut out, &mut io::stderr()) as i32);
}

fn sets_variables(line: &str) -> bool {
    line.split(' ').next().unwrap().contains('=')
}

fn recipes(name: &str) -> Vec<String> {
    let page = page(name);
    let blocks = page.split("```sh\n").skip(1);
    let recipes = blocks.map(|rest| {
        let lines = rest.lines().take_while(|line| *line != "```");
        let lines = lines.filter(|line| !line.starts_with("cargo ") && !sets_variables(line));
        lines.flat_map(|line| [line, "\n"]).collect()
    });
    recipes
        .filter(|recipe: &String| !recipe.is_empty())
        .collect()
}

/// Three machines, as ports on this one.
struct Machines {
    servers: Vec<Process>,
    directory: TempDir,
    /// The client and peer port of each server.
    ports: [[u16; 2]; 3],
}

impl Machines {
    /// Starts the servers with the page's command line, and a small quota.
    fn start(recipe: &str) -> Self {
        let mut machines = Self {
            servers: Vec::new(),
            directory: scratch::directory(),
            ports: [(); 3].map(|()| [free_port(), free_port()]),
        };
        let command = machines.directory.path().join("deedbook");
        fs::write(&command, COMMAND).unwrap();
        for (number, [client, peer]) in (1..).zip(machines.ports) {
            let name = format!("m{number}");
            let mut shell = machines.shell(&format!("exec {recipe}"));
            shell.env("NAME", &name).env("DATA", &name);
            shell.env("CLIENT", loopback(client).to_string());
            shell.env("PEER", loopback(peer).to_string());
            shell.env("ETCD_QUOTA_BACKEND_BYTES", "4000000");
            shell.stdout(Stdio::null()).stderr(Stdio::null());
            machines.servers.push(Process::spawn(&mut shell));
        }
        machines
    }

    fn shell(&self, recipe: &str) -> Command {
        assert_no_literal_host(recipe);
        // Shared memory may not allow programs to run, so the shell reads the script.
        let own = self.directory.path().join("deedbook");
        let recipe = recipe
            .replace("deedbook cluster", &format!("sh {} cluster", own.display()))
            .replace("deedbook log", &format!("sh {} log", own.display()))
            .replace("deedbook plan", &format!("sh {} plan", own.display()));
        let first = loopback(self.ports[0][0]).to_string();
        let mut shell = Command::new("sh");
        shell
            .args(["-euc", &recipe])
            .current_dir(self.directory.path());
        shell.env_clear().env("PATH", env::var_os("PATH").unwrap());
        shell.env("TESTS", env::current_exe().unwrap());
        for (number, [client, peer]) in (1..).zip(self.ports) {
            shell.env(format!("SERVER{number}"), loopback(client).to_string());
            shell.env(format!("PEER{number}"), loopback(peer).to_string());
        }
        shell.env("ETCDCTL_ENDPOINTS", &first);
        shell.env("ETCDCTL_DIAL_TIMEOUT", "30s");
        for address in ["ADDRESS", "LOG"] {
            shell.env(address, format!("etcd://{first}/brokers/"));
        }
        shell.env("BUNDLE", "acme/orders/0x00000000_0x80000000");
        shell.env("BROKER", "broker-3:8080");
        shell
    }

    fn succeeds(&self, recipe: &str) -> bool {
        self.shell(recipe).output().unwrap().status.success()
    }

    /// Runs a recipe until it succeeds: on a busy machine a health check fails now and then.
    fn run(&self, recipe: &str) -> String {
        let mut printed = Vec::new();
        until(recipe, || {
            let output = self
                .shell(recipe)
                .stderr(Stdio::inherit())
                .output()
                .unwrap();
            printed = output.stdout;
            if !output.status.success() {
                eprintln!("{recipe}{}", String::from_utf8_lossy(&printed));
                sleep(Duration::from_secs(1));
            }
            output.status.success()
        });
        String::from_utf8(printed).unwrap()
    }

    /// Two brokers below a prefix, which own two bundles.
    fn brokers(&self, prefix: &str) -> [Channel; 2] {
        let endpoints = self
            .ports
            .map(|[port, _]| format!("http://{}", loopback(port)));
        let brokers = ["broker-1:8080", "broker-3:8080"].map(|name| {
            let options = Options::default().prefix(prefix).wait_for_servers(TIMEOUT);
            let options = options.session_ttl(10 * TIMEOUT);
            let cluster = EtcdCluster::connect(&endpoints, options).unwrap();
            let broker = Channel::join(cluster, name.parse().unwrap())
                .start()
                .unwrap();
            assert!(broker.wait_ready(TIMEOUT));
            broker
        });
        let namespace = "acme/orders".parse().unwrap();
        let two = Cuts::even(KeyRange::FULL, 2);
        brokers[0]
            .ensure_namespace(&namespace, two)
            .wait_result()
            .unwrap();
        for key in [0, u32::MAX] {
            let route = brokers[0].route_key_within(&namespace, key, TIMEOUT);
            assert!(!matches!(route.wait(), Route::NotYet { .. }));
        }
        brokers
    }

    /// Fills etcd to its quota, and frees the space with the page's recipe.
    fn fill_and_free_space(&self, recipe: &str) {
        let fill = "head -c 400000 /dev/zero | tr '\\0' x | etcdctl put filler";
        let is_full = || self.run("etcdctl alarm list").contains("NOSPACE");
        until("etcd is full", || !self.succeeds(fill) && is_full());
        let (look, free) = recipe.split_at(recipe.find("etcdctl compact").unwrap());
        let printed = self.run(look);
        let revision = printed.split_whitespace().last().unwrap();
        let (compact, defragment) = free.split_once('\n').unwrap();
        self.run(&compact.replace("REVISION", revision));
        // `--physical` waits for one server, so another may be defragmented too early.
        until("there is room", || {
            self.run(defragment);
            self.succeeds(fill) && !is_full()
        });
    }

    /// Runs a recipe that ends with `top`, until that has shown the cluster.
    fn watch(&self, recipe: &str) {
        let (before, top) = recipe.trim_end().rsplit_once('\n').unwrap();
        let mut shell = self.shell(&format!("{before}\nexec {top}"));
        let mut top = Process::spawn(shell.stdout(Stdio::piped()));
        let mut lines = BufReader::new(top.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains(": 2 brokers, 2 bundles")));
    }

    /// Checks that `top --json` reports the loss of the quorum, and continues when it is back.
    fn top_survives_an_outage(&self) {
        let mut shell = self.shell("exec deedbook cluster $ADDRESS top --json");
        let mut top = Process::spawn(shell.stdout(Stdio::piped()));
        let lines = BufReader::new(top.stdout.take().unwrap()).lines();
        let mut is_down = lines.map(|line| {
            let status: Value = serde_json::from_str(&line.unwrap()).unwrap();
            status["problems"][0]["rule"] == "unreachable"
        });
        assert!(is_down.any(|is_down| !is_down));
        for (name, expected) in [("STOP", true), ("CONT", false)] {
            self.servers[1..]
                .iter()
                .for_each(|server| server.signal(name));
            assert!(is_down.any(|is_down| is_down == expected), "after {name}");
        }
    }
}

#[test]
fn every_recipe_of_the_operations_pages_works_on_three_servers() {
    let mut all = recipes("etcd.md");
    let machines = Machines::start(&all.remove(0));
    let brokers = machines.brokers("brokers/");
    machines.run("deedbook log generate data/ownership --bundles 8 --changes 20");
    for broker in &brokers {
        let amounts = broker.owned().into_iter().map(|bundle| (bundle, 1.0));
        broker.report(LoadReport::new().amounts("load", amounts));
    }
    all.splice(0..0, recipes("strategies.md"));
    for name in ["operations.md", "upgrading.md", "troubleshooting.md"] {
        all.extend(recipes(name));
    }
    let operations = page("operations.md");
    let (_, pre_stop) = operations.split_once("command: [sh, -c, '").unwrap();
    all.push(pre_stop.split_once("']").unwrap().0.to_owned());
    assert!(all.len() >= 11);
    for recipe in all {
        if recipe.contains("etcdctl compact") {
            machines.fill_and_free_space(&recipe);
        } else if recipe.contains("$ADDRESS top") {
            machines.watch(&recipe);
        } else {
            machines.run(&recipe);
        }
    }
    machines.top_survives_an_outage();
}
