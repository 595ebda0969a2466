//! The adapters to openraft: its types, log store, state machine and callbacks.

pub mod config;
pub mod entry;
pub mod instance;
pub mod log_activity;
pub mod log_store;
pub mod responder;
pub mod state_machine;
