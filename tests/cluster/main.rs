//! Clusters of real processes: found, led, killed, paused, grown, shrunk, and asked.
//!
//! Everything goes through the program as a user runs it, so that these tests hold the command
//! contract too.

mod administration;
mod admission;
mod backup;
mod best_effort;
mod bridge;
mod browsing;
mod by_key;
mod consuming;
mod dead_letters;
mod delivery;
mod disaster;
mod dump;
mod exclusive;
mod explain;
mod failover;
mod filter_edits;
mod filtered_client;
mod filters;
mod full_disk;
mod inactivity;
mod input;
mod interrupt;
mod member_clusters;
mod membership;
mod operating;
mod qos;
mod suppliers;
mod support;
mod types;
mod upgrade;
