//! State that all proxies of a channel share: indexes of events and types, timers, and the run queue.

pub mod index;
pub mod interests;
pub mod pages;
pub mod run_queue;
pub mod timers;
