//! The engine and the fenced store on real servers, which the tests start themselves.
#![cfg(test)]

mod access;
mod advice;
mod aging;
mod brokers;
mod certificates;
mod claims;
mod command;
mod conformance;
mod counter;
mod data;
mod events;
mod faults;
mod fencing;
mod figures;
mod flushes;
mod footprint;
mod guard;
mod handover;
mod hints;
mod imbalance;
mod inspection;
mod members;
mod old_claims;
mod outbox;
mod problems;
mod reading;
mod recovery;
mod refused_writes;
mod roles;
mod store_brokers;
mod switchover;
mod tls;
mod upgrade;
mod workers;
mod write_back;
