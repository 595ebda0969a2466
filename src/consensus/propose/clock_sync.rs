//! Catching up after everybody was away.
//!
//! Soft time leans toward wall time by a tenth. After an outage, or on disks that were put back to an
//! earlier state, it can be hours behind. Then a new leader asks the other voters what their clocks say,
//! and goes on from the median: one clock that is wrong is not believed.

use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;

use crate::transport::Net;
use crate::types::Timestamp;

use super::clock::SoftClock;
use crate::consensus::member::Member;
use crate::consensus::peer::dial::Dialer;
use crate::consensus::peer::link::Link;
use crate::consensus::peer::rpc::{Request, Response};
use crate::consensus::raft::config::RaftRuntime;
use crate::consensus::raft::instance::Raft;

/// A soft clock that is no further behind catches up by itself.
const LAG_MAX: Duration = Duration::from_secs(1);
/// Whoever takes longer to answer is not counted.
const ASK_MAX: Duration = Duration::from_millis(300);

/// Sets the soft clock of a new leader right.
#[derive(Clone)]
pub(crate) struct ClockSync<N, E: RaftRuntime> {
    pub raft: Raft<E>,
    pub dialer: Dialer<N>,
    pub clock: SoftClock<E>,
    pub env: E,
}

impl<N: Net, E: RaftRuntime> ClockSync<N, E> {
    /// Costs nothing as long as the clock here agrees with soft time. If a majority does not answer, soft
    /// time stays as it is.
    pub async fn catch_up(&self) {
        if self.clock.lag() <= LAG_MAX {
            return;
        }
        let server = self.raft.server_metrics().borrow_watched().clone();
        let membership = server.membership_config.membership();
        let voters = membership.voter_ids().count();
        let me = self.dialer.identity.node.0;
        let others = membership.voter_ids().filter(|id| *id != me);
        let ask = async |member: &Member| {
            let link = Link::new(member.clone(), self.dialer.clone(), self.env.clone());
            match link.call(&Request::Time, Vec::new(), ASK_MAX).await {
                Ok((Response::Time(said), _)) => Some(said),
                _ => None,
            }
        };
        let answers = join_all(others.filter_map(|id| membership.get_node(&id)).map(ask)).await;
        let own = std::iter::once(self.clock.wall());
        if let Some(time) = agreed(own.chain(answers.into_iter().flatten()).collect(), voters) {
            self.clock.catch_up(time);
        }
    }
}

/// The median of what the clocks say, the lower of two; `None`: too few of so many say anything.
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
