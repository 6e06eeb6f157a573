//! `examples/message_broker`, as real processes with real clients.

#[path = "../../../examples/message_broker/main.rs"]
#[expect(dead_code, reason = "its `main` would parse the test's arguments")]
mod example;

mod clients;
mod curl;
mod process;
mod recipes;
mod replay;
mod trace;
mod tutorial;
