//! What an operator sees of a proxy's jobs, and does to them.

pub mod activity;
mod change;
pub mod history;
mod list;
pub mod outputs;
pub mod records;
