//! The admin requests that make one change.

use super::model::{Definition, Key, Kind, Member, Settings};
use super::plan::Change;
use super::secrets::Secrets;
use super::{delta, pauses};
use crate::types::{BridgeSpec, BridgeUpdate, MemberCluster, Start, Validity};
use crate::wire::admin::{
    AdminServiceRequest as Request, ClusterChange, LabelChanges, ProxySpec, WebhookChange,
    WebhookSpec,
};

/// The address of a new bridge until it is paused. Nothing can listen on port 0.
const NO_PEER: &str = "127.0.0.1:0";

/// The requests in their order, without those of [`pauses::requests`].
pub fn of(change: &Change, secrets: &Secrets) -> Vec<Request> {
    let Change { key, old, new, .. } = change;
    let name = key.name.clone();
    let Some(new) = new else { return vec![removal(key)] };
    if pauses::is_all(change) {
        return Vec::new();
    }
    let request = match (old, new) {
        (Some(Definition::Settings(old)), Definition::Settings(new)) => {
            let mut requests = update(key, old, new);
            requests.extend(webhook_update(change, secrets));
            return requests;
        }
        (_, Definition::Settings(new)) => {
            let labels = labels(key, &Settings::default(), new);
            return [creation(key, new, secrets)].into_iter().chain(labels).collect();
        }
        (_, Definition::Member(new)) => return member(change, new.clone(), secrets),
        (_, Definition::Schedule(new)) => {
            let spec = pauses::first_spec(change, &new.spec);
            Request::SetSchedule { channel: key.channel().clone(), name, spec }
        }
        (_, Definition::Quota(spec)) => {
            Request::SetQuota { name, spec: spec.clone(), accepted: None }
        }
        (Some(Definition::User(..)), Definition::User(new, _)) => {
            Request::ChangeUser { name, change: delta::user(new) }
        }
        (_, Definition::User(rights, validity)) => Request::AddUser {
            name,
            rights: rights.clone(),
            token: secrets.digests[key],
            validity: Some(*validity).filter(|it| *it != Validity::Unlimited),
        },
        (Some(Definition::Bridge(old, _)), Definition::Bridge(new, _)) => {
            Request::UpdateBridge { name, update: delta::bridge(old, new), accepted: None }
        }
        (_, Definition::Bridge(new, _)) => {
            let token = secrets.of_bridges.get(key).cloned().unwrap_or_default();
            Request::DefineBridge { name, wish: BridgeSpec { token, ..new.clone() } }
        }
    };
    vec![request]
}

/// Takes the webhook out of the creation of a proxy, or the peer out of that of a bridge, so that it cannot
/// deliver before it is paused. Returns the request that adds it afterwards.
pub fn defer_delivery(
    change: &Change,
    secrets: &Secrets,
    creation: &mut Request,
) -> Option<Request> {
    match creation {
        Request::CreateWebhook { channel, wish, .. } => {
            *creation = Request::CreateProxy { channel: channel.clone(), wish: wish.clone() };
            webhook_update(change, secrets)
        }
        Request::DefineBridge { name, wish } => {
            let mut update = BridgeUpdate::default();
            update.servers = Some(std::mem::replace(&mut wish.servers, vec![NO_PEER.into()]));
            Some(Request::UpdateBridge { name: name.clone(), update, accepted: None })
        }
        _ => None,
    }
}

fn creation(key: &Key, new: &Settings, secrets: &Secrets) -> Request {
    let channel = key.channel().clone();
    let name = key.name.clone();
    let qos = new.qos.to_spec();
    let types = new.types.clone();
    let wish = match key.kind {
        Kind::Channel => return Request::CreateChannel { name, qos },
        Kind::Admin(side) => return Request::CreateAdmin { channel, side, name, qos, types },
        _ => {
            let start = new.start.unwrap_or(Start::UNSET);
            ProxySpec { name, start, admin: new.admin.clone(), qos, types }
        }
    };
    if let Some(wanted) = &new.webhook
        && let Some(url) = wanted.whole_url()
    {
        let mut webhook = WebhookSpec::new(url.clone(), secrets.of_webhooks[key].clone());
        webhook.mode = wanted.mode;
        return Request::CreateWebhook { channel, wish, webhook };
    }
    Request::CreateProxy { channel, wish }
}

fn update(key: &Key, old: &Settings, new: &Settings) -> Vec<Request> {
    let mut requests = Vec::new();
    if old.qos != new.qos {
        requests.push(Request::SetQos {
            target: key.target(),
            wish: delta::qos(&old.qos, &new.qos),
            accepted: None,
        });
    }
    let add = delta::patterns(&new.types, &old.types);
    let remove = delta::patterns(&old.types, &new.types);
    if !add.is_empty() || !remove.is_empty() {
        requests.push(Request::Subscribe { target: key.target(), add, remove, accepted: None });
    }
    if old.types.filter() != new.types.filter() {
        requests.push(Request::SetFilter {
            target: key.target(),
            filter: new.types.filter().map(String::from),
            accepted: None,
        });
    }
    requests.extend(labels(key, old, new));
    requests
}

fn labels(key: &Key, old: &Settings, new: &Settings) -> Option<Request> {
    let names = old.labels.keys().chain(new.labels.keys());
    let changed = names.filter(|name| old.labels.get(*name) != new.labels.get(*name));
    let labels: LabelChanges =
        changed.map(|name| (name.clone(), new.labels.get(name).cloned())).collect();
    (!labels.is_empty()).then(|| Request::ChangeLabels { channel: key.channel().clone(), labels })
}

fn webhook_update(change: &Change, secrets: &Secrets) -> Option<Request> {
    let channel = change.key.channel().clone();
    let proxy = change.key.name.clone();
    let Some(wanted) = change.webhook_to_set() else {
        return matches!(change.webhooks(), [Some(_), None])
            .then_some(Request::RemoveWebhook { channel, proxy });
    };
    let mut webhook = WebhookChange::default();
    webhook.url = wanted.whole_url().cloned();
    webhook.mode = Some(wanted.mode);
    webhook.secret = secrets.of_webhooks.get(&change.key).cloned();
    Some(Request::SetWebhook { channel, proxy, webhook })
}

fn member(change: &Change, new: Member, secrets: &Secrets) -> Vec<Request> {
    let Member { publish, consume, relay } = new;
    let name = || change.key.name.clone();
    let first = match secrets.digests.get(&change.key) {
        Some(&token) => ClusterChange::Add(MemberCluster {
            name: name(),
            token,
            cluster: None,
            publish,
            consume,
        }),
        None => {
            ClusterChange::Permit { name: name(), publish: Some(publish), consume: Some(consume) }
        }
    };
    let mut requests = vec![Request::ChangeClusters { change: first }];
    if relay != matches!(&change.old, Some(Definition::Member(old)) if old.relay) {
        requests.push(Request::PermitRelay { name: name(), relay });
    }
    requests
}

fn removal(key: &Key) -> Request {
    let channel = key.channel().clone();
    let name = key.name.clone();
    match key.kind {
        Kind::Channel => Request::RemoveChannel { name },
        Kind::Admin(side) => Request::RemoveAdmin { channel, side, name },
        Kind::Proxy => Request::DeleteProxy { channel, proxy: name },
        Kind::Schedule => Request::RemoveSchedule { channel, name },
        Kind::Quota => Request::RemoveQuota { name },
        Kind::User => Request::RemoveUser { name },
        Kind::Member => Request::ChangeClusters { change: ClusterChange::Remove(name) },
        Kind::Bridge => Request::RemoveBridge { name },
    }
}
