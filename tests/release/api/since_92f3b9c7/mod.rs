//! What release 92f3b9c7 documents beyond 11c9717, extracted from its sources in the same way.

// An import alone pins a name that has no fields or signature.
#![allow(unused_imports)]

use super::type_of;

mod admin;
mod client;
mod node;
mod transport;
mod types;
mod wire;
