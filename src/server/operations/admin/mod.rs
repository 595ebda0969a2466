//! The admin service, which runs on every node.
//!
//! ```text
//! connection ─► AdminHandler (one per connection) ─► Call ─► AdminContext (one per node) ─► Replica
//!                                                                │
//!                                           leader and other members (peer port, cluster token)
//! ```
//!
//! `client/src/wire/admin/operations.rs` lists the operations, each with its right and its handler. The
//! handlers are methods of [`AdminContext`], in a file for each topic.
//!
//! A node that is not the leader forwards requests that need the leader; a forwarded request is not
//! forwarded again. Reads are linearizable (the leader confirms with a majority) unless the caller
//! accepts a stale answer, and each answer says which it is. Status and audit ask all members in
//! parallel, and report those that do not answer as unreachable.
//!
//! [`UnavailableHandler`] serves a node that is quarantined or not yet a member.
//!
//! This module does not stop the node after `leave`; it only calls [`LocalNode::left`].

mod access_keys;
mod archives;
mod audit;
mod backups;
mod bridge_reports;
mod bridges;
mod call;
mod cancellations;
mod channels;
mod clusters;
mod connections;
mod context;
mod copies;
mod counts;
mod cron;
mod cron_report;
mod dead_letters;
mod dedup;
mod dispatch;
mod drafts;
mod dropped;
mod erase;
mod events;
mod explain;
mod filters;
mod forecast;
mod founders;
mod handler;
mod hold;
mod hosts;
mod id_search;
mod identities;
mod imports;
mod job_status;
mod jobs;
mod keys;
mod labels;
mod lost;
mod membership;
mod moves;
mod occupant;
mod overview;
mod peers;
mod progress;
mod proxies;
mod qos;
mod quotas;
mod recording;
mod records;
mod redefine;
mod rejections;
mod repair;
mod report;
mod scan;
mod slices;
mod state;
mod status;
mod subjects;
mod system;
mod time;
mod unavailable;
mod upgrade;
mod users;
mod webhooks;

pub use context::{AdminContext, LocalNode, Options};
pub(crate) use copies::DAMAGED_NODE;
pub(crate) use filters::unevaluated;
pub(crate) use founders::{JOINING_NODE, LISTED_NODE};
pub use handler::{AdminHandler, Caller};
pub(crate) use occupant::{Occupant, OccupantProbe};
pub use state::Deployment;
pub use unavailable::UnavailableHandler;
