//! Programs that are not ours use the HTTP API: the examples, Alertmanager, and `curl` as the
//! documents show it.

mod alertmanager;
mod documents;
mod examples;
pub mod tools;
