//! The command line.

use clap::{Parser, value_parser};
use deedbook::BrokerId;
use std::net::SocketAddr;
use std::time::Duration;

/// A message broker: POST to /topics/NAME publishes, and GET consumes.
#[derive(Debug, Parser)]
pub(crate) struct Settings {
    /// A PostgreSQL address, such as postgres://app@db/shop. Without one, three brokers run in
    /// this process and keep their messages in memory
    pub(super) database: Option<String>,

    /// The IP address and port to listen on
    #[arg(long, default_value = "127.0.0.1:8081")]
    pub(super) listen: SocketAddr,

    /// Forward requests to the owner of their topic, instead of redirecting the client
    #[arg(long)]
    pub(super) forward: bool,

    /// The host and port to which requests are redirected or forwarded. Default: the listening
    /// address
    #[arg(long, requires = "database")]
    pub(super) advertise: Option<String>,

    /// The broker's name in the cluster. Default: the advertised address
    #[arg(long, requires = "database")]
    pub(super) name: Option<BrokerId>,

    /// The CPU usage at which the broker is fully loaded. Default: its quota, or all cores
    #[arg(long, requires = "database", value_parser = value_parser!(u32).range(1..))]
    pub(super) cpu_millicores: Option<u32>,

    /// The message rate at which the broker is fully loaded, to balance by that instead of CPU
    #[arg(long, conflicts_with = "cpu_millicores", value_parser = value_parser!(u32).range(1..))]
    pub(super) messages_per_second: Option<u32>,

    /// How long a broker's session lasts without a heartbeat
    #[arg(long, requires = "database", default_value = "10s")]
    #[arg(value_parser = humantime::parse_duration)]
    pub(super) session_ttl: Duration,

    /// Balance this many times faster, for demonstrations. With 60, a round takes one second
    #[arg(long, value_parser = value_parser!(u32).range(1..=600))]
    pub(super) speedup: Option<u32>,
}
