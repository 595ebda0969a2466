//! Archives: bases and the log of a cluster, in a directory or an S3 bucket.
//!
//! ```text
//! URL/CLUSTER/files/NAME-LENGTH-CRC   a snapshot, segment or page file; .KEY follows if it is encrypted
//!             plans/INDEX-NODE        a base whose files are being sent
//!             bases/INDEX-NODE        a base of which a listing has shown all files
//!             log/FIRST-LAST          consecutive log entries
//! ```
//!
//! An object is written whole, and its name tells its content. So an archiver needs no state of its own, and
//! several can write one archive. The server's `offline` has the formats.

pub mod archiver;
mod base;
mod bucket;
mod choice;
pub mod encryption;
pub mod erasures;
mod http;
mod inventory;
pub mod key_use;
mod object;
mod progress;
pub mod prune;
pub mod reader;
mod remains;
pub mod removals;
pub mod restore;
mod s3;
mod store;
pub mod url;
pub mod verify;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::support::exit::Failure;
use crate::types::Timestamp;

/// A failure that has nothing to do with the command line's syntax.
fn failure(message: String, hint: impl Into<String>) -> Failure {
    Failure::from(anyhow::Error::msg(message)).hint(hint)
}

/// This machine's clock.
fn now() -> Timestamp {
    Timestamp(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64)
}

/// A date to the millisecond, which `--until` takes as it is.
pub fn date_text(ms: u64) -> String {
    // The format has years up to 9999.
    let since = Duration::from_millis(ms.min(253_402_300_799_000));
    humantime::format_rfc3339_millis(UNIX_EPOCH + since).to_string()
}
