//! Filters by content: which events a filter has evaluated, and what follows from the results.
//!
//! Evaluation needs payloads, so the driver does it: the dispatcher hands out a [`FilterJob`] and gets
//! a [`FilterJobResult`] some time later. Each proxy or plain subscriber with a filter has a
//! *watermark*, below which all its events are evaluated. Its type patterns are evaluated with the
//! filter, and not by `settle::type_filter`.
//!
//! Invariants:
//! - An event at or above the watermark is not delivered, filtered, expired or discarded.
//! - The watermark passes only events whose payload was read and evaluated under the current
//!   subscription. A result for an earlier subscription is dropped, here and by the machine.
//! - An event that does not pass is *excluded*: it is never delivered, and it is settled as soon as
//!   no consumer has it.
//! - The replicated watermark is never above an excluded event that is unsettled. So a new leader
//!   delivers everything that is unsettled below it, and reads only what lies above.
//! - A channel has at most two jobs at a time: one for the consumers that keep up, and one for those
//!   that are behind. So a backlog, a costly filter or an unreadable payload delays only its own
//!   consumers.
//!
//! Design:
//! - In priority or deadline order any event can be the next, so a delivery waits until all events
//!   accepted before the demand are evaluated.
//! - Limits on pending events count only events that have passed. Otherwise a burst of unwanted
//!   events would discard wanted ones.
//! - An unreadable payload stops the watermark of the consumers that wait for it, until it is
//!   repaired or purged. Whether it would pass cannot be known.

pub mod channel;
mod dispatch;
pub mod job;
pub mod proxy;
pub mod subscriber;

pub(super) use dispatch::FilterWork;
