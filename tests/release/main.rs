//! The two promises of releases 11c9717, 92f3b9c7, 37c257e8, 99b86551 and a67930a8: programs written
//! against them keep working, and what they stored keeps opening. `scripts/exports` checks `exports.txt`,
//! and `tests/cluster/real_clients/sdk.rs` the programs in `sdk`.
//!
//! These files stand for programs and data that are out of our hands. When one of them fails, mend the
//! product (keep the old name as an alias) and leave the file as it is.

// A released name may become deprecated, but it may not go.
#![allow(deprecated)]

mod adapters;
mod api;
mod node;
mod program;
mod stored;
