//! The model of hosts: a map that each command rewrites.

use super::{Answer, Model, refuse};
use crate::machine::{Command, Host, HostHealth, Reply};
use crate::types::Code;

impl Model {
    pub(super) fn change_hosts(&mut self, command: &Command) -> Answer {
        match command.clone() {
            Command::SetHost { name, .. } if name.as_str() == "node.1" => {
                return Err(refuse(Code::BadRequest));
            }
            Command::SetHost { name, pool, service, healthy } => {
                let drained = self.hosts.remove(&name).is_some_and(|old| old.drained);
                let health = [HostHealth::Failing, HostHealth::Healthy][usize::from(healthy)];
                self.hosts.insert(name, Host { pool, service, health, drained });
            }
            Command::SilenceHosts { names } => {
                for (_, host) in self.hosts.iter_mut().filter(|(name, _)| names.contains(name)) {
                    if let HostHealth::Healthy | HostHealth::Failing = host.health {
                        host.health = HostHealth::Silent(self.stamp);
                    }
                }
            }
            Command::DrainHost { name, drained } => {
                self.hosts.get_mut(&name).ok_or(refuse(Code::BadRequest))?.drained = drained;
            }
            Command::ForgetHost { name } => {
                self.hosts.remove(&name).ok_or(refuse(Code::BadRequest))?;
            }
            Command::ExpireHosts { silent_before } => {
                self.hosts.retain(|_, host| match host.health {
                    HostHealth::Silent(since) => host.drained || since >= silent_before,
                    _ => true,
                })
            }
            Command::ChangeUserWithHosts { name, change, hosts } => {
                self.change_user(&name, &change)?;
                self.users.get_mut(&name).unwrap().rights.hosts = hosts;
            }
            _ => unreachable!("{command:?} is not about hosts"),
        }
        Ok(Reply::Done)
    }
}
