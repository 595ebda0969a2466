//! The admin protocol: a tarpc service with JSON messages, for inspecting and changing a cluster.
//!
//! An admin connection begins with the usual hello ([`Service::Admin`](super::Service::Admin)).
//! Both sides then pass the byte stream to `client_transport` or `server_transport`. Each
//! message is a big-endian `u32` length, as in tarpc's codec, followed by JSON. A long answer is
//! sent in pages.
//!
//! Answers about the cluster are wrapped in [`Answer`], which names the answering node, its role,
//! tenure and applied index, and says whether the answer is linearizable or how stale it is.
//! `aqueduct ... --output json` prints these values as they are, so scripts depend on their field
//! names: add fields, but never rename one.

mod archives;
mod bridges;
mod clusters;
mod connections;
mod cron;
mod dead_letters;
mod dedup;
mod differences;
mod events;
mod explain;
mod filters;
mod hold;
mod hosts;
mod job_status;
mod jobs;
mod keys;
mod labels;
mod operations;
mod overview;
mod proxies;
mod qos;
mod quotas;
mod records;
mod redefine;
mod repair;
pub(crate) mod server;
#[allow(dead_code, reason = "tarpc also generates a stub trait, which is not used")]
pub(crate) mod service;
mod subjects;
mod system;
mod transport;
mod upgrade;
mod users;
mod values;
mod webhooks;

pub use archives::*;
pub use bridges::*;
pub use clusters::*;
pub use connections::*;
pub use cron::*;
pub use dead_letters::*;
pub use dedup::*;
pub use differences::*;
pub use events::*;
pub use explain::*;
pub use filters::*;
pub use hold::*;
pub use hosts::*;
pub use job_status::*;
pub use jobs::*;
pub use keys::*;
pub use labels::*;
pub use overview::*;
pub use proxies::*;
pub use qos::*;
pub use quotas::*;
pub use records::*;
pub use redefine::*;
pub use repair::*;
pub(crate) use server::mismatched_response;
pub(crate) use service::{AdminServiceClient, Kind};
pub use service::{AdminServiceRequest, AdminServiceResponse};
pub use subjects::*;
pub use system::*;
pub(crate) use transport::{EncodedReply, Received, client_transport, server_transport};
pub use upgrade::*;
pub use users::*;
pub use values::*;
pub use webhooks::*;
