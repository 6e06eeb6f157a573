//! The layer between real sockets, with a cluster in memory.
#![cfg(test)]

#[cfg(unix)]
mod example;
mod forwarding;
mod retries;
mod routing;
mod setup;
mod shutdown;
