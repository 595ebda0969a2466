//! The proxies behind a channel's latest definitions, so that the leader reads only what has changed.

use std::collections::VecDeque;

use super::Channel;
use crate::types::ProxyId;

/// The most definitions that are remembered. A reader that is further behind reads all proxies.
const DEFINITIONS_MAX: usize = 256;

/// Consecutive definitions, each of which concerned one proxy alone.
#[derive(Debug, Clone, Default)]
pub(super) struct Redefined {
    /// The channel's definition counter after the last of them.
    until: u64,
    proxies: VecDeque<ProxyId>,
}

impl Channel {
    /// Raises the definition counter for a proxy that was created, changed or deleted.
    pub(in crate::machine) fn redefine_proxy(&mut self, proxy: ProxyId) {
        let Redefined { until, proxies } = &mut self.redefined;
        if *until != self.definitions {
            proxies.clear();
        }
        if proxies.len() == DEFINITIONS_MAX {
            proxies.pop_front();
        }
        proxies.push_back(proxy);
        self.definitions += 1;
        *until = self.definitions;
    }

    /// The proxies that were created, changed or deleted since [`Channel::definitions`] was `known`. `None`
    /// if anything else may have changed.
    pub fn redefined_proxies(&self, known: u64) -> Option<Vec<ProxyId>> {
        let Redefined { until, proxies } = &self.redefined;
        let count = until.checked_sub(known).filter(|_| *until == self.definitions)?;
        let first = proxies.len().checked_sub(usize::try_from(count).ok()?)?;
        Some(proxies.range(first..).copied().collect())
    }
}
