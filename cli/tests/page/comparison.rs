//! The page of a comparison shows its plots, and explains why something moved.

use crate::browser::{Browser, assert_no_errors_or_foreign_requests};
use serde_json::json;
use snapbox::cmd::Command as Deedbook;
use std::path::Path;

#[test]
#[ignore = "needs Chromium; part of scripts/verify page"]
fn page_shows_what_moved_and_why() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("report.html");
    Deedbook::new(env!("CARGO_BIN_EXE_deedbook"))
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap())
        .args([
            "simulate",
            "scenarios/six-brokers.toml",
            "--strategy",
            // One of these must win clearly, because a tie marks no column.
            "uniform,global,overload",
        ])
        .args(["--seeds", "2", "--report", page.to_str().unwrap()])
        .assert()
        .code(0);
    let mut browser = Browser::start();
    browser.emulate(1200, "light");
    browser.open(&format!("file://{}", page.display()));

    // Six brokers for each of three strategies, and something in every heat map.
    let lines = "[...document.querySelectorAll('path.broker')]\
        .filter(line => line.getTotalLength() > 100).length";
    assert_eq!(browser.evaluate(lines), 18);
    let painted = "[...document.querySelectorAll('canvas')]\
        .filter(canvas => canvas.getContext('2d')\
        .getImageData(0, 0, canvas.width, canvas.height).data.some(byte => byte > 0)).length";
    assert_eq!(browser.evaluate(painted), 3);
    assert!(
        browser
            .evaluate("document.querySelectorAll('td.best').length")
            .as_u64()
            > Some(0)
    );

    let place = "(() => { const mark = document.querySelector('circle.move'); \
        mark.scrollIntoView({ block: 'center' }); const box = mark.getBoundingClientRect(); \
        return [box.x + box.width / 2, box.y + box.height / 2]; })()";
    let place = browser.evaluate(place);
    let hover = json!({ "type": "mouseMoved", "x": place[0], "y": place[1] });
    browser.ask("Input.dispatchMouseEvent", hover);
    let tip = browser.evaluate(
        "document.getElementById('tip').hidden ? '' : document.getElementById('tip').textContent",
    );
    let tip = tip.as_str().unwrap();
    // The marks of several strategies may overlap.
    let reasons = [
        "because its owner stood ",
        "because its owner stands out: ",
        "because the target is ",
    ];
    assert!(reasons.iter().any(|why| tip.contains(*why)), "{tip}");
    browser.take_picture("hover");
    let repeat = browser.evaluate("document.querySelector('pre code').textContent");
    let repeat = repeat.as_str().unwrap();
    assert!(
        repeat.starts_with("deedbook simulate scenarios/six-brokers.toml"),
        "{repeat}"
    );
    let scenario = browser.evaluate("document.querySelector('details code').textContent");
    assert!(scenario.as_str().unwrap().contains("[[events]]"));

    assert_events_are_named(&mut browser);
    assert_strips_are_explained(&mut browser);
    assert_fits_all_sizes(&mut browser);
    assert_winner_is_visible(&mut browser);
    assert_no_errors_or_foreign_requests(&browser.events, "file:");
}

fn assert_strips_are_explained(browser: &mut Browser) {
    let drawn = "(() => { const texts = []; \
        CanvasRenderingContext2D.prototype.fillText = text => texts.push(text); \
        dispatchEvent(new Event('resize')); return texts.map(text => text.split(': ')[0]); })()";
    let names: Vec<_> = (1..=6)
        .map(|number| format!("broker-{number}:8080"))
        .collect();
    assert_eq!(browser.evaluate(drawn), json!([&names[..]; 3].concat()));
    let scales = "document.querySelectorAll('.plot .strips .scale').length";
    assert_eq!(browser.evaluate(scales), 3);

    let page = browser.evaluate("location.href");
    browser.open(page.as_str().unwrap());
}

fn assert_events_are_named(browser: &mut Browser) {
    let events = browser.evaluate("document.querySelector('ol.events').textContent");
    let events = events.as_str().unwrap();
    assert!(events.contains("broker-3:8080 dies"), "{events}");
    let numbers = "[...document.querySelectorAll('.plot svg')]\
        .every(plot => plot.querySelector('text.number').textContent.startsWith('1'))";
    assert_eq!(
        browser.evaluate(numbers),
        true,
        "a plot lacks the numbers of events"
    );
}

/// Asserts that the winner's column is within the width of a phone's screen.
fn assert_winner_is_visible(browser: &mut Browser) {
    let edges = "[...document.querySelectorAll('section > .scroll td.winner')]\
        .map(cell => cell.getBoundingClientRect().right)";
    let edges = browser.evaluate(edges);
    let edges = edges.as_array().unwrap();
    assert_eq!(edges.len(), 5);
    let in_sight = edges.iter().all(|edge| edge.as_f64() <= Some(390.0));
    assert!(in_sight, "{edges:?}");
}

/// Asserts that the page does not overflow in light or dark mode, on a wide screen or on a phone.
fn assert_fits_all_sizes(browser: &mut Browser) {
    let mut papers = Vec::new();
    for (name, width, scheme) in [
        ("light", 1200, "light"),
        ("dark", 1200, "dark"),
        ("phone", 390, "light"),
        ("phone-dark", 390, "dark"),
    ] {
        browser.emulate(width, scheme);
        browser.evaluate("scrollTo(0, 0)");
        papers.push(browser.evaluate("getComputedStyle(document.body).backgroundColor"));
        let wide = browser.evaluate("document.documentElement.scrollWidth");
        assert!(wide.as_u64() <= Some(width.into()), "{name} is {wide} wide");
        browser.take_picture(name);
    }
    assert_ne!(papers[0], papers[1], "dark is dark");
}
