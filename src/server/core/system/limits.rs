//! The limits of announcements. `docs/reference/system-channel.md` states them.

use std::time::Duration;

/// Events of one type that a node announces at once before it summarises.
pub const BURST: u32 = 1_000;
/// The time after which a node may announce one more.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// [`BURST`] for refusals, which anybody who reaches a port can cause.
pub const REFUSALS_BURST: u32 = 20;
/// [`INTERVAL`] for refusals.
pub const REFUSALS_INTERVAL: Duration = Duration::from_secs(10);
/// The time from the first omitted event to the summary. It doubles while a flood goes on, so that
/// the summaries do not push other events out of the channel.
pub const SUMMARY_AFTER: Duration = Duration::from_secs(1);
/// The longest such time.
pub const SUMMARY_AFTER_MAX: Duration = Duration::from_secs(60);
/// The most subjects that a summary names.
pub const SUMMARY_SUBJECTS_MAX: usize = 20;
/// Events of one type that wait on a node for a leader. Further ones are summarised.
pub const WAITING_MAX: usize = 1_000;
/// The most events that a node sends to the leader at once.
pub const BATCH_MAX: usize = 64;
/// A longer subject is cut, in bytes.
pub const SUBJECT_BYTES_MAX: usize = 200;
/// Larger data is replaced by `{"truncated":true}`, in bytes of JSON.
pub const DATA_BYTES_MAX: usize = 8 << 10;
/// The largest record of a change, in bytes of JSON. It fits into a summary.
pub const RECORD_BYTES_MAX: usize = 7 << 10;
/// [`INTERVAL`] and [`SUMMARY_AFTER_MAX`] for the changes of one user.
pub const CHANGES_INTERVAL: Duration = Duration::from_secs(5);
/// The bytes of records that one user's changes of definitions may take at once.
pub const DEFINITION_BYTES_BURST: u32 = 6 << 20;
/// The same for its other operations. Both together are under half of the channel's history.
pub const OPERATION_BYTES_BURST: u32 = 1 << 20;
/// The time after which they may take one more byte.
pub const BYTE_INTERVAL: Duration = Duration::from_millis(2);
/// [`WAITING_MAX`] for the changes of one user. A whole burst has room.
pub const CHANGES_WAITING_MAX: usize = 3_000;
