//! The small key-value broker of the library's example, with each node in a process of its own. The
//! nodes share only etcd and a storage, so they could also run on different machines.
//!
//! ```sh
//! cargo run --release -p deedbook-etcd --example brokers -- etcd://127.0.0.1:2379/example/
//! ```
//!
//! Exits with 1 if a write of a former owner was accepted or an acknowledged count is lost, and
//! with 2 if it could not run.

#[path = "../../../examples/kv/mod.rs"]
mod kv;
mod remote;

use deedbook_etcd::{Address, Options};
use kv::{Fences, Load, Node, Report, Storage};
use remote::Remote;
use std::error::Error;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

const USAGE: &str = "usage: brokers ADDRESS [--nodes N] [--seconds N] [--seed N]";

struct Arguments {
    address: String,
    nodes: usize,
    load: Load,
    /// The number of this node, and the address of the storage. None in the process that starts the
    /// nodes.
    node: Option<(usize, String)>,
}

fn arguments() -> Result<Arguments, Box<dyn Error>> {
    let mut given = std::env::args().skip(1);
    let mut arguments = Arguments {
        address: given.next().ok_or(USAGE)?,
        nodes: 3,
        load: Load {
            seed: 1,
            seconds_max: 10,
            late_writes_max: u64::MAX,
            fences: Fences::Checked,
        },
        node: None,
    };
    while let Some(name) = given.next() {
        let value = given.next().ok_or(USAGE)?;
        match name.as_str() {
            "--nodes" => arguments.nodes = value.parse()?,
            "--seconds" => arguments.load.seconds_max = value.parse()?,
            "--seed" => arguments.load.seed = value.parse()?,
            "--node" => {
                let (number, storage) = value.split_once('@').ok_or(USAGE)?;
                arguments.node = Some((number.parse()?, storage.to_owned()));
            }
            _ => return Err(USAGE.into()),
        }
    }
    Ok(arguments)
}

/// Runs one node until its time is over.
fn be_a_node(
    arguments: &Arguments,
    number: usize,
    storage: &str,
) -> Result<Report, Box<dyn Error>> {
    let address: Address = arguments.address.parse()?;
    let cluster = address.connect(Options::default())?;
    let names = kv::names(arguments.nodes)?;
    let name = names.get(number).ok_or("there is no such node")?;
    let storage = Arc::new(Remote::connect(storage.parse()?)?);
    let node = Node::start(name.clone(), cluster, storage)?;
    let load = Load {
        seed: arguments.load.seed + number as u64,
        ..arguments.load
    };
    let report = kv::keep_busy(load, std::slice::from_ref(&node), &names)?;
    let closed = node.channel.close(Duration::from_secs(10)).wait()?;
    closed.into_result()?;
    Ok(report)
}

/// Runs each node in a child process, and returns the number of violations that the storage saw.
fn start_nodes(arguments: &Arguments) -> Result<u64, Box<dyn Error>> {
    let storage = Arc::new(Storage::new(arguments.load.fences));
    let served_at = remote::serve(storage.clone())?;
    let start = |number: usize| {
        Command::new(std::env::current_exe()?)
            .args(std::env::args().skip(1))
            .args(["--node", &format!("{number}@{served_at}")])
            .stdout(Stdio::piped())
            .spawn()
    };
    let nodes: Result<Vec<_>, _> = (0..arguments.nodes).map(start).collect();
    for (number, node) in (1..).zip(nodes?) {
        let ended = node.wait_with_output()?;
        print!("node {number}: {}", String::from_utf8_lossy(&ended.stdout));
        if !ended.status.success() {
            return Err(format!("node {number} has failed").into());
        }
    }
    Ok(storage.violations())
}

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(2)
    })
}

fn run() -> Result<ExitCode, Box<dyn Error>> {
    let arguments = arguments()?;
    if let Some((number, storage)) = &arguments.node {
        let report = be_a_node(&arguments, *number, storage)?;
        println!(
            "served {}, asked for others' keys {}, moved {}, split {}, refused by fence {}",
            report.served, report.redirected, report.moved, report.split, report.refused_by_fence
        );
        return Ok(ExitCode::SUCCESS);
    }
    let violations = start_nodes(&arguments)?;
    println!("violations {violations}");
    Ok(if violations == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
