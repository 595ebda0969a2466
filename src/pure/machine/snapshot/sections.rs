//! The sections that snapshot versions have added, except that of version 10. Data directories hold
//! them, so none can change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SnapshotError;
use crate::leases::{JobRecords, LeaseTable};
use crate::machine::channel::chunk::Thin;
use crate::machine::channel::extras::Extras;
use crate::machine::federation::bridge::BridgeChanges;
use crate::machine::federation::hop_dedup::{Dated, HopDedup};
use crate::machine::federation::members::MemberExtras;
use crate::machine::{
    Bridge, Channel, ClusterReportRecord, ImportBinding, KeyRecord, Machine, ProtocolLevel,
    ReporterId,
};
use crate::types::{ChannelId, ClusterId, Delay, MemberCluster, Name, ProxyId, Seq, Webhook};

/// The section of version 7: state of clusters that have bridges or are their peers.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct BridgeSection {
    crossings: BTreeMap<ChannelId, HopDedup>,
    members: Vec<MemberCluster>,
    bridges: Vec<Bridge>,
    sightings: BTreeMap<ReporterId, ClusterReportRecord>,
    spared: BTreeMap<ProxyId, u64>,
}

impl BridgeSection {
    pub fn of(machine: &Machine) -> Option<BridgeSection> {
        let crossed = machine.channels().filter(|channel| !channel.hop_dedup.is_empty());
        let crossings: BTreeMap<_, _> =
            crossed.map(|channel| (channel.id(), channel.hop_dedup.clone())).collect();
        let members: Vec<_> = machine.member_clusters().map(|m| MemberCluster::clone(m)).collect();
        let bridges: Vec<Bridge> = machine.bridges().cloned().collect();
        let (sightings, spared) = (machine.cluster_reports.clone(), machine.spared.clone());
        let undefined = members.is_empty() && bridges.is_empty() && sightings.is_empty();
        let none = undefined && crossings.is_empty() && spared.is_empty();
        (!none).then_some(BridgeSection { crossings, members, bridges, sightings, spared })
    }

    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        let members = self.members.into_iter().map(|m| (m.name.clone(), Arc::new(m)));
        machine.member_clusters = members.collect();
        for (id, crossings) in self.crossings {
            let channel = machine.channels.get_mut(&id).filter(|_| crossings.is_sound());
            Arc::make_mut(channel.ok_or_else(|| malformed_dedup(id))?).hop_dedup = crossings;
        }
        let bridges = self.bridges.into_iter();
        machine.bridges = bridges.map(|bridge| (bridge.name().clone(), Arc::new(bridge))).collect();
        (machine.cluster_reports, machine.spared) = (self.sightings, self.spared);
        Ok(())
    }
}

fn malformed_dedup(channel: ChannelId) -> SnapshotError {
    SnapshotError::Parse(format!("the dedup records of channel {channel} are malformed"))
}

/// The section of version 8: the part of each channel's dedup state that version 7 lacks.
#[derive(Serialize, Deserialize)]
pub(super) struct DatedSection(BTreeMap<ChannelId, Dated>);

impl DatedSection {
    pub fn of(machine: &Machine) -> DatedSection {
        let channels = machine.channels().filter(|channel| !channel.hop_dedup.dated.is_empty());
        DatedSection(
            channels.map(|channel| (channel.id(), channel.hop_dedup.dated.clone())).collect(),
        )
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, dated) in self.0 {
            let channel = machine.channels.get_mut(&id).ok_or_else(|| malformed_dedup(id))?;
            let hop_dedup = &mut Arc::make_mut(channel).hop_dedup;
            hop_dedup.dated = dated;
            if !hop_dedup.is_sound() {
                return Err(malformed_dedup(id));
            }
        }
        Ok(())
    }
}

/// The section of version 9: delays by proxy, and import bindings by bridge.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct RetrySection {
    delays: BTreeMap<ProxyId, BTreeMap<Seq, Delay>>,
    import_bindings: BTreeMap<Name, BTreeMap<Name, ImportBinding>>,
}

