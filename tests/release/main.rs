//! The two promises of the releases from 11c9717 (0.1.0) to f96c17d2 (0.5.0): programs written
//! against them keep working, and what they stored keeps opening. `scripts/exports` checks `exports.txt`,
//! and `tests/cluster/client_packages.rs` the programs in `sdk`.
//!
//! These files stand for programs and data that are out of our hands. When one of them fails, mend the
//! product (keep the old name as an alias) and leave the file as it is.

// A released name may become deprecated, but it may not go.
#![allow(deprecated)]

mod adapters;
mod api;
mod interfaces;
mod node;
mod program;
mod stored;
