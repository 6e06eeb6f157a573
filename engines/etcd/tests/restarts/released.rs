//! The broker as a program of release 0.1.0. Only `scripts/upgrade` builds this file, in a copy of
//! that release.
#![allow(dead_code, reason = "the test runs the storage")]

mod broker;
#[path = "../../../../examples/kv/storage.rs"]
mod kv;
#[path = "../../examples/remote/mod.rs"]
mod remote;

use deedbook::channel::Channel;

fn main() {
    broker::run(|cluster, name, bundles| Channel::builder(name).cluster(cluster).handler(bundles));
}