impl RetrySection {
    pub fn of(machine: &Machine) -> Option<RetrySection> {
        let delayed = machine.all_proxies().filter(|proxy| !proxy.delays.is_empty());
        let bound = machine.bridges().filter(|bridge| !bridge.import_bindings.is_empty());
        let retried = RetrySection {
            delays: delayed.map(|proxy| (proxy.id(), proxy.delays.clone())).collect(),
            import_bindings: bound
                .map(|bridge| (bridge.name.clone(), bridge.import_bindings.clone()))
                .collect(),
        };
        (!retried.delays.is_empty() || !retried.import_bindings.is_empty()).then_some(retried)
    }

    /// Entries without an owner are dropped, which the hash check then detects.
    pub fn restore(mut self, machine: &mut Machine) {
        for (id, proxy) in &mut machine.proxies {
            Arc::make_mut(proxy).delays = self.delays.remove(id).unwrap_or_default();
        }
        for (name, bridge) in &mut machine.bridges {
            Arc::make_mut(bridge).import_bindings =
                self.import_bindings.remove(name).unwrap_or_default();
        }
    }
}

/// The section of version 11: webhooks by proxy.
#[derive(Serialize, Deserialize)]
pub(super) struct WebhookSection(BTreeMap<ProxyId, Webhook>);

impl WebhookSection {
    pub fn of(machine: &Machine) -> WebhookSection {
        let webhooks = machine.webhooks.iter();
        WebhookSection(webhooks.map(|(id, webhook)| (*id, Webhook::clone(webhook))).collect())
    }

    /// Entries without a proxy are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) {
        let known = self.0.into_iter().filter(|(id, _)| machine.proxies.contains_key(id));
        machine.webhooks = known.map(|(id, webhook)| (id, Arc::new(webhook))).collect();
    }
}

/// The section of version 13: lease records by proxy.
#[derive(Serialize, Deserialize)]
pub(super) struct LeaseSection(BTreeMap<ProxyId, LeaseTable>);

impl LeaseSection {
    pub fn of(machine: &Machine) -> LeaseSection {
        let leased = machine.all_proxies().filter(|proxy| !proxy.leases.is_empty());
        LeaseSection(leased.map(|proxy| (proxy.id(), proxy.leases.clone())).collect())
    }

    /// Entries without a proxy are dropped, which the hash check then detects.
    pub fn restore(mut self, machine: &mut Machine) {
        machine.level = ProtocolLevel::V14;
        for (id, proxy) in &mut machine.proxies {
            Arc::make_mut(proxy).leases = self.0.remove(id).unwrap_or_default();
        }
    }
}

/// The section of version 14: the learned addresses by bridge.
#[derive(Serialize, Deserialize)]
pub(super) struct LearnedSection(BTreeMap<Name, Vec<String>>);

impl LearnedSection {
    pub fn of(machine: &Machine) -> LearnedSection {
        let bridges = machine.bridges().filter(|bridge| !bridge.learned_servers.is_empty());
        LearnedSection(
            bridges.map(|bridge| (bridge.name.clone(), bridge.learned_servers.clone())).collect(),
        )
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn restore(mut self, machine: &mut Machine) {
        for (name, bridge) in &mut machine.bridges {
            Arc::make_mut(bridge).learned_servers = self.0.remove(name).unwrap_or_default();
        }
    }
}

/// The section of version 15: the shapes of thin chunks, by channel and number.
#[derive(Serialize, Deserialize)]
pub(super) struct ThinSection(Vec<(ChannelId, Vec<(u64, Thin)>)>);

impl ThinSection {
    pub fn of(machine: &Machine) -> ThinSection {
        let shapes = |channel: &Channel| {
            let shapes = channel.slots.thin_chunks().map(|(number, thin)| (number, thin.clone()));
            (channel.id(), shapes.collect::<Vec<_>>())
        };
        ThinSection(
            machine.channels().map(shapes).filter(|(_, shapes)| !shapes.is_empty()).collect(),
        )
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Entries without a chunk are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, shapes) in self.0 {
            let Some(channel) = machine.channels.get_mut(&id) else { continue };
            Arc::make_mut(channel).slots.restore_thin_chunks(shapes);
            if !channel.is_sound() {
                return Err(SnapshotError::Parse(format!("channel {id} is malformed")));
            }
        }
        Ok(())
    }
}

