//! Deletes the text of a proxy's latest failure when jobs are removed, because it may quote their data.
//!
//! The state does not say which job the text is of. So it stays only if a pending job has the same one.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::leases::{FailedAttempts, Failure};
use crate::machine::old_rules::OldRule;
use crate::machine::{Command, Machine, Proxy, Removed};
use crate::types::ProxyId;

impl Machine {
    /// The proxies that have such a text, and whose jobs or dead letters the command removes.
    pub(super) fn failure_texts_at_stake(&self, command: &Command) -> BTreeSet<ProxyId> {
        let Some((_, removed)) = command.facts().removes else { return BTreeSet::new() };
        let mut proxies: BTreeSet<ProxyId> = match removed {
            Removed::Pending(proxy) => [proxy].into(),
            Removed::Events(channel) => self.proxies(channel).map(Proxy::id).collect(),
            Removed::Letters(channel, sequences) => {
                let Some(channel) = self.channel(channel) else { return BTreeSet::new() };
                let letters = sequences.iter().flat_map(|range| {
                    channel
                        .dead_letters_from(range.first)
                        .take_while(move |(seq, _)| *seq <= range.last)
                });
                letters.map(|(_, letter)| letter.proxy).collect()
            }
            Removed::Channel(channel) => {
                let letters =
                    self.channel(channel).into_iter().flat_map(|of| of.dead_letters_from(0));
                letters.map(|(_, letter)| letter.proxy).collect()
            }
            Removed::Admin(..)
            | Removed::Proxies(_)
            | Removed::Unreadable(_)
            | Removed::Schedule(_)
            | Removed::Rights(_)
            | Removed::ByDefinition(_)
            | Removed::ByQuota(_)
            | Removed::ByBridge(_) => return BTreeSet::new(),
        };
        let has_text = |totals: &FailedAttempts| matches!(totals.latest, Failure::Reported(_));
        proxies.retain(|id| {
            self.proxy(*id).and_then(|of| of.jobs.totals.as_ref()).is_some_and(has_text)
        });
        proxies
    }

    pub(super) fn delete_failure_texts(&mut self, proxies: BTreeSet<ProxyId>) {
        if !self.level.follows(OldRule::FailureTextsStay) {
            self.delete_texts_of_ended_jobs(proxies);
        }
    }

    pub(super) fn delete_texts_of_ended_jobs(&mut self, proxies: BTreeSet<ProxyId>) {
        for id in proxies {
            let Some(proxy) = self.proxies.get_mut(&id).map(Arc::make_mut) else { continue };
            if let Some(totals) = &mut proxy.jobs.totals
                && proxy.jobs.failures.iter().all(|(_, failure)| failure.last != totals.latest)
            {
                totals.latest = Failure::reported("the reason was deleted when jobs were removed");
            }
        }
    }
}
