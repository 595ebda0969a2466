//! Admin operations on quotas.

use bytesize::ByteSize;

use super::context::{AdminContext, after_change};
use super::drafts::{Draft, finished};
use crate::core::access::{Need, Principal};
use crate::core::delivery::{MachinePair, held_bytes};
use crate::core::machine::{Command, Machine, QuotaAccount, unknown_quota};
use crate::types::{Name, QuotaResource, QuotaSpec, Rejection, Right, Timestamp};
use crate::wire::admin::{QuotaList, QuotaReport};

impl AdminContext {
    /// Creates or replaces a quota.
    pub(crate) async fn set_quota(
        &self,
        name: &Name,
        spec: QuotaSpec,
    ) -> Result<QuotaReport, Rejection> {
        self.commit(draft_quota(name.clone(), spec)?).await?;
        self.quota(name).map_err(after_change)
    }

    /// Removes a quota, and returns its last report.
    pub(crate) async fn remove_quota(&self, name: &Name) -> Result<QuotaReport, Rejection> {
        let report = self.quota(name)?;
        self.execute(Command::RemoveQuota { name: name.clone() }).await?;
        Ok(report)
    }

    /// Lists the quotas that `principal` may see.
    pub(crate) async fn quotas(&self, principal: &Principal) -> QuotaList {
        if !self.replica().read(Machine::has_quotas) {
            return QuotaList::default();
        }
        let principal = principal.clone();
        let admin = self.clone();
        let now = self.replica().now();
        let read = move |machines: MachinePair<'_>| {
            let machine = machines.replicated();
            let visible =
                machine.quota_accounts().iter().filter(|quota| may_see(&principal, machine, quota));
            visible.map(|quota| admin.quota_report(&machines, quota, now)).collect::<QuotaList>()
        };
        self.read_copy(read).await
    }

    /// The sentences about a channel's quotas, each after a space.
    pub(super) fn explain_quotas(&self, channel: &Name) -> String {
        let now = self.replica().now();
        self.read_state(|machines| {
            let machine = machines.replicated();
            let quotas = machine.quota_accounts().iter().filter(|quota| quota.spec.covers(channel));
            quotas.map(|quota| explain(&self.quota_report(&machines, quota, now))).collect()
        })
    }

    fn quota(&self, name: &Name) -> Result<QuotaReport, Rejection> {
        let now = self.replica().now();
        self.read_state(|machines| {
            let quota =
                machines.replicated().quota_account(name).ok_or_else(|| unknown_quota(name))?;
            Ok(self.quota_report(&machines, quota, now))
        })
    }

    fn quota_report(
        &self,
        machines: &MachinePair,
        quota: &QuotaAccount,
        now: Timestamp,
    ) -> QuotaReport {
        let mut used = machines.replicated().quota_usage(quota);
        used.bytes = held_bytes(machines, quota);
        used.events_per_s = self.options().transient.rates().events_per_s(&quota.name, now);
        QuotaReport::new(quota.name.clone(), quota.spec.clone(), used)
    }
}

pub(super) fn draft_quota(name: Name, spec: QuotaSpec) -> Result<Draft, Rejection> {
    spec.check()?;
    Ok(finished(Command::SetQuota { name, spec }))
}

/// Whether a quota covers a channel that the principal may see, or one of its patterns.
pub(super) fn may_see(principal: &Principal, machine: &Machine, quota: &QuotaAccount) -> bool {
    let rights = principal.rights();
    let sets = [Right::Publish, Right::Append, Right::Consume, Right::Manage]
        .map(|right| rights.channels(right));
    let mut patterns = sets.iter().flat_map(|channels| channels.patterns());
    let mut channels = quota.channels().filter_map(|id| machine.channel(id));
    principal.meets(Need::Monitor)
        || patterns.any(|pattern| quota.spec.covers(&Name::made(pattern.clone().into())))
        || channels.any(|channel| principal.meets(Need::View(channel.name())))
}

fn explain(QuotaReport { name, spec, used, .. }: &QuotaReport) -> String {
    let size = |bytes: u64| ByteSize(bytes).display().iec().to_string();
    let part = |resource: &QuotaResource| {
        let max = spec.limit(*resource)?;
        let used = used.of(*resource);
        Some(match resource {
            QuotaResource::Bytes => format!("{} of {}", size(used), size(max)),
            QuotaResource::EventsPerS => format!("{used} of {max} events a second"),
            _ => format!("{used} of {max} {resource}"),
        })
    };
    let parts: Vec<String> = QuotaResource::ALL.iter().filter_map(part).collect();
    if parts.is_empty() {
        return String::new();
    }
    let is_full = spec.max_bytes.is_some_and(|max| used.bytes >= max);
    let effect = if is_full { " That quota is full, so publishes are refused." } else { "" };
    format!(" The channel is under quota '{name}', which uses {}.{effect}", parts.join(", "))
}
