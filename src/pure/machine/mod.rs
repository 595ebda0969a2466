//! The replicated state machine: a pure function of the Raft log.
//!
//! Its one input is [`Machine::apply_batch`]. It uses no I/O, clock, randomness or hash order: time comes
//! from the batch's stamp, and ids from the log. Replicas that applied the same entries have the
//! same [`Machine::hash`].
//!
//! It holds users, access keys, hosts, channels, durable proxies, webhooks and lanes; a *slot* for each retained event (payload
//! key, size, number of waiting proxies); and each proxy's settlements. It holds no event bytes, and
//! nothing that the leader alone can derive, such as delivery order or credit. It stores filters as
//! text and leases as records, and evaluates neither. The slots of old events leave memory in *pages*:
//! see `channel/page.rs`.
//!
//! Invariants:
//! - *Refusals are replies.* A refused command changes nothing; apply has no other failure.
//! - *The ledger adds up.* For each proxy, `next_seq − start_seq` equals its outcome counters plus
//!   its pending events, and all three are kept independently: [`Machine::check_ledger`].
//! - *Dropped events stay dropped.* An event that is not in the history, pending, a subject's kept last event or a
//!   kept dead letter is never retained again. A new proxy that starts before such holes settles them as
//!   `skipped`.
//! - *Every dead letter is accounted for.* It is kept, or counted as replayed, dropped, pushed out
//!   or lost. A dead-letter channel retains only the kept ones.
//! - *Ids are never reused.* Channels and proxies share one counter; a lane's id is its position in
//!   the log.
//! - *Time never runs backwards.* A batch with an earlier stamp is applied at the machine's time.
//!
//! Policies:
//! - A channel's limit on pending events is checked per event, and only while it has durable
//!   proxies. Dead letters bypass it, since refusing them would block their proxy.
//! - The dead-letter channel `X.dead` is created with its first dead letter, and suppliers cannot
//!   publish to it. An event that one of its proxies dead-letters is `discarded`: there is no
//!   `X.dead.dead`. Dead letters stay until replayed or dropped. A limit that was set pushes out the
//!   oldest. A default limit pushes out only consumed ones; without any, a job that is given up stays pending
//!   as *spent*, and becomes a letter at the end of an entry that has made room.
//! - A proxy with a `dead_letter_channel` appends its dead letters there as new events with the old
//!   payload keys. One that this channel cannot keep goes to `X.dead` after all.
//! - A dead letter is replayed as a new event with the old payload key, either to all proxies or
//!   only to the one that dead-lettered it (the others settle it as `skipped` in the same step).
//!   It passes the limits on pending events.
//! - An event type has an id in its channel while events of it are retained. A publish beyond the
//!   channel's limit on types is refused; dead letters keep their type regardless.
//! - `@system` is created by the first `Announce`, with a fixed id. It has no lanes and no dead-letter
//!   channel, and when it is full its oldest pending events are `discarded`.
//! - A change of a proxy's definition raises its revision. Until the log has a command of protocol version
//!   14, it raises those of all proxies of the channel, as older builds do.
//! - Settlements of sequences that were never offered to the proxy are ignored. A transaction is refused
//!   unless each event that it acknowledges is pending.
//! - A token's digest belongs to one user or member cluster. Rights are stored here, but checked in
//!   `access`. Only the owner of a lane is checked here, because two users may ask for one name at once.
//! - A webhook belongs to one proxy. It follows that proxy through a seek, and is deleted with it.
//!
//! Handled elsewhere: payloads (`storage`), events in flight (`dispatch`) and connections
//! (`session`).
//!
//! Clones share slots, proxies, channels and lanes copy-on-write, so a snapshot is built from a
//! clone while apply continues.
#![deny(clippy::float_arithmetic)]

