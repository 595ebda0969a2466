//! Joins the `filtered` settlements of a channel's proxies, so that an event which few of them want costs
//! the log one command, not one for each proxy.
//!
//! The dispatcher does not know of this: each proxy gets the outcome of the joined command as that of its own.

use std::collections::BTreeMap;

use super::{Driver, Output};
use crate::core::dispatch::StateView;
use crate::core::machine::{Command, Reply, Settle, SettlePart, Unwanted};
use crate::types::{ChannelId, Outcome, ProxyId, Rejection, Seq, SeqRange, Timestamp};

/// A proxy's proposal that is part of a joined one.
#[derive(Debug)]
pub(super) struct Part {
    proxy: ProxyId,
    command: Command,
    token: u64,
}

/// What proposals must have in common to be joined: the channel, the events and the marks of filters.
type Common = (ChannelId, Vec<SeqRange>, Option<(Seq, Seq)>);

impl Driver {
    /// Joins the proposals among the outputs from position `first` on, where that is possible.
    pub(super) fn join_unwanted(&mut self, state: &impl StateView, first: usize) {
        let groups = find_groups(state, &self.outputs[first..]);
        if groups.is_empty() {
            return;
        }
        let mut outputs: Vec<Option<Output>> = self.outputs.drain(first..).map(Some).collect();
        for ((channel, sequences, marks), members) in groups {
            let (mut parts, mut proxies) = (Vec::new(), Vec::new());
            for (at, revision) in members {
                if let Some(Output::Propose { proxy, command, token }) = outputs[at].take() {
                    parts.push(Part { proxy, command, token });
                    proxies.push((proxy, revision));
                }
            }
            let Some(&(proxy, _)) = proxies.first() else { continue };
            let unwanted = Unwanted::new(channel, proxies, sequences.into_iter().collect(), marks);
            let (command, token) = (Command::SettleUnwanted(unwanted), self.token());
            self.joined.insert(token, parts);
            self.outputs.push(Output::Propose { proxy, command, token });
        }
        self.outputs.extend(outputs.into_iter().flatten());
    }

    /// Hands the outcome of a joined proposal to its parts. If the machine refused it, they are proposed
    /// separately, so that one proxy that keeps changing holds up no others.
    pub(super) fn complete_parts(
        &mut self,
        parts: Vec<Part>,
        outcome: &Result<Reply, Rejection>,
        now: Timestamp,
    ) {
        for Part { proxy, command, token } in parts {
            match outcome {
                Ok(Reply::Rejected(_)) => {
                    self.outputs.push(Output::Propose { proxy, command, token })
                }
                _ => self.on_outcome(token, outcome.clone(), now),
            }
        }
    }
}

/// The groups of two or more proposals, each with its position and revision. A proxy that has several
/// proposals is in no group, because those must keep their order.
fn find_groups(state: &impl StateView, outputs: &[Output]) -> BTreeMap<Common, Vec<(usize, u64)>> {
    let proposals = outputs.iter().enumerate().filter_map(|(at, output)| match output {
        Output::Propose { proxy, command, .. } => Some((at, *proxy, command)),
        _ => None,
    });
    let mut groups = BTreeMap::<Common, Vec<(usize, u64)>>::new();
    if proposals.clone().nth(1).is_none() {
        return groups;
    }
    let mut counts = BTreeMap::<ProxyId, usize>::new();
    proposals.clone().for_each(|(_, proxy, _)| *counts.entry(proxy).or_default() += 1);
    for (at, proxy, command) in proposals.filter(|(_, proxy, _)| counts[proxy] == 1) {
        let (revision, sequences, marks) = match command {
            Command::Settle(Settle { revision, parts, .. }) => match &parts[..] {
                [SettlePart { outcome: Outcome::Filtered, sequences, .. }] => {
                    (*revision, sequences, None)
                }
                _ => continue,
            },
            Command::SettleFiltered(of) if of.errors.is_empty() && of.dead_letters.is_empty() => {
                (of.revision, &of.filtered, Some((of.evaluated, of.watermark)))
            }
            _ => continue,
        };
        let Some(known) = state.proxy(proxy) else { continue };
        let common = (known.channel, sequences.iter().collect(), marks);
        groups.entry(common).or_default().push((at, revision));
    }
    groups.retain(|_, members| members.len() > 1);
    groups
}
