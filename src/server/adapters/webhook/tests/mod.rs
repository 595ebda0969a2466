//! Tests of the pure parts, and of requests to servers on loopback. `tests/cluster/webhooks.rs` tests
//! whole webhooks.

mod allow;
mod answers;
mod requests;
