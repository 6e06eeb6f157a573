//! The plot in the README shows what the simulator computes. `scripts/fix` draws it again.

use crate::{number, root, text};
use serde_json::Value;
use snapbox::{Data, assert_data_eq};

const COMMAND: &str =
    "simulate scenarios/evidence/added-broker.toml --strategy avg,threshold --seeds 1";

/// The line and the label of one strategy. A round is 10 pixels wide, a point 2 pixels high.
fn curve(variant: &Value, colour: &str) -> String {
    let rounds = variant["measures"][0]["rounds"].as_array().unwrap();
    let heights: Vec<_> = rounds
        .iter()
        .map(|round| 230 - 2 * number(&round["median"]).round() as i64)
        .collect();
    let points = (50..)
        .step_by(10)
        .zip(&heights)
        .map(|(x, y)| format!("\n{x},{y}"));
    let (name, last) = (variant["name"].as_str().unwrap(), heights.last().unwrap());
    format!(
        "<polyline fill='none' stroke='{colour}' stroke-width='2' points='{}'/>\n\
         <text x='650' y='{last}' fill='{colour}'>{name}</text>\n",
        points.collect::<String>()
    )
}

#[test]
fn plot_shows_the_spread_under_avg_and_threshold() {
    let readme = std::fs::read_to_string(root().join("README.md")).unwrap();
    assert!(readme.contains(COMMAND));
    let args: Vec<_> = COMMAND.split(' ').chain(["--json"]).collect();
    let output: Value = serde_json::from_str(&text(&args)).unwrap();
    let mut svg = "<svg xmlns='http://www.w3.org/2000/svg' width='730' height='270'\n \
                   font-family='sans-serif' font-size='13'>\n\
                   <rect width='730' height='270' fill='white'/>\n\
                   <text x='50' y='18'>Hottest minus coldest broker, in points of load</text>\n\
                   <text x='650' y='250'>minutes</text>\n"
        .to_owned();
    for step in 0..=4 {
        let (y, x) = (230 - 50 * step, 50 + 140 * step);
        svg += &format!("<path d='M50 {y}h590' stroke='#ddd'/>\n");
        svg += &format!("<text x='20' y='{y}'>{}</text>\n", 25 * step);
        svg += &format!("<text x='{x}' y='250'>{}</text>\n", 14 * step);
    }
    svg += &curve(&output["variants"][0], "#0072b2");
    svg += &curve(&output["variants"][1], "#d55e00");
    let file = Data::read_from(&root().join("docs/avg-and-threshold.svg"), None);
    assert_data_eq!(svg + "</svg>\n", file.raw());
}
