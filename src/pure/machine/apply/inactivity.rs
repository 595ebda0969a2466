//! Commands that record when proxies last had a consumer, and that delete inactive proxies.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::{Machine, Reply};
use crate::types::ProxyId;

crate::machine::commands! { |machine, place|
    MarkActive { proxies } => {
        run: machine.mark_active(proxies),
        since: 0, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    ExpireProxies { proxies } => {
        run: machine.expire_proxies(proxies),
        since: 0, size: Encoded, page: None, protection: Ok(()),
        removes: Some(("inactivity_expiry", Removed::Proxies(proxies))), stores: [], best_effort: None,
    }
}

impl Machine {
    fn mark_active(&mut self, proxies: &[ProxyId]) -> Answer {
        let now = self.stamp;
        for id in proxies {
            if let Some(proxy) = self.proxies.get_mut(id) {
                Arc::make_mut(proxy).last_active = now;
            }
        }
        Ok(Reply::Done)
    }

    /// Deletes those of the proxies that the replicated state shows as inactive, whatever the
    /// leader assumed.
    fn expire_proxies(&mut self, proxies: &[ProxyId]) -> Answer {
        let mut expired = Vec::new();
        for id in proxies {
            let Some(proxy) =
                self.proxy(*id).filter(|proxy| self.is_proxy_expired(proxy, self.stamp))
            else {
                continue;
            };
            let (channel, name) = (proxy.channel(), proxy.name().clone());
            self.delete_proxy(*id)?;
            if let Some(host) = self.channels.get_mut(&channel) {
                Arc::make_mut(host).expired_proxies += 1;
            }
            expired.push((*id, channel, name));
        }
        Ok(Reply::Expired(expired))
    }
}
