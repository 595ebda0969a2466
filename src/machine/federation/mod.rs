//! Replicated state about other clusters: bridges, deduplication of their events, and their reports.

pub mod bridge;
pub mod history;
pub mod hop_dedup;
pub mod import_binding;
pub mod origin_dedup;
pub mod reports;
