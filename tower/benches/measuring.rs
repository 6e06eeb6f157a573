//! Measures what `balance_by_cpu` costs a handler that does nothing.
//!
//! The speed of a shared machine varies by far more than that cost from one second to the next. So
//! two servers share one core, and are loaded at the same time from another. Each gets half of the
//! core, and the ratio of their rates is that of their costs. A pair of equal servers shows the error.
//!
//! Run it on Linux with `cargo bench -p deedbook-tower --bench measuring`. It needs wrk, taskset and
//! the cores 0 and 1. Under `cargo test` it only checks that everything runs.

mod support;

use axum::routing::get;
use axum::{BoxError, Router};
use deedbook::Cluster;
use deedbook_test_support::{free_address, output};
use std::process::{self, Command};
use std::{env, thread};
use support::{join, print_row, rate, serve};

fn main() -> Result<(), BoxError> {
    let is_full = env::args().any(|argument| argument == "--bench");
    let rounds = if is_full { 21 } else { 1 };

    println!("the rate over that without a meter: median (minimum to maximum) of {rounds} rounds");
    for (name, measures_cpu) in [("balance_by_cpu", true), ("no meter", false)] {
        let mut ratios = Vec::new();
        // Each round has new servers, because the layout of a thread's heap changes its speed.
        for _ in 0..rounds {
            if is_full {
                pin_to_core(0);
            }
            let (ours, baseline) = (start(measures_cpu)?, start(false)?);
            if is_full {
                pin_to_core(1);
            }
            let baseline = thread::spawn(move || rate(&baseline, 1));
            ratios.push(rate(&ours, 1)? / baseline.join().map_err(|_| "wrk has failed")??);
        }
        print_row(name, 3, ratios.into_iter());
    }
    Ok(())
}

/// Returns the address of a new server.
fn start(measures_cpu: bool) -> Result<String, BoxError> {
    let address = free_address();
    let app = Router::new().route("/carts/{user}", get(async || "hello"));
    let layer = join(&Cluster::memory(), &address, measures_cpu)?;
    serve(&address, app.layer(layer))?;
    Ok(address)
}

/// Pins the main thread, and so the threads and processes that it starts from now on.
fn pin_to_core(core: u32) {
    let arguments = [core, process::id()].map(|number| number.to_string());
    output(Command::new("taskset").arg("-pc").args(arguments));
}
