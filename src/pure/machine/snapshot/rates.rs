//! The section of version 29: when each proxy with a low rate limit delivered last.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::machine::Machine;
use crate::types::{ProxyId, Timestamp};

pub(super) fn of(machine: &Machine) -> BTreeMap<ProxyId, Timestamp> {
    machine.all_proxies().filter_map(|proxy| Some((proxy.id(), proxy.rate_used?))).collect()
}

pub(super) fn restore(machine: &mut Machine, section: BTreeMap<ProxyId, Timestamp>) {
    for (id, used) in section {
        if let Some(proxy) = machine.proxies.get_mut(&id) {
            Arc::make_mut(proxy).rate_used = Some(used);
        }
    }
}
