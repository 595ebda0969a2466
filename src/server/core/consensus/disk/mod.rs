//! Free disk space: the rules, and the task that applies them.

pub mod monitor;
pub mod space;
