//! What is said about tokens and access keys that expire.

use std::time::{Duration, UNIX_EPOCH};

use crate::core::machine::{Expiry, Machine};
use crate::types::{Code, Rejection, Timestamp, TokenDigest, advice};

/// The refusal of the token or access key with this digest, if it has expired at the log's time `now`.
pub fn expired(machine: &Machine, token: &TokenDigest, now: Timestamp) -> Option<Rejection> {
    let (message, hint) = expiry_words(&machine.expired(token, now)?, true);
    Some(Rejection::new(Code::Unauthorized, message).hint(hint))
}

/// Says when a token or an access key ends, and how it is replaced.
pub(crate) fn expiry_words(expiry: &Expiry, is_past: bool) -> (String, String) {
    /// The end of the year 9999, after which humantime formats no time.
    const SECONDS_MAX: u64 = 253_402_300_799;
    let seconds = (expiry.date.millis_since(Timestamp(0)) / 1000).min(SECONDS_MAX);
    let date = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds));
    let (user, ends) = (expiry.user, if is_past { "expired" } else { "expires" });
    let (what, command) = match expiry.access_key {
        Some(id) => (format!("access key {id}"), advice!(user_key_add, user)),
        None => ("the token".into(), advice!(user_rotate, user)),
    };
    let hint = format!("an operator makes a new one with {command}");
    (format!("{what} of user '{user}' {ends} at {date}"), hint)
}
