//! The live page of a cluster follows it, and shows names as text.

use crate::browser::{Browser, assert_no_errors_or_foreign_requests};
use deedbook::channel::{Channel, Cluster};
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A broker name that would become an HTML element if the page did not escape it.
const NAME: &str = "<img/src=x/onerror=alert(1)>:1";

/// Waits until an expression is true.
fn wait_for(browser: &mut Browser, what: &str) {
    let wait = format!(
        "new Promise(done => {{ const look = () => ({what}) ? done(true) : setTimeout(look, 50); \
         look(); }})"
    );
    assert_eq!(browser.evaluate(&wait), true);
}

#[test]
#[ignore = "needs Chromium; part of scripts/verify page"]
fn page_of_a_cluster_follows_it() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::file(directory.path().join("log")).unwrap();
    let broker = Channel::join(cluster, NAME.parse().unwrap());
    let broker = broker.start().unwrap();
    assert!(broker.wait_ready(Duration::from_secs(120)));
    let create = |name: &str| {
        let created = broker.create_namespace(&name.parse().unwrap(), None);
        created.wait_result().unwrap();
    };
    create("acme/orders");
    let mut command = Command::new(env!("CARGO_BIN_EXE_deedbook"))
        .args(["cluster", directory.path().join("log").to_str().unwrap()])
        .args(["page", "--listen"])
        .arg(deedbook_test_support::loopback(0).to_string())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut url = String::new();
    let mut output = BufReader::new(command.stdout.take().unwrap());
    output.read_line(&mut url).unwrap();
    let url = url.trim();

    let mut browser = Browser::start();
    browser.emulate(1200, "light");
    browser.open(url);
    // A broker can be ready before it is elected.
    let is_well = "document.querySelector('h1')?.textContent.startsWith('All is well')";
    wait_for(&mut browser, is_well);
    let heading = browser.evaluate("document.querySelector('h1').textContent");
    let expected = format!("All is well: 1 broker, 1 bundle in 1 namespace; {NAME} leads.");
    assert_eq!(heading, expected.as_str());
    assert_eq!(browser.evaluate("document.images.length"), 0);
    create("acme/more");
    let has_more = "document.querySelector('h1').textContent.includes('in 2 namespaces')";
    wait_for(&mut browser, has_more);
    let strips = "[...document.querySelectorAll('.strip > svg g')].map(of => of.classList[0])";
    assert_eq!(browser.evaluate(strips), json!(["free", "free"]));
    let bundle = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
    broker.place(&bundle).wait_result().unwrap();
    wait_for(&mut browser, "document.querySelector('.strip .served')");
    // The owner's part has its colour in the legend, and lies above the tables.
    let served = "(() => { const part = document.querySelector('.strip .served rect'); \
        const legend = getComputedStyle(document.querySelector('#keys .legend b')); \
        const top = element => element.getBoundingClientRect().top; \
        return [getComputedStyle(part).fill === legend.backgroundColor, \
            part.getBoundingClientRect().width > 600, \
            top(part) < top(document.querySelector('table'))]; })()";
    assert_eq!(browser.evaluate(served), json!([true, true, true]));
    browser.take_picture("cluster");
    browser.emulate(390, "dark");
    let wide = browser.evaluate("document.documentElement.scrollWidth");
    assert!(wide.as_u64() <= Some(390), "{wide} wide");
    browser.take_picture("cluster-phone");
    assert_no_errors_or_foreign_requests(&browser.events, url);

    // Once the command has exited, the page says so, and keeps showing the last state.
    command.kill().unwrap();
    command.wait().unwrap();
    wait_for(&mut browser, "!document.getElementById('silence').hidden");
    assert_eq!(
        browser.evaluate("document.querySelectorAll('.strip > svg').length"),
        2
    );
}
