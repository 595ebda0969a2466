//! Filters by content, through the command line: who gets which events, what the ledgers say of the
//! others, and what is counted and refused.

mod boundaries;
mod errors;
mod policies;
mod scattered;
mod selection;
pub mod steps;
