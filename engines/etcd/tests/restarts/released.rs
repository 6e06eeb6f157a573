//! The broker as a program of an earlier release. Only `scripts/upgrade` builds this file, in a
//! copy of that release.
#![allow(unexpected_cfgs, reason = "the script sets `protocol`")]
#![allow(dead_code, reason = "the test runs the storage")]

mod broker;
#[path = "../../../../examples/kv/storage.rs"]
mod kv;
#[path = "../../examples/remote/mod.rs"]
mod remote;

use deedbook::channel::Channel;

#[cfg(protocol = "1")]
fn main() {
    broker::run(|cluster, name, bundles| Channel::builder(name).cluster(cluster).handler(bundles));
}

#[cfg(not(protocol = "1"))]
fn main() {
    broker::run(|cluster, name, bundles| Channel::join(cluster, name).handler(bundles));
}
