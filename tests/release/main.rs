//! The two promises of release 11c9717: programs written against it keep working, and what it stored
//! keeps opening.
//!
//! These files stand for programs and data that are out of our hands. When one of them fails, mend the
//! product (keep the old name as an alias) and leave the file as it is.

// A released name may become deprecated, but it may not go.
#![allow(deprecated)]

mod api;
mod node;
mod program;
mod stored;
