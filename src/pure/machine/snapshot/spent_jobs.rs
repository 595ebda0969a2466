//! The section with spent jobs, and with the dead letters that were acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::{Machine, SpentJobs};
use crate::types::{ChannelId, ProxyId, SeqRanges};

#[derive(Serialize, Deserialize)]
pub(super) struct SpentSection {
    jobs: BTreeMap<ProxyId, SpentJobs>,
    acked_letters: BTreeMap<ChannelId, SeqRanges>,
}

impl SpentSection {
    pub fn is_needed(machine: &Machine) -> bool {
        machine.all_proxies().any(|proxy| !proxy.spent.is_empty())
            || machine.channels().any(|channel| !channel.letters.acked.is_empty())
    }

    pub fn of(machine: &Machine) -> SpentSection {
        let proxies = machine.all_proxies().filter(|proxy| !proxy.spent.is_empty());
        let channels = machine.channels().filter(|channel| !channel.letters.acked.is_empty());
        SpentSection {
            jobs: proxies.map(|proxy| (proxy.id(), proxy.spent.clone())).collect(),
            acked_letters: channels.map(|of| (of.id(), of.letters.acked.clone())).collect(),
        }
    }

    /// What has no owner is dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) {
        for (id, jobs) in self.jobs {
            if let Some(proxy) = machine.proxies.get_mut(&id) {
                Arc::make_mut(proxy).spent = jobs;
                machine.with_spent_jobs.insert(id);
            }
        }
        for (id, acked) in self.acked_letters {
            if let Some(channel) = machine.channels.get_mut(&id).map(Arc::make_mut) {
                let kept = channel.dead_letters_from(0).map(|(seq, _)| seq);
                channel.letters.acked = kept.filter(|seq| acked.contains(*seq)).collect();
            }
        }
    }
}
