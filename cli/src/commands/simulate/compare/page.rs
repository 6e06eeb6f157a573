//! Renders a comparison as one self-contained HTML page.

use super::data::Plots;
use super::ideal;
use super::output::{Compared, VariantOutput};
use crate::measures::{MOVED_OFTEN, OVERLOADED, shown};
use crate::text::time;
use crate::web::{STYLE, page};
use deedbook::sim::measures::{Better, History, Measure};
use maud::{Markup, PreEscaped, html};

const SCRIPT: &str = include_str!("page.js");

/// Renders the page, with plots of one run for each variant.
pub(super) fn render(output: &Compared, scenario: &str, runs: &[(&str, &History)]) -> String {
    let mut runs = runs.to_vec();
    // The winner comes first, so that it is seen on a narrow screen, too.
    runs.sort_by_key(|(name, _)| Some(*name) != output.best.as_deref());
    let plots = Plots::new(&output.events, &runs);
    let data = serde_json::to_string(&plots).unwrap_or_default();
    // No text in the data may close its HTML element.
    let data = data.replace('<', "\\u003c");
    let title = match output.about.as_str() {
        "" => &output.scenario,
        about => about,
    };
    let body = html! {
        header {
            h1 { (title) }
            // A no-break space keeps the percent sign on the line of its number.
            p.verdict { (output.verdict.replace(" %", "\u{a0}%")) }
            p { (output.scenario) ", " (seeds(output)) }
            @if output.interrupted {
                p.warning { "Interrupted: incomplete runs are omitted." }
            }
            @for note in &output.notes { p { (note) } }
        }
        main {
            (load(output, plots.highest()))
            (measures(output))
            section {
                h2 { "The ideal" }
                p { (ideal::ABOUT) "." }
                (ideal::table(&output.ideal).html())
            }
            section {
                h2 { "Repeat" }
                pre { code { (output.command) } }
                details {
                    summary { "The scenario" }
                    pre { code { (scenario) } }
                }
            }
        }
        div #tip role="status" hidden {}
        script #data type="application/json" { (PreEscaped(data)) }
        script type="module" { (PreEscaped(SCRIPT)) }
    };
    page(title, html! { style { (PreEscaped(STYLE)) } }, body)
}

fn seeds(output: &Compared) -> String {
    match output.seeds.as_slice() {
        [first, .., last] => format!("seeds {first} to {last}"),
        _ => format!("seed {}", output.seeds.first().copied().unwrap_or_default()),
    }
}

/// Renders the page's "Load and moves" section: the plots of each broker's load, and the numbered
/// list of the events that the plots mark.
fn load(output: &Compared, highest: f64) -> Markup {
    let first = output.seeds.first().copied().unwrap_or_default();
    html! {
        section {
            h2 { "Load and moves" }
            p {
                "A line is a broker's load, in percent of its busiest resource (seed " (first) "). "
                "Point at a dot to see what moved, and why. The strips below each plot show how "
                "many bundles each broker holds over the same time."
            }
            div.legend #marks {
                span { i.mean {} "average load" }
                span { i.dot {} "bundles moved; the size shows their traffic" }
                span { i.dot.wrong {} "a move that left the destination hotter than the source" }
            }
            @if highest > 100.0 { p { (OVERLOADED) } }
            @if !output.events.is_empty() {
                ol.events {
                    @for event in &output.events {
                        li { (event.text) " " small { (time(event.at_s)) } }
                    }
                }
            }
            div #plots {}
        }
    }
}

/// Renders the measures of the summary, and the others in a collapsed section.
fn measures(output: &Compared) -> Markup {
    let (few, rest): (Vec<_>, Vec<_>) = {
        let all = output.measures.iter().enumerate();
        all.partition(|(_, measure)| output.is_shown(measure))
    };
    html! {
        section {
            h2 { "Measures" }
            p {
                @if output.seeds.len() > 1 {
                    "The median over all seeds, with the minimum and the maximum. "
                }
                @if output.variants.len() > 1 { "The best value of each row is bold." }
            }
            (rows(output, &few))
            @if output.moved_often() { p { (MOVED_OFTEN) } }
            @if !rest.is_empty() {
                details {
                    summary { (rest.len()) " more measures" }
                    (rows(output, &rest))
                }
            }
        }
    }
}

/// Renders an HTML table with a row for each of `measures` and a column for each variant. The best
/// variant, if there is one, comes first.
fn rows(output: &Compared, measures: &[(usize, &Measure)]) -> Markup {
    let is_winner = |variant: &VariantOutput| Some(&variant.name) == output.best.as_ref();
    let mut variants: Vec<_> = output.variants.iter().collect();
    variants.sort_by_key(|variant| !is_winner(variant));
    html! {
        div.scroll {
            table {
                thead {
                    tr {
                        th {}
                        @for variant in &variants {
                            th.winner[is_winner(variant)] scope="col" {
                                (variant.name)
                                @if is_winner(variant) { " " small { "does best" } }
                            }
                        }
                    }
                }
                tbody {
                    @for (index, measure) in measures {
                        @let figures = variants.iter().map(|variant| variant.measures.get(*index));
                        @let medians: Vec<_> = figures.map(|figure| figure?.all.median).collect();
                        @let best = best(&medians, measure.better);
                        tr {
                            th scope="row" {
                                (measure.title)
                                @if !measure.unit.is_empty() { " " small { (measure.unit) } }
                            }
                            @for (place, variant) in variants.iter().enumerate() {
                                @let cell = variant.measures.get(*index).map(|row| row.all.cell());
                                @let (median, range) = cell.unwrap_or_default();
                                td.best[best == Some(place)].winner[is_winner(variant)] {
                                    (median)
                                    @if let Some(range) = range { " " small { (range) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Returns the index of the best median, or `None` if it is the only one, or if another is printed
/// as the same number.
fn best(medians: &[Option<f64>], better: Better) -> Option<usize> {
    let known = medians.iter().enumerate();
    let known = known.filter_map(|(place, median)| Some((place, (*median)?)));
    let (place, best) = known.reduce(|one, other| {
        let is_better = match better {
            Better::Less => other.1 < one.1,
            Better::More => other.1 > one.1,
        };
        if is_better { other } else { one }
    })?;
    let best = shown(Some(best));
    let same = medians.iter().filter(|median| shown(**median) == best);
    (same.count() == 1 && medians.len() > 1).then_some(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn best_value_is_marked_unless_another_looks_the_same() {
        let least = |medians: &[f64]| {
            let medians: Vec<_> = medians.iter().copied().map(Some).collect();
            best(&medians, Better::Less)
        };
        assert_eq!(least(&[3.0, 1.0, 2.0]), Some(1));
        assert_eq!(least(&[3.0, 1.0, 1.0]), None);
        assert_eq!(least(&[3.0, 1.01, 1.02]), None, "both are shown as 1.0");
        assert_eq!(least(&[3.0]), None);
        assert_eq!(best(&[Some(3.0), Some(4.0)], Better::More), Some(1));
        assert_eq!(best(&[None, Some(4.0)], Better::Less), Some(1));
        assert_eq!(best(&[None, None], Better::Less), None);
    }
}
