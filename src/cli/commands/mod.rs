//! One module for each command of the program, except `bench` and `demo`.

pub mod admins;
pub mod backup;
pub mod bridge;
pub mod cert;
pub mod channel;
pub mod cluster;
pub mod clusters;
pub mod connections;
pub mod dead;
pub mod dedup;
pub mod dump;
pub mod events;
pub mod explain;
pub mod filter;
pub mod node;
pub mod proxies;
pub mod publish;
pub mod qos;
pub mod receive;
pub mod recover;
pub mod repair;
pub mod scheduler;
pub mod serve;
pub mod status;
pub mod users;
pub mod webhook;
