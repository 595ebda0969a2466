//! Implements `KeysAdmin` for a simulated cluster, with the steps that the admin service takes.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::types::{ChannelId, Name, Rejection, Seq, SeqRanges};
use aqueduct::unstable::consensus::Replica;
use aqueduct::unstable::intake::SourceId;
use aqueduct::unstable::machine::{Command, DeadLetterEffect, ReplayTo, Reply};

use super::cluster::Cluster;
use super::env::SimEnv;
use super::executor;
use super::once::leader;
use crate::workloads::versions::KeysAdmin;

/// How long an answer may take, and how many commits a slow placement adds to that.
const ANSWER_MAX: Duration = Duration::from_secs(3);
const ANSWER_COMMITS: u32 = 10;

impl KeysAdmin for Cluster {
    async fn key_events(&self, channel: &Name, key: &str) -> Result<(Seq, Vec<Seq>)> {
        self.answered(async {
            let (replica, channel, end) = self.confirmed_end(channel).await?;
            let version = replica.keys().version(channel, key, end).await?;
            let mut events = Vec::new();
            let mut from = 0;
            while from <= version {
                let found = replica
                    .keys()
                    .history(channel, key, from..version + 1, usize::MAX)
                    .await?
                    .whole()?;
                events.extend(found.events.iter().map(|(seq, ..)| *seq));
                from = found.next;
            }
            Ok((version, events))
        })
        .await
    }

    async fn erase_key(&self, channel: &Name, key: &str) -> Result<()> {
        self.answered(async {
            let (replica, channel, end) = self.confirmed_end(channel).await?;
            let mut from = 0;
            while from < end {
                let found =
                    replica.keys().events(channel, key, from..end, usize::MAX).await?.whole()?;
                from = found.next;
                if found.events.is_empty() {
                    continue;
                }
                let sequences = found.events.iter().map(|(seq, ..)| *seq).collect();
                let erase = Command::EraseEvents { channel, sequences, is_by_key: true };
                let reply = replica.execute(SourceId::Admin.into(), erase).await;
                if let Reply::Rejected(why) = reply.map_err(Rejection::from)? {
                    bail!(why);
                }
            }
            Ok(())
        })
        .await
    }

    async fn first_letter(&self, channel: &Name) -> Result<Option<(Seq, Seq)>> {
        Ok(leader(self)?.read(|machine| {
            let letters = machine.channel_by_name(&channel.dead_letter())?;
            letters.dead_letters_from(0).next().map(|(seq, letter)| (seq, letter.seq))
        }))
    }

    async fn replay_letter(&self, channel: &Name, letter: Seq, to_all: bool) -> Result<bool> {
        self.answered(async {
            let (replica, channel, _) = self.confirmed_end(&channel.dead_letter()).await?;
            let to = if to_all { ReplayTo::All } else { ReplayTo::Proxy };
            let sequences = SeqRanges::from_iter([letter]);
            let replay = Command::ReplayLettersWithIds { channel, sequences, to };
            match replica.execute(SourceId::Admin.into(), replay).await.map_err(Rejection::from)? {
                Reply::Letters(runs) => {
                    Ok(runs.iter().any(|run| matches!(run.fate, DeadLetterEffect::Replayed { .. })))
                }
                other => bail!("the answer is {other:?}"),
            }
        })
        .await
    }
}

impl Cluster {
    /// The leader, the channel and its next sequence.
    async fn confirmed_end(&self, name: &Name) -> Result<(Replica<SimEnv>, ChannelId, Seq)> {
        let replica = leader(self)?;
        replica.linearize().await.map_err(Rejection::from)?;
        let found = replica.read(|machine| {
            machine.channel_by_name(name).map(|channel| (channel.id(), channel.next_seq()))
        });
        let (channel, end) = found.context("the channel is gone")?;
        Ok((replica, channel, end))
    }

    async fn answered<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! { biased;
            answer = call => answer,
            () = executor::sleep(self.allow(ANSWER_MAX, ANSWER_COMMITS)) => bail!("no answer"),
        }
    }
}
