//! Channels from other crates.

use super::run::{Endpoints, SIZE};

pub(super) const CROSSBEAM: &str = "crossbeam-channel";
pub(super) const FLUME: &str = "flume";

pub(super) fn crossbeam() -> Endpoints {
    let (sender, receiver) = crossbeam_channel::bounded(SIZE);
    Endpoints {
        put: Box::new(move || {
            let sender = sender.clone();
            Box::new(move |item| sender.send(item).unwrap())
        }),
        take: Box::new(move || receiver.recv().ok()),
    }
}

pub(super) fn flume() -> Endpoints {
    let (sender, receiver) = flume::bounded(SIZE);
    Endpoints {
        put: Box::new(move || {
            let sender = sender.clone();
            Box::new(move |item| sender.send(item).unwrap())
        }),
        take: Box::new(move || receiver.recv().ok()),
    }
}
