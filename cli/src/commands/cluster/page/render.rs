//! Renders the HTML of the page. All names are escaped.

use super::PageState;
use super::picture::picture;
use crate::commands::cluster::health::Unserved;
use crate::commands::cluster::overview::{InFlight, Moved, Offered};
use crate::commands::cluster::status::{self, seconds};
use crate::commands::live::reason::Reason;
use crate::moment::clock;
use crate::text::{Grid, or_dash};
use crate::web;
use maud::{Markup, html};

/// The style sheet that all pages share, followed by this page's own.
pub(super) const STYLE: [&str; 2] = [web::STYLE, include_str!("page.css")];

pub(super) const SCRIPT: &str = include_str!("page.js");

/// Renders the whole page, with the state or the reason why it is unknown.
pub(super) fn page(seen: Result<&PageState, &String>) -> String {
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

/// Renders the state of the cluster, which is the part of the page that the script refreshes.
pub(super) fn state(PageState { overview, keys }: &PageState) -> Markup {
    let problems = &overview.problems;
    let hooks = &overview.hooks;
    html! {
        header {
            h1 .bad[!problems.is_empty()] { (overview.verdict) }
            p { (overview.address)
                @if let Some(time) = overview.time { ", " time { (clock(time)) } } }
        }
        @if !keys.strips.is_empty() { (picture(keys, overview)) }
        @for problem in problems {
            section.problem { h2 { (problem.text) } p { (problem.advice) } }
        }
        section {
            h2 { "Brokers" }
            (status::brokers(&overview.brokers).html())
            @if !overview.balancing { p { "Balancing is off." } }
            @if overview.free > 0 { p { (status::free(overview.free)) } }
            @for failed in overview.earlier_failures() { p { (failed) } }
            p { (overview.describe_protocol_version()) }
        }
        @if !hooks.unserved.is_empty() {
            section { h2 { "Not served" } (unserved(&hooks.unserved)) }
        }
        @if !overview.offers.is_empty() {
            section { h2 { "Being prepared" } (offers(&overview.offers)) }
        }
        section {
            h2 { "In flight" }
            @if overview.in_flight.is_empty() { p { "Nothing." } }
            @else { (in_flight(&overview.in_flight)) }
        }
        section {
            h2 { "Last moves" }
            @if overview.moves.is_empty() { p { "The log retains none." } }
            @else { (moves(&overview.moves)) }
            @if let Some(history) = overview.describe_history() { p { (history) } }
        }
    }
}

fn unserved(all: &[Unserved]) -> Markup {
    Grid::new(all.iter().take(30))
        .name("bundle", |row| &row.bundle)
        .name("broker", |row| &row.broker)
        .text("for", |row| seconds(Some(row.seconds)))
        .number("failed attempts", |row| row.failed_attempts)
        .text("error", |row| match (&row.error_broker, &row.error) {
            (Some(broker), Some(error)) => format!("{broker}: {error}"),
            _ => String::new(),
        })
        .html()
}

fn offers(all: &[Offered]) -> Markup {
    Grid::new(all)
        .name("bundle", |row| &row.bundle)
        .name("owner", |row| or_dash(row.from.as_ref()))
        .text("change", |row| &row.text)
        .text("for", |row| seconds(row.start.seconds))
        .text("because", |row| reason(row.start.why.as_ref()))
        .html()
}

fn in_flight(all: &[InFlight]) -> Markup {
    Grid::new(all)
        .name("bundle", |row| &row.bundle)
        .text("state", |row| &row.state)
        .name("from", |row| or_dash(row.from.as_ref()))
        .name("to", |row| or_dash(row.to.as_ref()))
        .text("for", |row| seconds(row.start.seconds))
        .text("because", |row| reason(row.start.why.as_ref()))
        .html()
}

fn moves(all: &[Moved]) -> Markup {
    let position = |row: &Moved| format!("position {}", row.position);
    Grid::new(all.iter().take(30))
        .name("bundle", |row| &row.bundle)
        .text("at", |row| row.time.map_or_else(|| position(row), clock))
        .name("from", |row| or_dash(row.from.as_ref()))
        .name("to", Moved::destination)
        .text("because", |row| reason(row.why.as_ref()))
        .html()
}

fn reason(why: Option<&Reason>) -> String {
    why.map_or_else(String::new, |why| why.text.clone())
}
