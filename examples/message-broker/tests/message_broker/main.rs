//! The message broker, as real processes with real clients.
#![cfg(test)]

mod clients;
mod command;
mod curl;
mod forwarding;
#[cfg(target_os = "linux")]
mod memory;
mod outage;
mod process;
mod recipes;
mod replay;
mod trace;
mod tutorial;
