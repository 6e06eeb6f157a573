//! How a broker calls the application's code, and shares its runtime.
//!
//! - `async_handler`: the values and errors of async hooks, including `prepare`.
//! - `callbacks`: placements, listeners and other callbacks that panic, block or call the channel.
//! - `hung_split`: a `split` hook that never ends.
//! - `shared_runtime`: no method of `Channel` blocks a thread of the runtime.
//! - `timeouts`: when a hook times out, and what its command then returns.

mod async_handler;
mod callbacks;
mod hung_split;
mod shared_runtime;
mod timeouts;
