//! Messages in memory. This shows how to add fencing to a store of your own.

use super::Error;
use deedbook::ids::RangeFences;
use deedbook::{BundleId, Fence, Served, Topic};
use std::collections::HashMap;
use tokio::sync::Mutex;

/// A message store in memory. One lock guards both fencing tokens and messages, so that no claim
/// can come between the check of a token and its write.
#[derive(Default)]
pub(crate) struct MemoryStore(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    fences: RangeFences,
    topics: HashMap<String, Messages>,
}

#[derive(Default)]
struct Messages {
    bodies: Vec<String>,
    offsets_by_key: HashMap<String, u64>,
}

impl MemoryStore {
    pub(super) async fn claim(&self, bundle: &BundleId, fence: Fence) -> Result<(), Error> {
        let mut contents = self.0.lock().await;
        Ok(contents.fences.claim(bundle.range(), fence)?)
    }

    pub(super) async fn append<T>(
        &self,
        owner: &Served<T>,
        topic: &str,
        idempotency_key: Option<&str>,
        body: &str,
    ) -> Result<u64, Error> {
        let hash = Topic::in_namespace(owner.bundle().namespace(), topic)?.key();
        let mut contents = self.0.lock().await;
        if let Err(stale) = contents.fences.check(hash, owner.fence()) {
            // The broker stops serving the bundle at once, and redirects the client's retry.
            owner.fence_rejected();
            return Err(stale.into());
        }

        let messages = contents.topics.entry(topic.to_owned()).or_default();
        let offset = messages.bodies.len() as u64;
        if let Some(key) = idempotency_key {
            if let Some(earlier) = messages.offsets_by_key.get(key) {
                return Ok(*earlier);
            }
            messages.offsets_by_key.insert(key.to_owned(), offset);
        }
        messages.bodies.push(body.to_owned());
        Ok(offset)
    }

    pub(super) async fn read(
        &self,
        topic: &str,
        from: u64,
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        let contents = self.0.lock().await;
        let Some(messages) = contents.topics.get(topic) else {
            return Ok(Vec::new());
        };
        let rest = messages.bodies.iter().skip(usize::try_from(from)?);
        Ok(rest.take(limit).cloned().collect())
    }
}
