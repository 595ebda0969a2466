//! [`Handle`]: how the rest of a node reaches the webhooks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::resolve::{Resolver, resolve};
use super::status::SharedRecord;
use super::{Answer, Policy, Status};
use crate::types::{Name, ProxyId, Rejection, Seq, WebhookUrl};

/// How long [`Handle::check`] waits for DNS.
const CHECK_TIME_MAX: Duration = Duration::from_secs(2);

/// Holds a node's [`Policy`] and the status of the webhooks that it runs. Cheap to clone.
#[derive(Clone, Default)]
pub struct Handle {
    policy: Arc<Mutex<Arc<Policy>>>,
    /// By the id that the proxy was created with.
    pub(super) records: Arc<Mutex<BTreeMap<ProxyId, SharedRecord>>>,
    pub(super) changed: Arc<Notify>,
    pub(super) resolver: Resolver,
}

impl Handle {
    /// Replaces the policy. Connections made under the former one carry no further request.
    pub fn set_policy(&self, policy: Policy) {
        *self.policy.lock() = Arc::new(policy);
        self.notify_changed();
    }

    pub(super) fn policy(&self) -> Arc<Policy> {
        self.policy.lock().clone()
    }

    /// Tells the supervisor that a webhook or its proxy has changed.
    pub fn notify_changed(&self) {
        self.changed.notify_one();
    }

    /// Judges a URL by the current policy, without connecting. A listed name passes if DNS does not
    /// know it now, because each connection is judged again.
    ///
    /// # Errors
    /// `not_allowed`, with the entry that `webhook_allow` lacks.
    pub async fn check(&self, url: &WebhookUrl) -> Result<(), Rejection> {
        let (policy, host, port) = (self.policy(), url.host(), url.port());
        policy.allow.check_host(host, port)?;
        match tokio::time::timeout(CHECK_TIME_MAX, resolve(&self.resolver, host)).await {
            Ok(Ok(ips)) => policy.allow.select(host, port, &ips).map(drop),
            _ if policy.allow.has_name(host, port) => Ok(()),
            _ => {
                let mut refusal = policy.allow.unlisted(host, port);
                refusal.message.push_str(", and its addresses cannot be looked up");
                Err(refusal)
            }
        }
    }

    /// The status of a webhook, by its proxy's `first_id`. `None` if it does not run on this node.
    pub fn status(&self, proxy: ProxyId) -> Option<Status> {
        Some(self.records.lock().get(&proxy)?.lock().status.clone())
    }

    /// Deletes the texts of the answers that a channel's webhooks have got.
    pub(crate) fn delete_texts(&self, channel: &Name) {
        for record in self.records.lock().values() {
            let mut record = record.lock();
            if record.status.channel == *channel {
                record.delete_texts();
            }
        }
    }

    /// The last failure of a pending event, if this leader remembers one. `proxy` is as for
    /// [`Handle::status`].
    pub fn last_failure_of(&self, proxy: ProxyId, seq: Seq) -> Option<Answer> {
        self.records.lock().get(&proxy)?.lock().last_failure(seq)
    }
}
