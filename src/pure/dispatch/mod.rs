//! Decides which event goes to which consumer, and when it is redelivered.
//!
//! The replicated state says only which events exist and which are settled for each durable proxy.
//! Everything else about delivery is *soft state* of the leader and lives here: attached consumers,
//! events in flight, leases, delays, credit and waiting pulls. Each tenure starts with only the leases
//! and failures that have a record (`leases`). Every unsettled event without a lease is delivered again,
//! at its own position in the order.
//!
//! The driver (`delivery`) feeds inputs in, calls [`Dispatcher::poll`] after inputs or when
//! [`Dispatcher::next_wakeup`] has passed, and carries out the returned [`Action`]s.
//!
//! A *policy settlement* is one that the proxy's definition decides, not a consumer: `filtered`,
//! `expired` or `discarded`.
//!
//! Invariants:
//! - An event is in flight at no more than one consumer of a proxy.
//! - A proxy delivers in its current order: by sequence, priority or deadline. A redelivered event
//!   keeps its position, until it has failed twice: see `proxy/retries.rs`. Competing consumers take turns, one event each.
//! - An event that has expired (stop time or timeout) or was discarded is not delivered; if it is
//!   in flight at that moment, it is left to its consumer. No event is delivered before its start
//!   time.
//! - The same holds for an event that is cancelled, or superseded by one that the proxy selects.
//! - With ordering by key, an event is delivered only once the replicated state shows all earlier
//!   events of its key as settled. Only a pull that asks for batches gets several together.
//! - A consumer gets no event beyond its end: see `proxy/ends.rs`.
//! - A key at its limit blocks no other key. With `fair_by_key`, keys take turns within a rank: see
//!   `proxy/key_order.rs`.
//! - With `rate_limit_per_key`, two deliveries of a key are at least one interval apart: see
//!   `proxy/key_rests.rs`.
//! - An exclusive proxy delivers only to its committed holder, with the holder's fencing token. A
//!   settlement made under an earlier token is never proposed under a later one.
//! - After a poll that leaves no wake-up due, no event waits while an eligible consumer has demand
//!   and the proxy's window has room.
//! - The window (delivered and unsettled: in flight, ready for redelivery or delayed) never exceeds
//!   the proxy's `max_in_flight`. An acked event leaves it before its settlement commits, and is
//!   redelivered only if that settlement fails and no other covers it.
//! - Settlements refused because the log had no room are proposed again after a pause, all in one
//!   proposal. Their events are not redelivered meanwhile.
//! - An event that the replicated state shows as settled is not delivered.
//! - A failed attempt is a nack, an expired lease or a broken connection. After `max_deliveries` of
//!   them an event is dead-lettered and not delivered again, even if that proposal fails. Proxies
//!   with this limit record every attempt in the log.
//! - An event that may have killed its worker comes alone in its pull: see `proxy/failures.rs`.
//! - An event that does not match the types of its proxy and admin is not delivered. Its only
//!   possible outcome is `filtered`, unless a consumer already has it.
//! - A plain subscriber gets every matching event from its start on, or is told of the gap. It
//!   keeps no event retained.
//! - An event of a sealed page is never taken for gone. Whoever needs its record waits: see `pages`.
//! - A poll delivers at most [`limits::DISPATCH_EVENTS_MAX`] events, and touches only what changed. Work
//!   on a whole backlog goes in slices (`slice.rs`), and the next poll is then due at once.
//!
//! Not handled here: payloads (an event is a key, a size, a type and delivery attributes). The
//! driver therefore evaluates filters; `content` has the rules for their results.
//!
//! Design:
//! - A delivery is marked as a possible repeat if its event's log index is below the tenure's. That
//!   needs no memory and survives any number of failovers.
//! - A delivery token names tenure and delivery number. The leader can tell whether it is the
//!   latest without writing anything.
//! - Pulled events stay leased when their client leaves, because another process may settle them by
//!   token. Pushed events are released at once.
//! - A planned hand-over counts no failed attempts. Those that did fail are replicated with their
//!   reasons: see `jobs/records.rs`.
//! - Redelivery delays are replicated, or a failover would end all backoff at once.
//! - With `order_by_key` the next event of a key waits for the *commit* of the previous ack. An ack
//!   that is lost with the leader would otherwise let an event come again after its successor.
//!
//! [`limits::DISPATCH_EVENTS_MAX`]: crate::types::limits::DISPATCH_EVENTS_MAX

mod action;
mod backlog;
mod channel;
mod content;
mod dispatcher;
mod explain;
mod fanout;
mod flow;
mod jobs;
mod leases;
mod owner;
mod pages;
mod proxy;
mod settle;
mod slice;
mod texts;
mod view;
mod workers;

#[cfg(test)]
mod tests;

pub use action::UserKey;
pub use action::{Action, Attachment, ConsumerKey, Delivery, Departure, Mode, Pull, Settlement};
pub use channel::run_queue::TurnStats;
pub use content::job::{FilterAction, FilterJob, FilterJobResult, FilterReport};
pub use dispatcher::Dispatcher;
pub use explain::{EventState, Explanation, Wait};
pub use flow::demand::Terms;
pub use jobs::history::{AttemptNote, Ending};
pub use pages::{Need, PageRead, Readers, Shares};
pub use proxy::failures::{Failure, Reasons};
pub use proxy::{claims::Claim, records::Protected, repeats::Repeat};
pub use view::{FilterView, PageView, ProxyView, SlotView, StateView};
pub use workers::WorkerKey;
