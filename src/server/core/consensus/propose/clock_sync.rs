//! Sets a new leader's log clock, so that one wrong wall clock cannot make log time jump.
//!
//! A follower's log clock follows its own wall clock, and may have started from it. Log time never
//! goes back, so a new leader first drops what it has gained over the log.
//!
//! Log time slews towards wall time by only 10 %, and after an outage or a rollback of the disks
//! it can be hours behind. A new leader then asks the voters for their wall clocks and jumps to the
//! median, so that one wrong clock has no effect.

use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;

use crate::types::Timestamp;

use super::clock::{LogClock, advanced};
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::member::Member;
use crate::core::consensus::peer::links::{LinkKind, Links};
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::raft::instance::Raft;

/// A difference up to this is left to slewing.
const LAG_MAX: Duration = Duration::from_secs(1);
/// Longest wait for a voter's time, beyond a round trip.
const ASK_MAX: Duration = Duration::from_millis(300);

/// Corrects the log clock of a new leader.
#[derive(Clone)]
pub(crate) struct ClockSync<E: RaftRuntime> {
    pub raft: Raft<E>,
    pub links: Links<E>,
    pub timeouts: Timeouts,
    pub clock: LogClock<E>,
}

impl<E: RaftRuntime> ClockSync<E> {
    /// Continues from the log's time, or jumps to the voters' median time if that is later. Sends
    /// nothing if the log's time is known and close to the local wall clock.
    ///
    /// Returns false if the time seems to be behind and no majority has answered.
    pub async fn catch_up(&self) -> bool {
        // After a restart, the first leader may not have applied anything yet.
        let logged = self.clock.by_log();
        if logged.is_none() {
            // The clock then starts at wall time, and not at the last entry before the restart.
            self.clock.now();
        }
        let wall = self.clock.log_time(self.clock.wall());
        if logged.is_none_or(|time| Duration::from_micros(time.0.abs_diff(wall.0)) > LAG_MAX) {
            self.await_applied().await;
        }
        let voted = if logged.is_none() { self.voters_time().await } else { None };
        let known = voted.or_else(|| self.clock.by_log());
        if let Some(time) = known {
            self.clock.hold_back(Timestamp(time.0.saturating_add(LAG_MAX.as_micros() as u64)));
        }
        if self.clock.lag() > LAG_MAX {
            let Some(time) = self.voters_time().await else { return false };
            self.clock.catch_up(time);
        }
        true
    }

    /// Waits until the whole log is applied: it may set the time, and a jump by an outdated offset
    /// could not be taken back.
    async fn await_applied(&self) {
        let mut metrics = self.raft.metrics();
        loop {
            let is_applied = {
                let seen = metrics.borrow_and_update();
                seen.last_applied.map(|id| id.index) >= seen.last_log_index
            };
            if is_applied || metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// The median of the voters' wall clocks as log time, if a majority answers.
    async fn voters_time(&self) -> Option<Timestamp> {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let membership = server.membership_config.membership();
        let voters = membership.voter_ids().count();
        let times = self.timeouts.current();
        let ttl = times.scale(ASK_MAX) + times.round_trip;
        let others = membership.voter_ids().filter(|id| *id != server.id);
        let ask = async |member: &Member| {
            let link = self.links.get(member, LinkKind::Heartbeat);
            match link.call(&Request::Time, Vec::new(), ttl).await {
                Ok((Response::Time(said), _)) => Some((said, self.clock.monotonic())),
                _ => None,
            }
        };
        let answers = join_all(others.filter_map(|id| membership.get_node(&id)).map(ask)).await;
        // The early answers have aged during the wait for the last one.
        let now = self.clock.monotonic();
        let said = answers.into_iter().flatten().map(|(time, then)| advanced(time, then, now));
        let own = std::iter::once(self.clock.wall());
        agreed(own.chain(said).collect(), voters).map(|wall| self.clock.log_time(wall))
    }
}

/// The lower median of the reported times. `None` unless a majority of `voters` reported.
fn agreed(mut said: Vec<Timestamp>, voters: usize) -> Option<Timestamp> {
    said.sort_unstable();
    said.get(said.len().saturating_sub(1) / 2).copied().filter(|_| said.len() > voters / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_is_not_believed() {
        for (said, voters, time) in [
            (&[7][..], 1, Some(7)),
            (&[900, 7], 3, Some(7)),
            (&[900, 7, 8], 3, Some(8)),
            (&[900, 901, 8], 3, Some(900)),
            (&[900], 3, None),
            (&[900, 901], 4, None),
            (&[], 1, None),
        ] {
            let said = said.iter().copied().map(Timestamp).collect();
            assert_eq!(agreed(said, voters), time.map(Timestamp));
        }
    }
}
