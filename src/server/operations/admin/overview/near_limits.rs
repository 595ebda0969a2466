//! Finds the quotas and channels that are near a limit at which publishes are refused.

use std::cmp::Reverse;

use bytesize::ByteSize;

use crate::core::access::{Need, Principal};
use crate::core::delivery::{MachinePair, held_bytes};
use crate::core::machine::{Channel, QuotaAccount};
use crate::operations::admin::quotas::may_see;
use crate::types::{advice, limits};
use crate::wire::admin::LimitWarning;

/// The used share of a limit from which it is named, in percent.
const NEAR_PERCENT: u64 = 80;
const WARNINGS_MAX: usize = 20;

/// The warnings about the quotas and channels that `principal` may see, the worst first.
pub(super) fn warnings(machines: &MachinePair, principal: &Principal) -> Vec<LimitWarning> {
    let machine = machines.replicated();
    let mut found = Vec::new();
    for quota in machine.quota_accounts() {
        if may_see(principal, machine, quota) {
            found.extend(of_quota(machines, principal, quota));
        }
    }
    for channel in machines.all_channels() {
        if principal.meets(Need::View(channel.name())) {
            found.extend(of_types(channel));
            found.extend(of_subjects(channel));
        }
    }
    found.sort_by_key(|warning| Reverse(warning.percent));
    found.truncate(WARNINGS_MAX);
    found
}

/// The used share in percent, if it is near the limit.
fn near(used: u64, max: u64) -> Option<u64> {
    used.saturating_mul(100).checked_div(max).filter(|percent| *percent >= NEAR_PERCENT)
}

fn of_quota(
    machines: &MachinePair,
    principal: &Principal,
    quota: &QuotaAccount,
) -> Option<LimitWarning> {
    let (max, used) = (quota.spec.max_bytes?, held_bytes(machines, quota));
    let percent = near(used, max)?;
    let size = |bytes: u64| ByteSize(bytes).display().iec().to_string();
    let mut message = format!(
        "quota '{}' holds {percent} % of its {}; at 100 %, it refuses the publishes of all its channels",
        quota.name,
        size(max)
    );
    let mut hint = "have its max_bytes raised, or let consumers settle what is pending".to_string();
    let channels = quota.channels().filter_map(|id| machines.replicated().channel(id));
    let largest = channels
        .filter(|channel| principal.meets(Need::View(channel.name())))
        .max_by_key(|channel| channel.bytes_under_quota())
        .filter(|channel| channel.bytes_under_quota() > 0);
    if let Some(channel) = largest {
        let (name, bytes) = (channel.name(), size(channel.bytes_under_quota()));
        message.push_str(&format!("; channel '{name}' has the most, {bytes}"));
        if channel.has_chosen_history() {
            message.push_str(" with its history");
            hint = format!(
                "have its max_bytes raised, or keep less history with {}",
                advice!(limit_history_bytes, name)
            );
        } else if channel.holds_unclaimed() {
            hint = format!("have its max_bytes raised, or run {}", advice!(proxy_create, name));
        }
    }
    Some(LimitWarning::new(percent, message, hint))
}

fn of_types(channel: &Channel) -> Option<LimitWarning> {
    let (types, max) = (channel.offered_types().count(), limits::TYPES_PER_CHANNEL_MAX);
    let percent = near(types as u64, max as u64)?;
    let message = format!(
        "the events of channel '{}' have {types} types; beyond {max}, a new type is refused, or trims a \
         default history",
        channel.name()
    );
    Some(LimitWarning::new(percent, message, channel.types_hint()))
}

/// The subjects of events that wait for a first proxy are part of that channel's own warning.
fn of_subjects(channel: &Channel) -> Option<LimitWarning> {
    let (used, max) = (channel.subject_usage(), channel.subject_limit());
    let shares = [
        (near(used.events, max.events), "max_subjects"),
        (near(used.bytes, max.bytes), "keep_last_bytes"),
    ];
    let (percent, property) = shares.into_iter().max()?;
    let percent = percent.filter(|_| !channel.holds_unclaimed())?;
    let message = format!(
        "channel '{}' uses {percent} % of its {property}; at 100 %, it refuses the publishes that need more",
        channel.name()
    );
    let other = if channel.keeps_last() { "set keep_last_age" } else { "start its consumers" };
    let hint = format!("raise {property}, cancel subjects, or {other}");
    Some(LimitWarning::new(percent, message, hint))
}
