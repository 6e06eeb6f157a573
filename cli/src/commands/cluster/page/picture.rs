//! Draws the key space: a strip for each namespace, coloured by owner.
//!
//! The picture is SVG with classes only, because the page's security policy forbids inline styles.

use super::Overview;
use super::key_space::{Condition, KeySpace, Segment};
use crate::text::count;
use deedbook::ids::BrokerId;
use maud::{Markup, html};
use std::collections::{BTreeMap, BTreeSet};

/// How many colours page.css has for brokers. Beyond that, their numbers tell them apart.
const COLOURS: usize = 8;

/// The minimum width of a segment that needs attention, in percent of its strip.
const VISIBLE_MIN: f64 = 0.5;
const LABELLED_MIN: f64 = 3.0;

/// The conditions that the legend explains.
const LEGEND: [Condition; 4] = [
    Condition::Offered,
    Condition::InFlight,
    Condition::Unserved,
    Condition::Free,
];

/// The number, counted from 1, that labels each broker in the picture of the key space.
struct Numbers<'a>(BTreeMap<&'a BrokerId, usize>);

pub(super) fn picture(keys: &KeySpace, overview: &Overview) -> Markup {
    let names: BTreeSet<&BrokerId> = overview
        .brokers
        .iter()
        .map(|broker| &broker.broker)
        .collect();
    let numbers = Numbers(names.into_iter().zip(1..).collect());
    html! {
        section #keys {
            h2 { "Key space" }
            (patterns())
            div.legend {
                @for (broker, number) in &numbers.0 {
                    span { b class=(numbers.colour(Some(broker))) { (number) } (broker) }
                }
            }
            @for strip in &keys.strips {
                div.strip {
                    span { (strip.namespace) }
                    svg role="img" aria-label={ "Owners of " (strip.namespace) } {
                        // What needs attention is drawn last, over its neighbours.
                        @let (normal, urgent): (Vec<_>, Vec<_>) =
                            strip.segments.iter()
                                .partition(|segment| segment.condition <= Condition::Free);
                        @for one in normal.into_iter().chain(urgent) { (segment(one, &numbers)) }
                    }
                }
            }
            div.strip.axis { span {} div { span { "0x00000000" } span { "0xffffffff" } } }
            div.legend {
                @for condition in LEGEND {
                    span { (sample(condition)) (words(condition)) }
                }
            }
            @if keys.omitted > 0 {
                p { "Not shown: " (count(keys.omitted, "namespace")) " with no more urgent state." }
            }
        }
    }
}

/// Defines the hatching patterns, so that readers can tell the conditions apart without colour
/// vision.
fn patterns() -> Markup {
    html! {
        svg.patterns aria-hidden="true" {
            @for (id, angle) in [("in-flight", 45), ("unserved", -45)] {
                pattern id=(id) width="8" height="8" patternUnits="userSpaceOnUse"
                    patternTransform={ "rotate(" (angle) ")" } {
                    rect.ground width="8" height="8" {}
                    rect.hatch width="3" height="8" {}
                }
            }
        }
    }
}

fn sample(condition: Condition) -> Markup {
    html! {
        svg.sample aria-hidden="true" {
            g class=(class(condition)) {
                rect.bundle.other width="100%" height="100%" {}
                @if condition == Condition::Offered {
                    rect.next y="72%" width="100%" height="28%" {}
                }
            }
        }
    }
}

fn segment(segment: &Segment, numbers: &Numbers<'_>) -> Markup {
    let percent = |key: u32| f64::from(key) * 100.0 / f64::from(u32::MAX);
    let least = if segment.condition > Condition::Free {
        VISIBLE_MIN
    } else {
        0.0
    };
    let width = (percent(segment.upper) - percent(segment.lower)).max(least);
    let left = percent(segment.lower).min(100.0 - width);
    let [x, middle, wide] = [left, left + width / 2.0, width].map(|at| format!("{at:.3}%"));
    let holder = segment.holder.as_ref();
    let next = segment.next.as_ref();
    html! {
        g class=(class(segment.condition)) {
            title { (describe(segment)) }
            rect class={ "bundle " (numbers.colour(holder)) } x=(x) width=(wide) height="100%" {}
            @if next.is_some() || segment.condition == Condition::Offered {
                rect class={ "next " (numbers.colour(next)) } x=(x) y="72%" width=(wide)
                    height="28%" {}
            }
            @if width >= LABELLED_MIN {
                text x=(middle) y="50%" {
                    (numbers.label(holder))
                    @if next.is_some() { "→" (numbers.label(next)) }
                }
            }
        }
    }
}

fn describe(segment: &Segment) -> String {
    let mut text = format!("{}: {}", segment.bundle, words(segment.condition));
    text.extend(
        segment
            .holder
            .iter()
            .map(|holder| format!("\nowner: {holder}")),
    );
    text.extend(
        segment
            .next
            .iter()
            .map(|next| format!("\nnext owner: {next}")),
    );
    if segment.bundles > 1 {
        text += &format!("\nrepresents {} narrow bundles", segment.bundles);
    }
    text
}

const fn class(condition: Condition) -> &'static str {
    match condition {
        Condition::Served => "served",
        Condition::Free => "free",
        Condition::Offered => "offered",
        Condition::InFlight => "in-flight",
        Condition::Unserved => "unserved",
    }
}

const fn words(condition: Condition) -> &'static str {
    match condition {
        Condition::Served => "served",
        Condition::Free => "free until a client looks it up",
        Condition::Offered => "served while the next owner prepares",
        Condition::InFlight => "in flight",
        Condition::Unserved => "not served",
    }
}

impl Numbers<'_> {
    fn colour(&self, broker: Option<&BrokerId>) -> String {
        let number = broker.and_then(|broker| self.0.get(broker));
        number.map_or_else(
            || "other".to_owned(),
            |number| format!("c{}", (number - 1) % COLOURS),
        )
    }

    fn label(&self, broker: Option<&BrokerId>) -> String {
        let number = broker.and_then(|broker| self.0.get(broker));
        number.map(ToString::to_string).unwrap_or_default()
    }
}
