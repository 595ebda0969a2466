//! The sections of subjects. Data directories hold them, so they cannot change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SnapshotError;
use crate::machine::Machine;
use crate::machine::channel::subjects::order::SubjectOrder;
use crate::machine::channel::subjects::table::SubjectTable;
use crate::types::{ChannelId, ProxyId, SeqRanges};

#[derive(Serialize, Deserialize)]
pub(super) struct SubjectSection(BTreeMap<ChannelId, SubjectTable>);

impl SubjectSection {
    pub fn of(machine: &Machine) -> SubjectSection {
        let channels = machine.channels().filter(|channel| channel.has_subjects());
        SubjectSection(
            channels.map(|channel| (channel.id(), channel.slots.subjects.clone())).collect(),
        )
    }

    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, table) in self.0 {
            let channel = machine.channels.get_mut(&id);
            let Some(channel) = channel.filter(|channel| table.is_sound(channel.next_seq())) else {
                return Err(SnapshotError::Parse(format!(
                    "the subjects of channel {id} are malformed"
                )));
            };
            Arc::make_mut(channel).slots.subjects = table;
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct OrderSection {
    orders: BTreeMap<ChannelId, SubjectOrder>,
    obsolete: BTreeMap<ProxyId, SeqRanges>,
}

impl OrderSection {
    pub fn of(machine: &Machine) -> OrderSection {
        let channels =
            machine.channels().filter(|channel| !channel.slots.subjects.order.is_empty());
        let proxies = machine.proxies.values().filter(|proxy| !proxy.obsolete.is_empty());
        OrderSection {
            orders: channels
                .map(|channel| (channel.id(), channel.slots.subjects.order.clone()))
                .collect(),
            obsolete: proxies.map(|proxy| (proxy.id(), proxy.obsolete.clone())).collect(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.orders.is_empty() && self.obsolete.is_empty()
    }

    /// Entries without a channel or proxy are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) {
        for (id, order) in self.orders {
            if let Some(channel) = machine.channels.get_mut(&id) {
                Arc::make_mut(channel).slots.subjects.order = order;
            }
        }
        for (id, obsolete) in self.obsolete {
            if let Some(proxy) = machine.proxies.get_mut(&id) {
                Arc::make_mut(proxy).obsolete = obsolete.iter().collect();
            }
        }
    }
}
