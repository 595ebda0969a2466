//! Clusters of real processes: found, led, killed, paused, grown, shrunk, and asked.
//!
//! Everything goes through the program as a user runs it, so that these tests hold the command
//! contract too.

mod access;
mod adapters;
mod administration;
mod admission;
mod agent;
mod backup;
mod benchmarks;
mod best_effort;
mod bridge;
mod browsing;
mod by_key;
mod connections;
mod console;
mod consuming;
mod datagrams;
mod dead_letters;
mod dedup;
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
mod handover;
mod hosts;
mod http;
mod inactivity;
mod input;
mod install;
mod interrupt;
mod leases;
mod member_clusters;
mod membership;
mod monitoring;
mod operating;
mod permissions;
mod qos;
mod real_clients;
mod suppliers;
mod support;
mod system;
mod tls;
mod tls_clients;
mod traffic;
mod types;
mod upgrade;
mod users;
mod webhooks;
