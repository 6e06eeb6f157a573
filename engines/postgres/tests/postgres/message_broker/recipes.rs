//! Runs the commands that the manual gives for the example, on local addresses.

use super::curl::{consume, metric, publish, retry};
use super::process::{Broker, Running};
use crate::command::succeeds;
use crate::server::{Postgres, free_port, output, until};
use std::path::Path;
use std::process::Command;

fn page(name: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    std::fs::read_to_string(docs.join(name)).unwrap()
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect(start);
    rest.split_once(end).expect(end).0
}

/// Starts a broker with the arguments of a recipe, after expanding them as its supervisor would.
fn start(server: &Postgres, arguments: &str) -> Broker {
    let arguments = arguments
        .replace(":8080", &format!(":{}", free_port()))
        .replace("0.0.0.0", "127.0.0.1")
        .replace("$(POD_IP)", "127.0.0.1")
        .replace("$(BROKER)", "broker-0")
        .replace("$(MILLICORES)", "500")
        .replace("$(ADDRESS)", &server.url())
        .replace("${ADDRESS}", &server.url())
        .replace("%H", "localhost");
    Broker::with_arguments(&Vec::from_iter(arguments.split_whitespace()))
}

#[test]
fn kubernetes_and_systemd_recipes_run_the_example() {
    let page = page("operations.md");
    let server = Postgres::start();

    let mut pod = start(
        &server,
        &between(&page, "args:", "env:").replace(" - ", " "),
    );
    let probe = between(&page, "httpGet: { path: ", ",");
    retry(&format!("{}{probe}", pod.url), &[]);
    publish(&pod.url, "a", "first");

    let exec_start = between(&page, "ExecStart=/usr/local/bin/message_broker", "\n");
    let mut unit = start(&server, exec_start);
    // The pod's name is not a host, so the redirect must use its advertised address.
    assert_eq!(publish(&unit.url, "b", "second"), 1);

    let pre_stop = between(&page, "command: [sh, -c, 'deedbook ", "']")
        .replace("\"$ADDRESS\"", &server.url())
        .replace("\"$BROKER\"", "broker-0");
    succeeds(&Vec::from_iter(pre_stop.split(' ')));
    until("the pod is empty", || {
        metric(&pod.url, "deedbook_owned_bundles") == 0.0
    });
    assert_eq!(consume(&pod.url, "orders", 0), ["first", "second"]);
    pod.running.stop("TERM");
    unit.running.stop("TERM");
}

#[test]
fn curl_commands_of_the_manual_print_what_it_shows() {
    let page = page("message-broker.md");
    let mut process = Running::example(&["--listen=127.0.0.1:0"]);
    let urls: [String; 3] = process.urls();
    // The first request waits for an owner, which could time out on a busy machine.
    consume(&urls[0], "orders", 0);

    let mut session = between(&page, "```console\n$ ", "```").to_owned();
    for (port, url) in (8081..).zip(&urls) {
        session = session.replace(&format!("127.0.0.1:{port}"), url);
    }
    for step in session.split("$ ") {
        let (command, expected) = step.split_once('\n').unwrap();
        let printed = output(
            Command::new("sh")
                .args(["-c", command])
                .env("no_proxy", "*"),
        );
        assert_eq!(printed, expected.trim(), "{command}");
    }
}
