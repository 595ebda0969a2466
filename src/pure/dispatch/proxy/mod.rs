//! The delivery state of one durable proxy: which events are in flight, and which goes next.

pub mod attempts;
pub mod claims;
pub mod delays;
pub mod ends;
pub mod exclusive;
pub mod failures;
pub mod key_order;
pub mod key_rests;
pub mod keys;
pub mod lease;
pub mod lease_rules;
pub mod next;
pub mod pages;
pub mod place_set;
pub mod progress;
pub mod queue;
mod ranked_pages;
pub mod records;
pub mod repeats;
pub mod retries;
pub mod ring;
pub mod serve;
pub mod timers;
pub mod users;
mod webhook;
pub mod window;
