//! The policies of fair queuing, shared by publishing (`intake`) and delivery (`dispatch`).
//!
//! A scheduler holds only keys: the caller keeps the work queues and asks for the next key. It is
//! deterministic, so the same calls give the same order on every machine.

mod policy;
mod rank;
mod round_robin;
mod scheduler;
mod shares;
#[cfg(test)]
mod tests;

pub use policy::{DEADLINE_IMPLIED_MS, DEADLINE_OVERDUE_MS_MAX, Policy, Precedence, WEIGHT_MAX};
pub use round_robin::RoundRobin;
pub use scheduler::Scheduler;
