//! Three nodes of a small key-value broker in one process, under load, while bundles move and
//! split. Some writes stall until their key has another owner; storage rejects them by their
//! fencing token.
//!
//! ```sh
//! cargo run --release --example broker -- --seconds 30
//! ```
//!
//! Exits with status 1 if a stale write was accepted, or an acknowledged increment was lost.
//! `--no-fence` shows that both happen if storage does not check fencing tokens.
//!
//! This program tests deedbook. For a broker to copy, see `examples/message-broker`.

mod kv;

use kv::{Fences, Load, Report, run};
use std::error::Error;
use std::process::ExitCode;

fn load() -> Result<Load, Box<dyn Error>> {
    let mut load = Load {
        seed: 1,
        seconds_max: 10,
        late_writes_max: u64::MAX,
        fences: Fences::Checked,
    };
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        let mut number = || -> Result<u64, Box<dyn Error>> {
            let value = arguments.next();
            Ok(value.ok_or("a number is missing")?.parse()?)
        };
        match argument.as_str() {
            "--seconds" => load.seconds_max = number()?,
            "--seed" => load.seed = number()?,
            "--no-fence" => load.fences = Fences::Ignored,
            _ => return Err("usage: broker [--seconds N] [--seed N] [--no-fence]".into()),
        }
    }
    Ok(load)
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let load = load()?;
    eprintln!("This is a test of fencing. For a broker to copy, see examples/message-broker.");
    let report: Report = run(load)?;
    println!("served {}", report.served);
    println!("redirected {}", report.redirected);
    println!("moved {}, split {}", report.moved, report.split);
    println!("refused by fence {}", report.refused_by_fence);
    println!("violations {}", report.violations);
    Ok(if report.violations == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
