//! The next wake-up time of each proxy.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{ProxyId, Timestamp};

/// At most one due time per proxy.
#[derive(Debug, Default)]
pub(crate) struct ProxyTimers {
    by_time: BTreeSet<(Timestamp, ProxyId)>,
    by_proxy: BTreeMap<ProxyId, Timestamp>,
}

impl ProxyTimers {
    /// Sets or clears a proxy's due time.
    pub fn set(&mut self, proxy: ProxyId, due: Option<Timestamp>) {
        let old = match due {
            Some(due) => self.by_proxy.insert(proxy, due),
            None => self.by_proxy.remove(&proxy),
        };
        if old == due {
            return;
        }
        if let Some(old) = old {
            self.by_time.remove(&(old, proxy));
        }
        if let Some(due) = due {
            self.by_time.insert((due, proxy));
        }
    }

    /// Takes a proxy that is due.
    pub fn pop(&mut self, now: Timestamp) -> Option<ProxyId> {
        let (_, proxy) = *self.by_time.first().filter(|(due, _)| *due <= now)?;
        self.set(proxy, None);
        Some(proxy)
    }

    /// When the next is due.
    pub fn next(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(due, _)| *due)
    }
}
