//! The warnings about tokens and access keys that end soon.

use crate::core::access::expiry_words;
use crate::core::machine::Machine;
use crate::types::Timestamp;
use crate::wire::admin::ExpiryWarning;

/// As long as for the alert `AqueductTokenExpiring`.
const AHEAD_MS: u64 = 14 * 24 * 3_600_000;
const WARNINGS_MAX: usize = 20;

/// The warnings at the date `today`. What has yet to expire comes first, because that can still be prevented.
pub(super) fn warnings(machine: &Machine, today: Timestamp) -> Vec<ExpiryWarning> {
    let mut near: Vec<_> =
        machine.expiries().filter(|it| it.date < today.plus_millis(AHEAD_MS)).collect();
    near.sort_by_key(|it| (it.date <= today, it.date));
    let words = near.iter().take(WARNINGS_MAX).map(|it| expiry_words(it, it.date <= today));
    words.map(|(message, hint)| ExpiryWarning::new(message, hint)).collect()
}
