//! Comparisons of deedbook with the work of others and with the limits of the machine, in
//! alternating runs of one process. Only figures of one run are compared.
//!
//! A section is a list of cases; a case measures its subjects in turn, once a round. To add one:
//! write a module in `sections/` with a `pub(super) const SECTION`, and list it in
//! [`sections::ALL`].

pub(crate) mod brokers;
mod case;
pub mod corpus;
mod figure;
mod report;
mod results;
mod section;
pub(crate) mod sections;
mod stores;
mod timing;

pub use case::{Case, Subject};
pub use figure::{Bound, Figure, Goal, Unit};
pub use report::{json, print};
pub use results::{CaseResult, Ratio, Series, Spread};
pub use section::{ROUNDS, Section, Setting};
pub use sections::growth::events::run_events;
pub use sections::open::open_store;
pub use timing::{Latencies, Stopwatch};

/// All sections.
#[must_use]
pub fn sections() -> &'static [&'static Section] {
    &sections::ALL
}

/// Measures a section, and names each case on standard error.
#[must_use]
pub fn run(section: &Section, setting: &Setting) -> Vec<CaseResult> {
    let cases = (section.cases)(setting).into_iter();
    let selected = cases.filter(|case| case.name.contains(&setting.only));
    let measured = selected.map(|mut case| {
        eprintln!("{}: {}", section.name, case.name);
        case.measure(setting.rounds)
    });
    measured.collect()
}
