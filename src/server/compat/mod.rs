//! Names and shapes that a release has offered and that the product no longer uses.
//!
//! No product code imports these files, and `tests/layers.rs` checks that. `node` and the other
//! crates have `compat` files of their own.

mod cluster;
mod functions;
mod methods;
pub mod paths;
mod view;
