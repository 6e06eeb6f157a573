//! The public methods of [`Channel`](super::Channel), by task.
//!
//! Rustdoc shows them in the order of these modules; the blank lines keep it.

mod lifecycle;

mod routing;

mod bundles;

mod namespaces;

mod load;

mod watching;

mod low_level;
