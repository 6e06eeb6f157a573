//! Loopback addresses for test servers.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// The only host that tests listen on or connect to.
pub const LOOPBACK: Ipv4Addr = Ipv4Addr::LOCALHOST;

pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((LOOPBACK, port))
}

/// A port that is free, and that no other test takes while this process runs. It is below the
/// ephemeral range, so no outgoing connection takes it while its server restarts.
pub fn free_port() -> u16 {
    // Consecutive processes start at different ports, to avoid those that were just closed.
    let first = 16_000 + 8 * (std::process::id() % 1_800) as u16;
    (first..32_768).find_map(reserve).expect("a port is free")
}

/// `HOST:PORT` with a [`free_port`].
pub fn free_address() -> String {
    loopback(free_port()).to_string()
}

fn reserve(port: u16) -> Option<u16> {
    // The UDP port with the same number serves as a lock between test processes.
    let lock = UdpSocket::bind(loopback(port)).ok()?;
    TcpListener::bind(loopback(port)).ok()?;
    std::mem::forget(lock);
    Some(port)
}
