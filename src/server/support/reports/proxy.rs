//! Reports one proxy without reading the others of its channel.

use super::FilterFields;
use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{Code, Name, ProxyActivity, Rejection, Side};
use crate::wire::admin::{Answer, NamedProxy, ProxyBacklog};

/// What `proxy show` and its route say about a proxy, except its properties.
pub struct OneProxy {
    pub named: NamedProxy,
    pub filters: FilterFields,
    /// `None` if the proxy was removed meanwhile.
    pub backlog: Option<ProxyBacklog>,
    /// `None` if the proxy was removed meanwhile.
    pub activity: Option<ProxyActivity>,
}

/// Reads the report of a proxy.
pub async fn one_proxy(
    admin: &AdminClient<Network>,
    channel: &Name,
    name: &Name,
) -> Result<Answer<OneProxy>, AdminError> {
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value: list } =
        admin.backlogs(channel, Some(name.clone())).await?;
    let (named, filters) = match list.named {
        Some(named) => (*named, admin.proxy_filters(channel, name).await?),
        // A leader of release 0.6.0 reports only whole channels.
        None => (find_in_channel(admin, channel, name).await?, admin.filters(channel).await?),
    };
    let value = OneProxy {
        named,
        filters: filters.value.proxy(name).map(FilterFields::of).unwrap_or_default(),
        backlog: list.backlogs.get(name).copied(),
        activity: list.activities.get(name).copied(),
    };
    Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value })
}

async fn find_in_channel(
    admin: &AdminClient<Network>,
    channel: &Name,
    name: &Name,
) -> Result<NamedProxy, AdminError> {
    let whole = admin.channel(channel).await?.value;
    let Some(report) = whole.proxies.iter().find(|proxy| proxy.name == *name) else {
        let message = format!("channel '{channel}' has no proxy '{name}' any more");
        return Err(AdminError::Refused(Rejection::new(Code::UnknownProxy, message)));
    };
    let group = whole.admin(Side::Consumer, &report.admin);
    let webhooks = admin.webhooks(channel).await?.value.webhooks;
    Ok(NamedProxy {
        report: report.clone(),
        best_effort: whole.best_effort,
        admin_suspended: group.is_some_and(|group| group.suspended),
        admin_types: group.map(|group| group.types.clone()).unwrap_or_default(),
        webhook: webhooks.into_iter().find(|webhook| webhook.proxy == *name),
    })
}
