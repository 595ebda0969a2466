//! Names and shapes that a release has offered and that the product no longer uses.
//!
//! No product code imports these files, and `tests/layers.rs` checks that. `cli` and `node` are public
//! themselves, so each has a `compat` file of its own.

mod functions;
mod methods;
pub mod paths;
