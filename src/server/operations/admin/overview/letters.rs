//! Finds the channels whose dead letters are running out of room.

use std::cmp::Reverse;

use crate::core::access::{Need, Principal};
use crate::core::machine::{Machine, Proxy};
use crate::types::{Name, advice, limits};
use crate::wire::admin::LetterWarning;

/// The used share of a default limit from which a channel is named, in percent.
const NEAR_PERCENT: u64 = 80;
const WARNINGS_MAX: usize = 20;

/// The warnings about the channels that `principal` may see, the worst first.
pub(super) fn warnings(machine: &Machine, principal: &Principal) -> Vec<LetterWarning> {
    let mut found = Vec::new();
    for dead in machine.channels().filter(|channel| channel.dead_letter_count() > 0) {
        let name = dead.name().as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX);
        let origin = name.and_then(|name| machine.channel_by_name(&Name::new(name).ok()?));
        let Some(origin) = origin.filter(|of| principal.meets(Need::View(of.name()))) else {
            continue;
        };
        let (spent, used) = (machine.spent_jobs(origin.id()), machine.letter_room_used(origin));
        if used >= NEAR_PERCENT {
            let stopped = machine.proxies(origin.id()).find(|proxy| proxy.spent().is_full());
            found.push((spent, used, origin.name(), stopped.map(Proxy::name)));
        }
    }
    found.sort_by_key(|(spent, used, _, stopped)| Reverse((stopped.is_some(), *spent, *used)));
    found.truncate(WARNINGS_MAX);
    found
        .into_iter()
        .map(|(spent, used, channel, stopped)| warning(channel, spent, used, stopped))
        .collect()
}

/// `stopped` is a proxy that delivers nothing until there is room.
fn warning(channel: &Name, spent: u64, used: u64, stopped: Option<&Name>) -> LetterWarning {
    let message = if let Some(proxy) = stopped {
        format!(
            "the dead letters of channel '{channel}' have no room left, and proxy '{proxy}' delivers \
             nothing until they have; jobs that were given up and stay pending: {spent}"
        )
    } else if spent == 0 {
        format!(
            "the dead letters of channel '{channel}' fill {used} % of their room; at 100 %, jobs that are \
             given up stay pending, and can stop their proxy and fill the channel"
        )
    } else {
        format!(
            "the dead letters of channel '{channel}' have no room left; jobs that were given up stay \
             pending, and can stop their proxy and fill the channel: {spent}"
        )
    };
    let hint = format!(
        "fix the cause and run {}, or run {}",
        advice!(dead_replay_all, channel),
        advice!(dead_drop_all, channel)
    );
    LetterWarning::new(channel.clone(), spent, message, hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_announces_the_stop_of_a_proxy_and_then_names_it() {
        let [channel, proxy] = ["c", "p"].map(|name| Name::new(name).unwrap());
        for (spent, stopped, wanted) in [
            (0, None, "can stop their proxy"),
            (5, None, "can stop their proxy"),
            (10_000, Some(&proxy), "proxy 'p' delivers nothing"),
        ] {
            let LetterWarning { message, hint, .. } = warning(&channel, spent, 100, stopped);
            assert!(message.contains(wanted), "{message}");
            assert!(hint.contains("dead replay c --all"), "{hint}");
        }
    }
}
