//! Carries out a plan: stage by stage, and the changes of a stage side by side.

use std::collections::BTreeMap;

use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};

use super::model::{Definition, Key, Kind, Member, Settings};
use super::plan::Change;
use super::secrets::Secrets;
use super::{IN_FLIGHT, delta};
use crate::client::AdminError;
use crate::commands::bridge;
use crate::server::qos_warnings;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::interrupt::Shutdown;
use crate::support::output;
use crate::types::{BridgeSpec, Code, MemberCluster, Qos, QosKey};
use crate::wire::admin::{LabelChanges, ProxySpec, WebhookChange, WebhookSpec};

/// Returns the changes that were made. After a failure or a signal, only those in flight finish.
pub async fn all<'a>(
    admin: &Admin,
    changes: &'a [Change],
    secrets: &Secrets,
    with_line: &dyn Fn(&Key, &str) -> String,
) -> Result<(Vec<&'a Change>, Option<Failure>), Failure> {
    let mut stages: BTreeMap<u8, Vec<&Change>> = BTreeMap::new();
    changes.iter().for_each(|change| stages.entry(change.stage()).or_default().push(change));
    let mut shutdown = Shutdown::catch()?;
    let mut done: Vec<&Change> = Vec::new();
    let mut failure = None;
    for stage in stages.into_values() {
        let mut waiting = stage.into_iter();
        let mut running = FuturesUnordered::new();
        loop {
            if failure.is_none() && shutdown.is_requested() {
                failure = Some(Failure::from(anyhow::anyhow!("interrupted")));
            }
            let room = if failure.is_none() { IN_FLIGHT - running.len() } else { 0 };
            for change in waiting.by_ref().take(room) {
                running
                    .push(async move { (change, one(admin, change, secrets).await) }.boxed_local());
            }
            let Some((change, outcome)) = running.next().await else { break };
            match outcome.map_err(Failure::from) {
                Ok(has_changed) => done.extend(has_changed.then_some(change)),
                Err(mut why) => {
                    why.message = with_line(&change.key, &why.message);
                    failure.get_or_insert(why);
                }
            }
        }
    }
    done.sort_by(|one, other| one.key.cmp(&other.key));
    if failure.is_none() {
        warn_of_qos(admin, &done, &mut shutdown).await;
    }
    Ok((done, failure))
}

/// Gives the warnings of `qos set`. They depend on other definitions, so they come after all changes.
async fn warn_of_qos(admin: &Admin, done: &[&Change], shutdown: &mut Shutdown) {
    let lookups = done.iter().map(|change| async move {
        let keys = changed_properties(change);
        (&change.key, qos_warnings::of_settings(admin, &change.key.target(), &keys).await)
    });
    let mut answers = stream::iter(lookups).buffered(IN_FLIGHT);
    while !shutdown.is_requested()
        && let Some((key, warnings)) = answers.next().await
    {
        for (message, hint) in warnings {
            output::warn(&format!("{key}: {message}"), &hint);
        }
    }
}

fn changed_properties(change: &Change) -> Vec<QosKey> {
    let Some(Definition::Settings(new)) = &change.new else { return Vec::new() };
    let settings = match &change.old {
        Some(Definition::Settings(old)) => delta::settings(&old.qos, &new.qos),
        _ => delta::settings(&Qos::default(), &new.qos),
    };
    settings.into_iter().map(|(key, _)| key).collect()
}

/// Returns whether anything changed. Only the cluster knows that for a schedule whose event is hidden.
async fn one(admin: &Admin, change: &Change, secrets: &Secrets) -> Result<bool, AdminError> {
    let Change { key, old, new, .. } = change;
    let name = &key.name;
    let Some(new) = new else { return remove(admin, key).await.map(|()| true) };
    match (old, new) {
        (Some(Definition::Settings(old)), Definition::Settings(new)) => {
            update(admin, key, old, new).await?;
            update_webhook(admin, change, secrets).await?;
        }
        (_, Definition::Settings(new)) => create(admin, key, new, secrets).await?,
        (_, Definition::Schedule(new)) => {
            let report = admin.set_schedule(key.channel(), name, &new.spec).await?.value;
            for warning in &report.warnings {
                output::warn(&format!("{key}: {}", warning.message), &warning.hint);
            }
            return Ok(report.changed || old.is_none());
        }
        (_, Definition::Quota(spec)) => {
            admin.set_quota(name, spec).await?;
        }
        (Some(Definition::User(old)), Definition::User(new)) => {
            admin.change_user(name, &delta::user(old, new)).await?;
        }
        (_, Definition::User(rights)) => {
            admin.add_user_with_digest(name, rights, secrets.digests[key]).await?;
        }
        (_, Definition::Member(new)) => set_member(admin, change, new.clone(), secrets).await?,
        (Some(Definition::Bridge(old)), Definition::Bridge(new)) => {
            let updated = admin.update_bridge(name, &delta::bridge(old, new)).await?;
            warn_of_leftovers(key, &updated.value.left_at_peer);
            bridge::warn(admin, name, &new.servers, false).await;
        }
        (_, Definition::Bridge(new)) => {
            let token = secrets.of_bridges.get(key).cloned().unwrap_or_default();
            let spec = BridgeSpec { token, ..new.clone() };
            admin.define_bridge(name, &spec).await?;
            bridge::warn(admin, name, &spec.servers, !spec.token.is_empty()).await;
        }
    }
    Ok(true)
}

