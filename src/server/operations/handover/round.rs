//! Turns two consecutive polls of running counters into the mean delays between them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::decision::{Delays, Round, Voter};
use crate::core::consensus::{Timings, Waits};
use crate::types::NodeId;

/// The time between two polls.
pub(super) const EVERY: Duration = Duration::from_secs(1);

/// The counters of the leader, and of the voters that answered.
pub(super) struct Poll {
    pub leader: Timings,
    pub voters: BTreeMap<NodeId, Timings>,
}

/// The round between two polls; `None` if the leader has measured nothing.
pub(super) fn between(before: &Poll, now: &Poll) -> Option<Round> {
    let voter = |(id, timings): (&NodeId, &Timings)| {
        // Caught up: at most one round behind, which holds at any rate of entries.
        let is_fit = timings.applied >= before.leader.applied && !timings.disk_trouble;
        let delays = before.voters.get(id).and_then(|before| delays(before, timings));
        let cooldown = timings.cooldown.map(|cooldown| cooldown.length);
        (*id, Voter { delays: delays.filter(|_| is_fit), cooldown })
    };
    let leader = delays(&before.leader, &now.leader)?;
    Some(Round { leader, voters: now.voters.iter().map(voter).collect() })
}

fn delays(before: &Timings, now: &Timings) -> Option<Delays> {
    // A disk that hangs finishes no sync.
    let hanging = Some(now.unfinished_sync).filter(|took| *took >= EVERY);
    let sync = mean(before.syncs, now.syncs).max(hanging);
    Some(Delays { sync, scheduling: mean(before.scheduling, now.scheduling)? })
}

/// `None` if there was no wait, or the counters began anew.
fn mean(before: Waits, now: Waits) -> Option<Duration> {
    let count = u32::try_from(now.count.checked_sub(before.count)?).ok()?;
    now.total.checked_sub(before.total)?.checked_div(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn waits(count: u64, total_ms: u64) -> Waits {
        Waits { count, total: ms(total_ms) }
    }

    #[test]
    fn a_voter_is_measured_by_what_its_counters_gained() {
        let (syncs, scheduling) = (waits(10, 100), waits(40, 40));
        let before = Timings { syncs, scheduling, applied: 50, ..Timings::default() };
        let idle = Timings { scheduling: waits(80, 120), ..before };
        let busy = Timings { syncs: waits(14, 128), ..idle };
        let measured = |sync| Some(Delays { sync, scheduling: ms(2) });
        for (case, now, expected) in [
            ("busy", busy, measured(Some(ms(7)))),
            ("idle", idle, measured(None)),
            ("in a sync", Timings { unfinished_sync: ms(3), ..idle }, measured(None)),
            ("hanging", Timings { unfinished_sync: ms(1500), ..busy }, measured(Some(ms(1500)))),
            ("restarted", Timings { scheduling: waits(3, 900), ..busy }, None),
            ("without a probe", before, None),
            ("absurd", Timings { scheduling: waits(u64::MAX, u64::MAX), ..busy }, None),
            ("behind", Timings { applied: 49, ..busy }, None),
            ("short of space", Timings { disk_trouble: true, ..busy }, None),
        ] {
            let poll = |leader, voter| Poll { leader, voters: [(NodeId(2), voter)].into() };
            let round = between(&poll(before, before), &poll(Timings { applied: 90, ..busy }, now));
            assert_eq!(round.unwrap().voters[&NodeId(2)].delays, expected, "{case}");
        }
    }
}