/// The section of version 16.
#[derive(Serialize, Deserialize)]
pub(super) struct LabelSection {
    channels: BTreeMap<ChannelId, Extras>,
    access_keys: Vec<KeyRecord>,
}

impl LabelSection {
    pub fn of(machine: &Machine) -> LabelSection {
        let channels = machine.channels().filter(|channel| !channel.extras.is_empty());
        LabelSection {
            channels: channels
                .map(|channel| (channel.id(), Extras::clone(&channel.extras)))
                .collect(),
            access_keys: machine.access_keys().cloned().collect(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.access_keys.is_empty()
    }

    /// Entries without a channel are dropped, which the hash check then detects.
    pub fn restore(mut self, machine: &mut Machine) {
        for (id, channel) in &mut machine.channels {
            Arc::make_mut(channel).extras = Arc::new(self.channels.remove(id).unwrap_or_default());
        }
        let keys = Arc::make_mut(&mut machine.access_keys);
        self.access_keys.into_iter().for_each(|record| keys.put(record));
    }
}

/// The section of version 17.
#[derive(Serialize, Deserialize)]
pub(super) struct UpdateSection {
    bridges: BTreeMap<Name, BridgeChanges>,
    members: BTreeMap<Name, MemberExtras>,
}

impl UpdateSection {
    pub fn of(machine: &Machine) -> UpdateSection {
        let changed = machine.bridges().filter(|bridge| bridge.changes != BridgeChanges::default());
        UpdateSection {
            bridges: changed.map(|bridge| (bridge.name.clone(), bridge.changes.clone())).collect(),
            members: machine.member_extras.clone(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.bridges.is_empty() && self.members.is_empty()
    }

    /// Entries without a bridge are dropped, which the hash check then detects.
    pub fn restore(mut self, machine: &mut Machine) {
        for (name, bridge) in &mut machine.bridges {
            Arc::make_mut(bridge).changes = self.bridges.remove(name).unwrap_or_default();
        }
        machine.member_extras = self.members;
    }
}

/// The section of version 18: the predecessors of restored channels.
#[derive(Serialize, Deserialize)]
pub(super) struct PredecessorSection(BTreeMap<ChannelId, Vec<(Seq, ClusterId)>>);

impl PredecessorSection {
    pub fn of(machine: &Machine) -> PredecessorSection {
        let restored = machine.channels().filter(|channel| !channel.predecessors.is_empty());
        PredecessorSection(
            restored.map(|channel| (channel.id(), channel.predecessors.clone())).collect(),
        )
    }

    /// Entries without a channel are dropped, which the hash check then detects.
    pub fn restore(mut self, machine: &mut Machine) {
        for (id, channel) in &mut machine.channels {
            Arc::make_mut(channel).predecessors = self.0.remove(id).unwrap_or_default();
        }
    }
}

/// The section of version 28: job records by proxy.
#[derive(Serialize, Deserialize)]
pub(super) struct JobSection(BTreeMap<ProxyId, JobRecords>);

impl JobSection {
    pub fn of(machine: &Machine) -> JobSection {
        let proxies = machine.all_proxies().filter(|proxy| !proxy.jobs.is_empty());
        JobSection(proxies.map(|proxy| (proxy.id(), proxy.jobs.clone())).collect())
    }

    /// Entries without a proxy are dropped, which the hash check then detects.
    pub fn restore(mut self, machine: &mut Machine) {
        for (id, proxy) in &mut machine.proxies {
            Arc::make_mut(proxy).jobs = self.0.remove(id).unwrap_or_default();
        }
    }
}
