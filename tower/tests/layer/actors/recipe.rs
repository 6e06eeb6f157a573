//! From the manual: measuring an actor for each bundle, and work on a blocking thread.

use super::{Index, render};
use axum::{Extension, http::StatusCode};
use deedbook::{AsyncHandler, BundleId, Fence, HookError, Served};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

/// The value of a bundle. Its actor ends when deedbook and all requests have dropped it.
pub(crate) struct Mailbox(mpsc::Sender<Search>);

struct Search {
    served: Served<Mailbox>,
    query: String,
    reply: oneshot::Sender<String>,
}

pub(crate) struct Actors;

impl AsyncHandler for Actors {
    type Value = Mailbox;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<Mailbox, HookError> {
        let mut index = Index::open(bundle, fence).await?;
        let (sender, mut messages) = mpsc::channel::<Search>(64);
        tokio::spawn(async move {
            while let Some(message) = messages.recv().await {
                let work = index.search(&message.query);
                let _ = message.reply.send(message.served.measure_cpu(work).await);
            }
        });
        Ok(Mailbox(sender))
    }
}

/// An HTTP handler that asks the actor. `RoutingLayer` has put the `Served` into the request.
pub(crate) async fn search(
    Extension(mailbox): Extension<Served<Mailbox>>,
    query: String,
) -> Result<String, StatusCode> {
    let (reply, response) = oneshot::channel();
    let message = Search {
        served: mailbox.clone(),
        query,
        reply,
    };
    // If the actor has panicked, the message is dropped, and `response` fails.
    let _ = mailbox.0.send(message).await;
    response.await.or(Err(StatusCode::INTERNAL_SERVER_ERROR))
}

/// An HTTP handler that computes on another thread. The measurement goes inside the closure.
pub(crate) async fn preview(
    Extension(served): Extension<Served<Mailbox>>,
    text: String,
) -> Result<String, StatusCode> {
    let task = spawn_blocking(move || served.measure_cpu_sync(|| render(&text)));
    task.await.or(Err(StatusCode::INTERNAL_SERVER_ERROR))
}
