//! Follows a dead letter to its replay.

use super::facts::{Standing, standing};
use super::find;
use crate::core::access::Principal;
use crate::core::delivery::MachinePair;
use crate::core::machine::RecordedOutcome;
use crate::operations::admin::context::AdminContext;
use crate::types::{Name, Outcome, Rejection, Seq};
use crate::wire::admin::{EventState, ExplainReport, ProxyExplanation};

impl AdminContext {
    /// Where the event `seq` became a dead letter that was replayed, says what became of the replay.
    pub(super) async fn follow_replays(
        &self,
        principal: &Principal,
        report: &mut ExplainReport,
        seq: Seq,
    ) -> Result<(), Rejection> {
        if !report.proxies.iter().any(lacks_letter) {
            return Ok(());
        }
        let channel = report.channel.clone();
        // On a copy, because the search may visit every later event.
        let replays = self.read_copy(move |machines| replays(machines, &channel, seq)).await?;
        for proxy in &mut report.proxies {
            let found = replays.iter().find(|(name, _)| *name == proxy.name && lacks_letter(proxy));
            let Some(&(_, replay)) = found else { continue };
            let later =
                self.explanation(principal, &report.channel, Some(replay), Some(&proxy.name));
            let Some(later) = later.await?.proxies.pop() else { continue };
            proxy.reason = format!(
                "The event became a dead letter, and was replayed as event {replay}. {}",
                later.reason
            );
            proxy.details.replayed_as = Some(replay);
            proxy.details.replay_state = Some(later.state);
        }
        Ok(())
    }
}

fn lacks_letter(proxy: &ProxyExplanation) -> bool {
    proxy.state == EventState::DeadLettered && proxy.details.dead_letter.is_none()
}

/// For each proxy that has one, the latest retained replay of the event `seq`.
fn replays(machines: MachinePair, name: &Name, seq: Seq) -> Result<Vec<(Name, Seq)>, Rejection> {
    let (machine, channel, proxies) = find(machines, name, None)?;
    let first = channel.first_seq_of_replay(seq).unwrap_or(seq);
    let mut all = channel.replays_from(seq.saturating_add(1));
    all.retain(|later| channel.first_seq_of_replay(*later) == Some(first));
    // A proxy skips the replays for other proxies.
    let skipped = Standing::Settled(RecordedOutcome::Known(Outcome::Skipped));
    let latest = proxies.into_iter().filter_map(|proxy| {
        let is_own = |replay: &Seq| standing(machine, channel, proxy, Some(*replay)) != skipped;
        Some((proxy.name().clone(), all.iter().copied().rfind(is_own)?))
    });
    Ok(latest.collect())
}
