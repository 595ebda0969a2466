//! Commands that add, change and remove hosts.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::{Host, HostHealth, Machine, Reply, unknown_host};
use crate::types::{Name, Timestamp};

crate::machine::commands! { |machine, place|
    SetHost { name, pool, service, healthy } => {
        run: machine.set_host(name, pool.clone(), service.clone(), *healthy),
        since: 13, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    SilenceHosts { names } => {
        run: machine.silence_hosts(names),
        since: 13, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    DrainHost { name, drained } => {
        run: machine.drain_host(name, *drained),
        since: 13, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    ForgetHost { name } => {
        run: machine.forget_host(name),
        since: 13, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    ExpireHosts { silent_before } => {
        run: machine.expire_hosts(*silent_before),
        since: 13, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn set_host(
        &mut self,
        name: &Name,
        pool: Option<Name>,
        service: Option<String>,
        healthy: bool,
    ) -> Answer {
        self.admit_host(name)?;
        let health = if healthy { HostHealth::Healthy } else { HostHealth::Failing };
        let drained = self.host(name).is_some_and(|host| host.drained);
        let host = Host { pool, service, health, drained };
        Arc::make_mut(&mut self.hosts).insert(name.clone(), host);
        Ok(Reply::Done)
    }

    fn silence_hosts(&mut self, names: &[Name]) -> Answer {
        let hosts = Arc::make_mut(&mut self.hosts);
        for name in names {
            if let Some(host) = hosts.get_mut(name)
                && !matches!(host.health, HostHealth::Silent(_))
            {
                host.health = HostHealth::Silent(self.stamp);
            }
        }
        Ok(Reply::Done)
    }

    fn drain_host(&mut self, name: &Name, drained: bool) -> Answer {
        let host = Arc::make_mut(&mut self.hosts).get_mut(name);
        host.ok_or_else(|| unknown_host(name))?.drained = drained;
        Ok(Reply::Done)
    }

    fn forget_host(&mut self, name: &Name) -> Answer {
        Arc::make_mut(&mut self.hosts).remove(name).ok_or_else(|| unknown_host(name))?;
        Ok(Reply::Done)
    }

    fn expire_hosts(&mut self, silent_before: Timestamp) -> Answer {
        Arc::make_mut(&mut self.hosts).retain(|_, host| !host.expires(silent_before));
        Ok(Reply::Done)
    }
}