mod access_keys;
mod admin;
mod apply;
mod archives;
mod batch;
mod block;
mod calendar;
mod cancelled_jobs;
mod capacity;
mod channel;
mod command;
mod cron;
mod defaults;
mod erasures;
mod federation;
mod forecast;
mod given_values;
mod hold;
mod hosts;
mod lane;
mod level;
mod lifetimes;
mod old_rules;
mod proxy;
mod quotas;
mod rejections;
mod renumber;
mod reply;
mod restored;
mod shared;
mod snapshot;
mod spent_jobs;
mod stack_traces;
mod state;
mod state_hash;
mod subjects;
#[cfg(test)]
pub(crate) mod tests;
mod time;
mod transaction;
mod transaction_ids;
mod transient;
mod unwanted;
mod users;
mod webhooks;

pub use access_keys::KeyRecord;
pub use admin::{Admin, Admins};
pub use archives::{ArchiveNote, ArchiveRecord, ArchiveTroubles};
pub use batch::BatchError;
pub use block::{
    EVENT_PREFIX_BYTES, PayloadLocation, block_holds, events, payload_location, payload_locations,
};
pub use calendar::Calendar;
pub use cancelled_jobs::CancelledJobs;
pub use capacity::{is_reserved_for_others, largest_share};
pub use channel::Channel;
pub use channel::dead_letters::{DeadLetter, DeadLetterCounts};
pub use channel::keys::KeyedEvents;
pub use channel::live::LiveRun;
pub use channel::loss::Loss;
pub use channel::page::{Page, PageRecords, RecordCopies, page_runs};
pub use channel::sealed::SealedPage;
pub use channel::slot::{DeliveryAttributes, Slot, Tally};
pub use channel::subjects::table::SubjectKey;
pub use command::facts::{Facts, PageSearch, Removed, Size, UserData};
use command::handler::commands;
pub use command::{
    Batch, Command, FilterResults, LaneTarget, Publish, Redefinition, ReplayTo, Settle, SettlePart,
    Target,
};
pub use cron::unknown_schedule;
pub use cron::{Firing, Overdue, Schedule, ScheduleDefinition, ScheduleExtras};
pub use erasures::ErasureNote;
pub use federation::bridge::Bridge;
pub use federation::bridge::is_of_bridge;
pub use federation::has_passed;
pub use federation::import_binding::ImportBinding;
pub use federation::reports::{ClusterReportRecord, ReporterId};
pub use forecast::{Effects, NewSelection, Trial};
pub use hosts::unknown_host;
pub use hosts::{Host, HostHealth};
pub use lane::Lane;
pub use level::ProtocolLevel;
pub use lifetimes::Expiry;
#[cfg(feature = "planted-bugs")]
pub use old_rules::{OldRule, SWITCHED_OFF};
pub use proxy::Proxy;
pub use proxy::filter::ContentFilter;
pub use proxy::mistyped::MistypedPattern;
pub use proxy::outcomes::RecordedOutcome;
pub use proxy::spent::{LetterNote, SpentJobs};
pub use quotas::{QuotaAccount, unknown_quota};
pub use rejections::{no_such_channel, no_webhook, unknown_access_key, unknown_user};
pub use rejections::{no_system_channel, reserved_name, system_is_read_only};
pub use reply::{
    Cancellation, DeadLetterEffect, DeadLetterRun, PublishRun, Published, Reply, Settled,
};
pub use restored::AgeLimit;
pub use snapshot::SnapshotError;
pub use stack_traces::StackTrace;
pub use state::Machine;
pub use time::TimeOffset;
pub use transaction::{
    Expectation, Transact, TransactionCommitted, TransactionId, TransactionRefused,
    TransactionResult,
};
pub use transient::SEQUENCE_BLOCK;
pub use unwanted::Unwanted;
pub use users::{
    LaterRightsChange, RightsChange, TOKEN_OVERLAP_MS_MAX, USER_PATTERNS_MAX, USERS_MAX,
};
pub use webhooks::{WEBHOOK_REDELIVERY_DELAY, WEBHOOKS_MAX, WebhookUpdate};