async fn create(
    admin: &Admin,
    key: &Key,
    new: &Settings,
    secrets: &Secrets,
) -> Result<(), AdminError> {
    let channel = key.channel();
    if key.kind == Kind::Channel {
        admin.create_channel_with(channel, &new.qos).await?;
        return update_labels(admin, key, &Settings::default(), new).await;
    }
    if let Kind::Admin(side) = key.kind {
        return admin
            .create_admin_with(channel, side, &key.name, &new.qos, &new.types)
            .await
            .map(drop);
    }
    let proxy = ProxySpec {
        name: key.name.clone(),
        start: new.start,
        admin: new.admin.clone(),
        qos: new.qos.to_spec(),
        types: new.types.clone(),
    };
    if let Some(webhook) = &new.webhook
        && let Some(url) = webhook.whole_url()
    {
        let mut spec = WebhookSpec::new(url.clone(), secrets.of_webhooks[key].clone());
        spec.mode = webhook.mode;
        return admin.create_webhook(channel, proxy, spec).await.map(drop);
    }
    admin.create_proxy(channel, &proxy).await.map(drop)
}

async fn update(
    admin: &Admin,
    key: &Key,
    old: &Settings,
    new: &Settings,
) -> Result<(), AdminError> {
    let target = key.target();
    if old.qos != new.qos {
        admin.change_qos_unreported(&target, delta::qos(&old.qos, &new.qos)).await?;
    }
    let added = delta::patterns(&new.types, &old.types);
    let removed = delta::patterns(&old.types, &new.types);
    if !added.is_empty() || !removed.is_empty() {
        admin.subscribe(&target, &added, &removed).await?;
    }
    if old.types.filter() != new.types.filter() {
        admin.set_filter(&target, new.types.filter()).await?;
    }
    update_labels(admin, key, old, new).await
}

async fn update_labels(
    admin: &Admin,
    key: &Key,
    old: &Settings,
    new: &Settings,
) -> Result<(), AdminError> {
    let names = old.labels.keys().chain(new.labels.keys());
    let changed = names.filter(|name| old.labels.get(*name) != new.labels.get(*name));
    let changes: LabelChanges =
        changed.map(|name| (name.clone(), new.labels.get(name).cloned())).collect();
    if !changes.is_empty() {
        admin.change_labels(key.channel(), &changes).await?;
    }
    Ok(())
}

async fn update_webhook(
    admin: &Admin,
    change: &Change,
    secrets: &Secrets,
) -> Result<(), AdminError> {
    let key = &change.key;
    if let Some(webhook) = change.webhook_to_set() {
        let mut update = WebhookChange::default();
        update.url = webhook.whole_url().cloned();
        update.mode = Some(webhook.mode);
        update.secret = secrets.of_webhooks.get(key).cloned();
        admin.set_webhook(key.channel(), &key.name, update).await?;
    } else if matches!(change.webhooks(), [Some(_), None]) {
        admin.remove_webhook(key.channel(), &key.name).await?;
    }
    Ok(())
}

async fn set_member(
    admin: &Admin,
    change: &Change,
    new: Member,
    secrets: &Secrets,
) -> Result<(), AdminError> {
    let Member { publish, consume, relay } = new;
    let name = &change.key.name;
    if let Some(&token) = secrets.digests.get(&change.key) {
        let member = MemberCluster { name: name.clone(), token, cluster: None, publish, consume };
        admin.add_cluster(&member).await?;
    } else {
        admin.permit_cluster(name, Some(publish), Some(consume)).await?;
    }
    if relay != matches!(&change.old, Some(Definition::Member(old)) if old.relay) {
        admin.permit_relay(name, relay).await?;
    }
    Ok(())
}

async fn remove(admin: &Admin, key: &Key) -> Result<(), AdminError> {
    let name = &key.name;
    match key.kind {
        Kind::Channel => admin.remove_channel(name).await.map(drop),
        Kind::Admin(side) => admin.remove_admin(key.channel(), side, name).await.map(drop),
        Kind::Proxy => match admin.delete_proxy(key.channel(), name).await {
            Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {
                admin.remove_proxy(key.channel(), name).await.map(drop)
            }
            answer => answer,
        },
        Kind::Schedule => admin.remove_schedule(key.channel(), name).await.map(drop),
        Kind::Quota => admin.remove_quota(name).await.map(drop),
        Kind::User => admin.remove_user(name).await.map(drop),
        Kind::Member => admin.remove_cluster(name).await.map(drop),
        Kind::Bridge => {
            warn_of_leftovers(key, &admin.remove_bridge(name).await?.value.left_at_peer);
            Ok(())
        }
    }
}

fn warn_of_leftovers(bridge: &Key, left_at_peer: &[String]) {
    for left in left_at_peer {
        let message = format!("{bridge} may have left this at its peer: {left}");
        output::warn(&message, "remove it there, or it keeps events");
    }
}
