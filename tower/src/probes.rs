//! Checks whether the network to a peer works, by connecting to it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::ErrorKind::{HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long a probe is delayed, so that other connections to the same peer can share it.
const BATCH_DELAY: Duration = Duration::from_secs(5);

const ATTEMPTS: u32 = 5;
const ATTEMPT_TIME: Duration = Duration::from_secs(4);

/// The scheduled probes that have not started yet, by peer. Each channel becomes `true` if its
/// probe fails. The lock is held to add or remove an entry.
#[derive(Default)]
pub(crate) struct Probes(Mutex<BTreeMap<SocketAddr, watch::Receiver<bool>>>);

impl Probes {
    /// Returns `true` if a probe that starts after this call cannot reach the peer's host. This
    /// takes at most 25 s.
    pub(crate) async fn is_unreachable(self: &Arc<Self>, peer: SocketAddr) -> bool {
        let schedule = || {
            let (sender, receiver) = watch::channel(false);
            let probes = Arc::clone(self);
            tokio::spawn(async move {
                sleep(BATCH_DELAY).await;
                probes.0.lock().remove(&peer);
                sender.send_replace(!is_reachable(peer).await);
            });
            receiver
        };
        let mut result = self.0.lock().entry(peer).or_insert_with(schedule).clone();
        result.wait_for(|has_failed| *has_failed).await.is_ok()
    }
}

async fn is_reachable(peer: SocketAddr) -> bool {
    for _ in 0..ATTEMPTS {
        let next_attempt = sleep(ATTEMPT_TIME);
        let result = timeout(ATTEMPT_TIME, TcpStream::connect(peer)).await;
        match result.map_or(Err(TimedOut), |result| result.map_err(|error| error.kind())) {
            Err(TimedOut | HostUnreachable | NetworkUnreachable | NetworkDown) => {
                next_attempt.await
            }
            // A stopping peer refuses connections, and a lack of local resources proves nothing.
            _ => return true,
        }
    }
    false
}
