//! The commands that set and remove quotas, and the limits of quotas on definitions.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::{Command, Machine, QuotaAccount, Reply, reserved_name, unknown_quota};
use crate::types::limits::QUOTAS_MAX;
use crate::types::{ChannelId, Code, Name, ProxyId, QuotaResource, QuotaSpec, Rejection, advice};

crate::machine::commands! { |machine, place|
    SetQuota { name, spec } => {
        run: machine.set_quota(name, spec),
        since: 16, size: Small, page: None, protection: Ok(()), removes: Some(("quota set", Removed::ByQuota(spec))),
        stores: [], best_effort: None,
    }
    RemoveQuota { name } => {
        run: machine.remove_quota(name),
        since: 16, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn set_quota(&mut self, name: &Name, spec: &QuotaSpec) -> Answer {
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

    fn remove_quota(&mut self, name: &Name) -> Answer {
        Arc::make_mut(&mut self.quota_specs).remove(name).ok_or_else(|| unknown_quota(name))?;
        self.recount_quotas();
        Ok(Reply::Done)
    }

    /// Refuses a new channel beyond a quota, unless it takes the place of its dead-letter channel.
    pub(super) fn check_quota_of_channel(&self, name: &Name) -> Result<(), Rejection> {
        let letters = self.channel_by_name(&name.dead_letter());
        if self.names.contains_key(name) || letters.is_some_and(|letters| self.takes_place(letters))
        {
            return Ok(());
        }
        let mut quotas = self.quota_accounts().iter().filter(|quota| quota.spec.covers(name));
        quotas.try_for_each(|quota| self.check_count(quota, QuotaResource::Channels))
    }

    /// Refuses a new proxy, or its webhook, beyond a quota. The proxies of this cluster's own bridges count,
    /// but are not checked, because only operators define them.
    pub(super) fn check_quota_of_proxy(
        &self,
        id: ChannelId,
        name: &Name,
        resource: QuotaResource,
    ) -> Result<(), Rejection> {
        let is_new = self.channel(id).is_some_and(|channel| channel.proxy(name).is_none());
        if is_new { self.check_counts(id, resource) } else { Ok(()) }
    }

    pub(super) fn check_quota_of_webhook(&self, id: ProxyId) -> Result<(), Rejection> {
        let without = self.proxy(id).filter(|_| self.webhook(id).is_none());
        without.map_or(Ok(()), |proxy| self.check_counts(proxy.channel(), QuotaResource::Webhooks))
    }

    pub(super) fn check_quota_of_schedule(
        &self,
        id: ChannelId,
        name: &Name,
    ) -> Result<(), Rejection> {
        let is_new = self.schedule(id, name).is_none();
        if is_new { self.check_counts(id, QuotaResource::Schedules) } else { Ok(()) }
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

    fn check_counts(&self, id: ChannelId, resource: QuotaResource) -> Result<(), Rejection> {
        self.quotas_of(id).try_for_each(|quota| self.check_count(quota, resource))
    }

    fn check_count(&self, quota: &QuotaAccount, resource: QuotaResource) -> Result<(), Rejection> {
        if quota.spec.limit(resource).is_some_and(|max| self.quota_count(quota, resource) >= max) {
            return Err(quota.refusal(resource));
        }
        Ok(())
    }
}
