//! Asks the cluster what no report says about a webhook: whether it may call a URL, and whether the
//! hidden parts of a URL are those of the file.

use std::collections::BTreeMap;

use futures::FutureExt;

use super::model::{Cluster, Definition, Key, Webhook};
use super::parse::File;
use super::plan::Change;
use super::read::gather;
use crate::client::AdminError;
use crate::server::access::new_webhook_secret;
use crate::support::connect::Admin;
use crate::types::{Cause, Code, Rejection, Right, Start, Subscription};
use crate::wire::admin::{ProxySpec, QosSpec, WebhookSpec};

/// Marks the webhooks of the cluster that only look like those of the file.
pub async fn compare_credentials(
    admin: &Admin,
    file: &File,
    cluster: &mut Cluster,
) -> Result<(), AdminError> {
    let mut probes = Vec::new();
    for (key, definition) in &file.definitions {
        if let Some(new) = definition.webhook()
            && let Some(old) = cluster.definitions.get(key).and_then(Definition::webhook)
            && old.whole_url().is_none()
            && (old.shown_url(), old.mode) == (new.shown_url(), new.mode)
            && cluster.manages(key.channel())
            && cluster.rights.allow(Right::Consume, key.channel())
        {
            probes.push(probe(admin, key, new).boxed_local());
        }
    }
    for (key, refusal) in gather(probes).await?.into_iter().flatten() {
        if let Some(Definition::Settings(settings)) = cluster.definitions.get_mut(key)
            && let Some(webhook) = &mut settings.webhook
        {
            webhook.has_other_credentials = refusal.code == Code::ProxyExists;
        }
    }
    Ok(())
}

/// Finds a webhook whose host the leader's settings forbid.
pub async fn find_forbidden<'a>(
    admin: &Admin,
    cluster: &Cluster,
    changes: &'a [Change],
) -> Result<Option<(&'a Key, Rejection)>, AdminError> {
    let mut probes = BTreeMap::new();
    for change in changes {
        if let Some(webhook) = change.webhook_to_set()
            && let Some(url) = webhook.whole_url()
            && cluster.manages(change.key.channel())
        {
            probes
                .entry(url.origin())
                .or_insert_with(|| probe(admin, &change.key, webhook).boxed_local());
        }
    }
    let mut refusals = gather(probes.into_values().collect()).await?.into_iter().flatten();
    Ok(refusals.find(|(_, why)| matches!(why.cause(), Some(Cause::WebhookNotAllowed { .. }))))
}

/// Asks for a webhook that exists already, which creates and changes nothing, and returns any refusal.
async fn probe<'a>(
    admin: &Admin,
    key: &'a Key,
    webhook: &Webhook,
) -> Result<Option<(&'a Key, Rejection)>, AdminError> {
    let Some(url) = webhook.whole_url() else { return Ok(None) };
    let proxy = ProxySpec {
        name: key.name.clone(),
        start: Start::EXISTING_ONLY,
        admin: None,
        qos: QosSpec::new(),
        types: Subscription::default(),
    };
    let secret = new_webhook_secret().map_err(AdminError::Refused)?;
    let mut spec = WebhookSpec::new(url.clone(), secret);
    spec.mode = webhook.mode;
    spec.any_secret = true;
    match admin.create_webhook(key.channel(), proxy, spec).await {
        Err(AdminError::Refused(why)) if !why.code.retryable() => Ok(Some((key, why))),
        answer => answer.map(|_| None),
    }
}
