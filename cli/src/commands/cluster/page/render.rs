//! The HTML of the page. Names are text in it, whatever they contain.

use super::picture::picture;
use super::{Overview, Seen};
use crate::commands::cluster::health::Unserved;
use crate::commands::cluster::overview::{Broker, InFlight, Moved, Offered};
use crate::commands::cluster::status::{self, name, seconds};
use crate::commands::cluster::why::Why;
use crate::moment::clock;
use crate::web;
use maud::{Markup, html};

/// The style of all pages, and what this one has in addition.
pub(super) const STYLE: [&str; 2] = [web::STYLE, include_str!("page.css")];

pub(super) const SCRIPT: &str = include_str!("page.js");

/// The whole page, with the state or the reason why it is unknown.
pub(super) fn page(seen: Result<&Seen, &String>) -> String {
    let head = html! {
        link rel="stylesheet" href="page.css";
        script type="module" src="page.js" {}
    };
    let body = html! {
        p #silence.warning role="status" hidden[seen.is_ok()] {
            @if let Err(error) = seen { (error) }
        }
        div #state { @if let Ok(seen) = seen { (state(seen)) } }
    };
    web::page("Cluster", head, body)
}

/// The part that changes.
pub(super) fn state(Seen { overview, keys }: &Seen) -> Markup {
    let Overview {
        verdict,
        problems,
        address,
        time,
        brokers,
        balancing,
        free,
        offers,
        in_flight,
        hooks,
        moves,
        ..
    } = overview;
    html! {
        header {
            h1 .bad[!problems.is_empty()] { (verdict) }
            p { (address) @if let Some(time) = time { ", " time { (clock(*time)) } } }
        }
        @if !keys.strips.is_empty() { (picture(keys, overview)) }
        @for problem in problems {
            section.problem { h2 { (problem.text) } p { (problem.advice) } }
        }
        section {
            h2 { "Brokers" }
            (rows(&["", "bundles", "load", "messages/s", "traffic"], brokers.iter().map(broker)))
            @if !balancing { p { "Balancing is off." } }
            @if *free > 0 { p { (status::free(*free)) } }
            @for failed in overview.earlier_failures() { p { (failed) } }
            p { (overview.rules_in_words()) }
        }
        @if !hooks.unserved.is_empty() {
            section {
                h2 { "Not served" }
                @let listed = hooks.unserved.iter().take(30).map(unserved);
                (rows(&["broker", "for", "failed attempts", "error"], listed))
            }
        }
        @if !offers.is_empty() {
            section {
                h2 { "Being prepared" }
                (rows(&["owner", "change", "for", "because"], offers.iter().map(offered)))
            }
        }
        section {
            h2 { "In flight" }
            @if in_flight.is_empty() { p { "Nothing." } } @else {
                (rows(&["state", "from", "to", "for", "because"], in_flight.iter().map(flying)))
            }
        }
        section {
            h2 { "Last moves" }
            @if moves.is_empty() { p { "The log retains none." } } @else {
                (rows(&["at", "from", "to", "because"], moves.iter().take(30).map(moved)))
            }
        }
    }
}

/// A table whose rows begin with a name.
fn rows(headings: &[&str], rows: impl Iterator<Item = (String, Vec<String>)>) -> Markup {
    html! {
        div.scroll {
            table {
                thead { tr { th {} @for heading in headings { th scope="col" { (heading) } } } }
                tbody {
                    @for (name, cells) in rows {
                        tr { th scope="row" { (name) } @for cell in cells { td { (cell) } } }
                    }
                }
            }
        }
    }
}

fn broker(of: &Broker) -> (String, Vec<String>) {
    (of.broker.to_string(), status::cells(of))
}

fn unserved(of: &Unserved) -> (String, Vec<String>) {
    let error = of.error_broker.as_ref().zip(of.error.as_ref());
    let cells = vec![
        of.broker.to_string(),
        seconds(Some(of.seconds)),
        of.failed_attempts.to_string(),
        error.map_or_else(String::new, |(broker, error)| format!("{broker}: {error}")),
    ];
    (of.bundle.to_string(), cells)
}

fn offered(of: &Offered) -> (String, Vec<String>) {
    let cells = vec![
        name(of.from.as_ref()),
        of.text.clone(),
        seconds(of.seconds),
        reason(of.why.as_ref()),
    ];
    (of.bundle.to_string(), cells)
}

fn flying(of: &InFlight) -> (String, Vec<String>) {
    let cells = vec![
        of.state.clone(),
        name(of.from.as_ref()),
        name(of.to.as_ref()),
        seconds(of.seconds),
        reason(of.why.as_ref()),
    ];
    (of.bundle.to_string(), cells)
}

fn moved(of: &Moved) -> (String, Vec<String>) {
    let cells = vec![
        of.time
            .map_or_else(|| format!("position {}", of.position), clock),
        name(of.from.as_ref()),
        of.destination(),
        reason(of.why.as_ref()),
    ];
    (of.bundle.to_string(), cells)
}

fn reason(why: Option<&Why>) -> String {
    why.map_or_else(String::new, |why| why.text.clone())
}
