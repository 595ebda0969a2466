//! Flow control: consumers, their credit and pulls, pacing and rate limits.

pub mod consumers;
pub mod demand;
pub mod pacing;
pub mod rate;
pub mod replays;
