//! The ends of users' tokens and access keys.

use crate::core::machine::Machine;
use crate::support::metrics::Sample;
use crate::types::Timestamp;

pub(super) fn metrics(machine: &Machine, sample: &mut Sample) {
    let help = "When a user's token or access key expires, in seconds since 1970.";
    for expiry in machine.expiries() {
        let labels =
            [("user", expiry.user.as_str()), ("credential", expiry.access_key.unwrap_or("token"))];
        let seconds = expiry.date.millis_since(Timestamp(0)) / 1000;
        sample.gauge_of("token_expiry_timestamp_seconds", help, &labels, seconds as f64);
    }
}
