//! The servers and the load generator of the benchmarks.

use axum::serve::ListenerExt;
use axum::{BoxError, Router};
use deedbook::{Channel, Cluster, Cuts, KeyRange, Namespace, Topic};
use deedbook_test_support::{TIMEOUT, output};
use deedbook_tower::{RoutingLayer, topic_from_path};
use std::process::Command;
use std::{io, thread};
use tokio::runtime::{Builder, Runtime};

pub(crate) const CONNECTIONS: usize = 64;

pub(crate) fn url(address: &str) -> String {
    format!("http://{address}/carts/ann")
}

/// Starts a broker, and returns its layer. The first broker to join owns the benchmark's topic.
pub(crate) fn join(
    cluster: &Cluster,
    address: &str,
    measures_cpu: bool,
) -> Result<RoutingLayer, BoxError> {
    let builder = Channel::join(cluster.clone(), address.parse()?);
    let channel = match measures_cpu {
        true => builder.balance_by_cpu().start()?,
        false => builder.start()?,
    };
    channel.ready().wait()?;
    let carts = Namespace::new("shop/carts")?;
    let cuts = Cuts::even(KeyRange::FULL, 64);
    channel.ensure_namespace(&carts, cuts).wait_result()?;
    let key = Topic::in_namespace(&carts, "ann")?.key();
    channel.find_owner(&carts, key, TIMEOUT).wait_result()?;
    Ok(RoutingLayer::new(channel, topic_from_path(carts, "/carts")))
}

pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

pub(crate) fn serve(address: &str, app: Router) -> io::Result<()> {
    let runtime = runtime()?;
    let listener = runtime.block_on(tokio::net::TcpListener::bind(address))?;
    let listener = listener.tap_io(|socket| _ = socket.set_nodelay(true));
    thread::spawn(move || runtime.block_on(axum::serve(listener, app).into_future()));
    Ok(())
}

pub(crate) fn rate(address: &str, seconds: u32) -> Result<f64, BoxError> {
    let flags = [format!("-c{CONNECTIONS}"), format!("-d{seconds}s")];
    let report = output(
        Command::new("wrk")
            .args(["-t1", "--timeout=60s"])
            .args(flags)
            .arg(url(address)),
    );
    let has_errors = report.contains("Non-2xx") || report.contains("Socket errors");
    match report
        .lines()
        .find_map(|line| line.strip_prefix("Requests/sec:"))
    {
        Some(rate) if !has_errors => Ok(rate.trim().parse()?),
        _ => Err(report.into()),
    }
}

pub(crate) fn print_row(name: &str, decimals: usize, values: impl Iterator<Item = f64>) {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let [min, median, max] = [0, values.len() / 2, values.len() - 1]
        .map(|index| values.get(index).copied().unwrap_or(f64::NAN));
    println!("{name:<16}{median:>8.decimals$} ({min:.decimals$} to {max:.decimals$})");
}
