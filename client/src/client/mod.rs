//! The client: publishes to and consumes from a cluster, across failures.
//!
//! A [`Client`] holds one connection and creates the handles that use it:
//!
//! - [`Publisher`] publishes events on a *lane*, a numbered stream that makes resending safe.
//! - [`PullSupplier`] publishes events when the cluster polls for them.
//! - [`Subscriber`] receives events as they arrive, and [`Puller`] fetches them on request.
//! - [`Worker`] runs a handler for each event, with retries and a clean stop.
//! - `Queue` enqueues jobs, makes their workers, and has their states and results. It needs the feature `admin`.
//! - [`Settler`] acknowledges or rejects the events that a durable consumer received.
//!
//! A lost connection or a change of leader is a pause, not an error. The client reconnects, reopens
//! its lanes and consumers, and resends unanswered events and unconfirmed verdicts. A client that
//! was given a member's own address learns those of the others, and uses them while the given ones fail.
//!
//! ```no_run
//! use aqueduct_client::{Client, LaneChoice, Options, SubscribeOptions};
//! use aqueduct_client::types::{Event, Name};
//!
//! # async fn hello() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(Options::new(["127.0.0.1:7400", "127.0.0.1:7401"])).await?;
//!
//! let worker = SubscribeOptions::durable(Name::new("worker")?);
//! let mut subscriber = client.subscribe(Name::default_channel(), worker).await?;
//!
//! let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await?;
//! let ack = publisher.publish(&Event::of_body("hello")).await?;
//! println!("accepted as event {}", ack.seq);
//!
//! let delivery = subscriber.next().await?;
//! println!("received {:?}", delivery.event.body());
//! subscriber.ack(&[delivery.seq]).await?;
//! subscriber.flush().await?; // wait until the acknowledgement itself is committed
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - An event is accepted at most once, however often the client resends it. It is acknowledged
//!   only when a majority of the voters has it on disk, unless the channel is best-effort.
//! - An event that was sent but not answered by its deadline is reported as
//!   [unknown](PublishError::Unknown), never as accepted or refused.
//! - All buffers are bounded. A call waits while its buffer is full.
//! - Events and verdicts that are queued while a frame is being written share the next frame. There
//!   is no batching timer.
//!
//! Bridges and the command line use this same client, with no privileged access.

// The pure state machine in `conversation` decides what to send and resend. The rest only moves
// bytes and wakes waiting calls:
//
// Publisher ─┐                  lock                  one task
// Subscriber ├─► Shared { Conversation, waiters } ◄─► Driver ◄─► socket
// Puller ────┘            pure, sans-I/O              timer

#[cfg(feature = "admin")]
pub mod admin;
#[allow(clippy::module_inception)]
mod client;
mod conversation;
mod driver;
#[cfg(feature = "admin")]
mod erase;
#[cfg(test)]
mod fake;
mod fallback;
pub(crate) mod greet;
pub(crate) mod handshake;
mod job;
mod job_data;
mod keys;
pub(crate) mod members;
mod options;
mod outcome;
mod publisher;
mod pull_supplier;
mod puller;
#[cfg(feature = "admin")]
mod queue;
mod resume;
pub(crate) mod search;
mod settle_tokens;
mod settler;
mod shared;
mod subscriber;
mod switch;
#[cfg(test)]
mod tests;
mod tls_failures;
mod token;
pub(crate) mod token_file;
mod token_source;
mod trace;
mod transaction;
mod worker;

#[cfg(feature = "admin")]
pub use admin::{AdminClient, AdminError, AdminOptions};
pub use client::Client;
pub use conversation::{Settlements, Verdict};
#[cfg(feature = "admin")]
pub use erase::EraseOptions;
pub use job::{Interruption, Job, JobError};
use members::KnownMembers;
pub use options::{Backoff, LaneChoice, Options, PublishOptions, SubscribeOptions};
pub use outcome::{Ack, AckRange, ConnectionEvent, PublishError, PublishOutcome};
pub use publisher::{Publisher, Receipt};
pub use pull_supplier::{PullSupplier, Source};
pub use puller::Puller;
#[cfg(feature = "admin")]
pub use queue::{Queue, QueueError, QueueOptions};
pub use settler::{LeaseGuard, Settler};
pub use subscriber::Subscriber;
pub use token::{DeliveryToken, TokenError};
pub use token_source::TokenSource;
pub use transaction::{Committed, Transaction, TransactionError};
pub use worker::{Handlers, Worker};

#[cfg(feature = "admin")]
#[doc(inline)]
pub use crate::wire::admin::{Erased, Erasure, JobAttempt, JobPhase, JobRef, JobStage, JobStatus};

/// An event delivered to a consumer.
pub use crate::wire::Delivery;
pub use crate::wire::{ExpiredOnArrival, LeaseTerms};
