//! The limits of webhooks. `docs/reference/webhooks.md` states them.

use std::time::Duration;

/// Connections of all webhooks together. Each webhook has an equal share, so none waits for another.
pub const CONNECTIONS_MAX: usize = 1024;
/// Connections of one webhook, and so its concurrent requests.
pub const CONNECTIONS_EACH_MAX: usize = 32;
/// Bytes in the requests of all webhooks together. Each has an equal share, and takes no further
/// events while that is used up.
pub const REQUEST_BYTES_MAX: usize = 128 << 20;
/// Bytes of events that a webhook takes at once, unless a single event is larger.
pub const FETCH_BYTES_MAX: u64 = 256 << 10;
/// Names that are looked up at a time. A further lookup fails.
pub const LOOKUPS_MAX: usize = aqueduct_client::unstable::LOOKUPS_MAX;

/// The longest time for a request. Below it, the proxy's `ack_wait` is the limit.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(900);
/// The time for connecting to one address, after which the next is tried.
pub const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// A connection that is unused for this long is closed.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// The longest wait that `Retry-After` can ask for.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// Bytes of an answer's head, and its headers. An answer with more is a failure.
pub const ANSWER_HEAD_BYTES_MAX: usize = 128 << 10;
pub const ANSWER_HEADERS_MAX: usize = 4096;
/// Bytes of an answer's body. The rest is not read, and its connection is closed.
pub const ANSWER_BYTES_MAX: usize = 32 << 10;
/// How long an answer's body may take after its head. The status counts even if it takes longer.
pub const ANSWER_BODY_TIME_MAX: Duration = Duration::from_secs(1);
/// Bytes of the description of an answer, which has the start of a failure's body. It fits into the
/// reason of a dead letter.
pub const ANSWER_TEXT_BYTES_MAX: usize = 230;
/// Events of one webhook whose last failure is remembered.
pub const FAILURES_KEPT_MAX: usize = 1024;
