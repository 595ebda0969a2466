//! The limits that all routes share, and what happens at each.

use std::time::Duration;

/// Authenticated connections per node, and half as many per user. Beyond them the answer is 503 and
/// 429. A low limit on open files lowers it.
pub const CONNECTIONS_MAX: usize = 16_384;
/// The request line and the headers together. Beyond it, or beyond 100 headers, the answer is 431.
pub const HEAD_BYTES_MAX: usize = 64 << 10;
/// The body of a publish request. Beyond it the answer is 413.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// The body of any other request. Beyond it the answer is 413.
pub const JSON_BYTES_MAX: usize = 1 << 20;
/// The items and members of all lists and objects in a JSON body. Those in the events of a publish or a
/// transaction do not count. Beyond it the answer is 400.
pub const JSON_VALUES_MAX: usize = 32_768;
/// The longest pause within a body. After it the answer is 408.
pub const BODY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The time for a whole body. After it the answer is 408.
pub const BODY_TIME_MAX: Duration = Duration::from_secs(120);
/// How long a request waits for a leader and its answer. After it the answer is 503 or 504.
pub const WAIT_MAX: Duration = Duration::from_secs(15);
/// An authenticated connection is closed after this long without a request. Load balancers close
/// theirs after a minute, and should be the first.
pub const IDLE_MAX: Duration = Duration::from_secs(75);
