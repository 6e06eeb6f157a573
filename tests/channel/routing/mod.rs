//! Finding the broker that serves a key.
//!
//! - `guests`: guests, such as gateways, find owners and wait for them to change.
//! - `members`: brokers route their own requests, and read the member list.

mod guests;
mod members;
