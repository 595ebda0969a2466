//! Event payloads: the cache, lookup by key, scrubbing and repair.

pub mod cache;
mod fetch;
pub mod lookup;
pub mod repair;
pub mod scrub;
pub mod spilling;
mod subjects;
