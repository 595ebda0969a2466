//! The commands that set and remove quotas, and the limits of quotas on definitions.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::{Command, Machine, QuotaAccount, Reply, reserved_name, unknown_quota};
use crate::types::limits::QUOTAS_MAX;
use crate::types::{ChannelId, Code, Name, QuotaResource, QuotaSpec, Rejection, advice};

impl Machine {
    pub(super) fn set_quota(&mut self, name: &Name, spec: &QuotaSpec) -> Answer {
        spec.check()?;
        if name.is_system() {
            return Err(reserved_name());
        }
        if self.quota(name).is_none() && self.quota_specs.len() >= QUOTAS_MAX {
            let message = format!("the cluster has {QUOTAS_MAX} quotas, which is the limit");
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(concat!("remove one with ", advice!(quota_rm))));
        }
        Arc::make_mut(&mut self.quota_specs).insert(name.clone(), spec.clone());
        self.recount_quotas();
        Ok(Reply::Done)
    }

    pub(super) fn remove_quota(&mut self, name: &Name) -> Answer {
        Arc::make_mut(&mut self.quota_specs).remove(name).ok_or_else(|| unknown_quota(name))?;
        self.recount_quotas();
        Ok(Reply::Done)
    }

    /// Refuses a command that would define more than a quota allows. The proxies of this cluster's own
    /// bridges count, but are not refused, because only operators define them.
    pub(super) fn check_quota_counts(&self, command: &Command) -> Result<(), Rejection> {
        let check = |channel: ChannelId, resource: QuotaResource| {
            self.quotas_of(channel).try_for_each(|quota| self.check_count(quota, resource))
        };
        let lacks_proxy = |channel: ChannelId, name: &Name| {
            self.channel(channel).is_some_and(|channel| channel.proxy(name).is_none())
        };
        match command {
            Command::CreateChannel { name, .. }
                if !self.names.contains_key(name)
                    && !self
                        .channel_by_name(&name.dead_letter())
                        .is_some_and(|letters| self.takes_place(letters)) =>
            {
                let mut quotas =
                    self.quota_accounts().iter().filter(|quota| quota.spec.covers(name));
                quotas.try_for_each(|quota| self.check_count(quota, QuotaResource::Channels))
            }
            Command::CreateProxy { channel, name, .. } if lacks_proxy(*channel, name) => {
                check(*channel, QuotaResource::Proxies)
            }
            Command::CreateWebhookProxy { channel, name, .. } if lacks_proxy(*channel, name) => {
                check(*channel, QuotaResource::Webhooks)?;
                check(*channel, QuotaResource::Proxies)
            }
            Command::SetWebhook { proxy, .. } if self.webhook(*proxy).is_none() => self
                .proxy(*proxy)
                .map_or(Ok(()), |proxy| check(proxy.channel(), QuotaResource::Webhooks)),
            Command::SetSchedule { channel, name, .. }
            | Command::SetScheduleWithDeadline { channel, name, .. }
                if self.schedule(*channel, name).is_none() =>
            {
                check(*channel, QuotaResource::Schedules)
            }
            _ => Ok(()),
        }
    }

    /// Removes the spare dead-letter channels that share a `max_channels` with a new channel. They take no
    /// place, so nothing else would limit their number.
    pub(super) fn remove_spare_dead_letter_channels(&mut self, new: ChannelId) {
        let limited = self.quotas_of(new).filter(|quota| quota.spec.max_channels.is_some());
        let is_removable = |id: &ChannelId| {
            self.channel(*id).is_some_and(|channel| self.is_spare(channel))
                && self.check_protection(&Command::DeleteChannel { channel: *id }).is_ok()
        };
        let spare: Vec<ChannelId> =
            limited.flat_map(QuotaAccount::channels).filter(is_removable).collect();
        for id in spare {
            // One that a bridge exports stays, and one under two quotas is gone the second time.
            let _ = self.delete_channel(id);
            self.count_bytes(id);
        }
    }

    fn check_count(&self, quota: &QuotaAccount, resource: QuotaResource) -> Result<(), Rejection> {
        if quota.spec.limit(resource).is_some_and(|max| self.quota_count(quota, resource) >= max) {
            return Err(quota.refusal(resource));
        }
        Ok(())
    }
}
