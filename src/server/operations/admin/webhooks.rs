//! Admin operations that define, change and report webhooks.

use std::collections::BTreeMap;

use super::context::{AdminContext, after_change};
use super::drafts::Draft;
use super::qos::find_channel;
use super::rejections::find_proxy;
use crate::adapters::webhook::{self, State};
use crate::core::access::Principal;
use crate::core::machine::{Calendar, Command, Machine, Proxy, WebhookUpdate, no_webhook};
use crate::types::{Name, ProxyId, Rejection, Seq, Timestamp, Webhook, WebhookUrl, advice};
use crate::wire::admin::{
    ProxySpec, WebhookAnswer, WebhookChange, WebhookCreated, WebhookList, WebhookReport,
    WebhookSpec,
};

/// How the label of a webhook's own consumer begins.
const OWN_CONSUMER: &str = "webhook at ";

impl AdminContext {
    /// Creates a durable proxy with a webhook that `caller` owns, or returns the existing one if it
    /// matches the request.
    pub(crate) async fn create_webhook(
        &self,
        caller: &Principal,
        channel: &Name,
        proxy: ProxySpec,
        spec: WebhookSpec,
    ) -> Result<WebhookCreated, Rejection> {
        let name = proxy.name.clone();
        let draft = self.draft_webhook(caller, channel.clone(), proxy, spec.clone()).await?;
        let made = self.commit_proxy(channel, &name, draft).await?;
        self.webhook_handle().notify_changed();
        let report = self.webhook(channel, &made.proxy.name).await.map_err(after_change)?;
        let has_secret = self.replica().read(|machine| {
            machine.webhook(made.proxy.id).is_some_and(|found| found.secret == spec.secret)
        });
        let has_secret = has_secret || made.created;
        Ok(WebhookCreated::new(made, report, has_secret))
    }

    pub(super) async fn draft_webhook(
        &self,
        caller: &Principal,
        channel: Name,
        proxy: ProxySpec,
        spec: WebhookSpec,
    ) -> Result<Draft, Rejection> {
        self.check_webhook(Some(&spec.url)).await?;
        let mut webhook = Webhook::new(spec.url, spec.secret, owner(caller));
        webhook.mode = spec.mode;
        self.draft_proxy(channel, proxy, Some((webhook, spec.any_secret)))
    }

    pub(super) async fn draft_webhook_change(
        &self,
        caller: &Principal,
        channel: Name,
        proxy: Name,
        change: WebhookChange,
    ) -> Result<Draft, Rejection> {
        let WebhookChange { url, secret, mode, .. } = change;
        self.check_webhook(url.as_ref()).await?;
        let update = Box::new(WebhookUpdate { url, secret, mode, owner: owner(caller) });
        Ok(Box::new(move |machine| {
            Ok(Command::SetWebhook { proxy: id_of(machine, &channel, &proxy)?, update })
        }))
    }

    /// Changes the webhook of a proxy, or gives it one. `caller` becomes its owner.
    pub(crate) async fn set_webhook(
        &self,
        caller: &Principal,
        channel: &Name,
        proxy: &Name,
        change: WebhookChange,
    ) -> Result<WebhookReport, Rejection> {
        let draft =
            self.draft_webhook_change(caller, channel.clone(), proxy.clone(), change).await?;
        self.commit(draft).await?;
        self.webhook_handle().notify_changed();
        let mut report = self.webhook(channel, proxy).await.map_err(after_change)?;
        // The worker may not have seen the change yet, which can be the end of its obstacle.
        if report.state == State::Blocked.as_str() {
            (report.state, report.reason) = ("starting".into(), None);
        }
        Ok(report)
    }

    /// Removes the webhook of a proxy, and returns its last report.
    pub(crate) async fn remove_webhook(
        &self,
        channel: &Name,
        proxy: &Name,
    ) -> Result<WebhookReport, Rejection> {
        // A deposed leader must not answer that there is no webhook.
        self.linearize().await?;
        let command = self.replica().read(draft_webhook_removal(channel.clone(), proxy.clone()))?;
        let report = self.webhook(channel, proxy).await?;
        self.execute(command).await?;
        self.webhook_handle().notify_changed();
        Ok(report)
    }

    /// Reports the webhooks of a channel.
    pub(crate) async fn webhooks(&self, channel: &Name) -> Result<WebhookList, Rejection> {
        let reports = self.webhook_reports(channel, None).await?;
        Ok(WebhookList::new(channel.clone(), reports.into_values().collect()))
    }

    async fn webhook(&self, channel: &Name, proxy: &Name) -> Result<WebhookReport, Rejection> {
        let mut reports = self.webhook_reports(channel, Some(proxy)).await?;
        reports.remove(proxy).ok_or_else(|| no_webhook(proxy))
    }

    /// Reports the webhooks of a channel, or only that of one proxy, by the names of their proxies.
    pub(super) async fn webhook_reports(
        &self,
        channel: &Name,
        only: Option<&Name>,
    ) -> Result<BTreeMap<Name, WebhookReport>, Rejection> {
        let now = self.replica().now();
        let mut reports: BTreeMap<ProxyId, WebhookReport> = self.replica().read(|machine| {
            let found = find_channel(machine, channel)?;
            let ids: Vec<ProxyId> = match only {
                Some(name) => Vec::from_iter(found.proxy(name)),
                None => found.proxies().map(|(_, id)| id).collect(),
            };
            let asked = ids.into_iter().filter_map(|id| machine.proxy(id).zip(machine.webhook(id)));
            let reports = asked.map(|(proxy, webhook)| {
                let mut report = WebhookReport::new(channel.clone(), proxy.name().clone(), webhook);
                if let Some(status) = self.webhook_handle().status(proxy.first_id()) {
                    add_status(&mut report, status, now, &machine.calendar());
                }
                add_obstacle(&mut report, machine, proxy, webhook);
                (proxy.id(), report)
            });
            Ok::<_, Rejection>(reports.collect())
        })?;
        if !reports.is_empty() {
            let live = self.delivery().explain(reports.keys().copied().collect(), None).await;
            for (id, report) in &mut reports {
                let consumers = live.get(id).into_iter().flat_map(|live| &live.consumers);
                let others = consumers.filter(|label| !label.starts_with(OWN_CONSUMER));
                report.other_consumers = others.count() as u64;
            }
        }
        Ok(reports.into_values().map(|report| (report.proxy.clone(), report)).collect())
    }

    /// The last failed request for a pending event of a proxy, if this leader remembers one.
    pub(super) fn last_webhook_failure(
        &self,
        channel: &Name,
        proxy: &Name,
        seq: Seq,
    ) -> Option<WebhookAnswer> {
        let id = self.proxy_id(channel, proxy).ok()?;
        let first_id = self.replica().read(|machine| machine.proxy(id).map(Proxy::first_id))?;
        self.webhook_handle()
            .last_failure_of(first_id, seq)
            .map(|from| answer(from, &self.calendar()))
    }

    /// Checks that this node would call `url`.
    async fn check_webhook(&self, url: Option<&WebhookUrl>) -> Result<(), Rejection> {
        let Some(url) = url else { return Ok(()) };
        self.webhook_handle().check(url).await
    }

    pub(super) fn proxy_id(&self, channel: &Name, proxy: &Name) -> Result<ProxyId, Rejection> {
        self.replica().read(|machine| id_of(machine, channel, proxy))
    }
}

fn id_of(machine: &Machine, channel: &Name, proxy: &Name) -> Result<ProxyId, Rejection> {
    find_proxy(machine, find_channel(machine, channel)?, proxy).map(Proxy::id)
}

pub(super) fn draft_webhook_removal(channel: Name, proxy: Name) -> Draft {
    Box::new(move |machine| Ok(Command::RemoveWebhook { proxy: id_of(machine, &channel, &proxy)? }))
}

/// The name under which a principal owns a webhook. A node has all rights, like `root`.
fn owner(caller: &Principal) -> Name {
    match caller {
        Principal::Node => Principal::Root.name(),
        _ => caller.name(),
    }
}

fn add_status(
    report: &mut WebhookReport,
    status: webhook::Status,
    now: Timestamp,
    calendar: &Calendar,
) {
    (report.state, report.reason) = (status.state.as_str().into(), status.reason);
    report.next_attempt_us =
        status.next_attempt.filter(|at| *at > now).map(|at| calendar.date(at).0);
    report.last_answer = status.last_answer.map(|from| answer(from, calendar));
    report.last_failure = status.last_failure.map(|from| answer(from, calendar));
    (report.delivered, report.failed) = (status.delivered, status.failed);
}

/// Reports what the replicated state says against running a webhook. Its worker learns of that a
/// moment later.
fn add_obstacle(report: &mut WebhookReport, machine: &Machine, proxy: &Proxy, webhook: &Webhook) {
    let (channel, name, owner) = (&report.channel, proxy.name(), &webhook.owner);
    let (state, reason) = if !machine.may_run_webhook(proxy, webhook) {
        let lacks = match machine.user(owner) {
            Some(_) => format!("lacks the right `consume` on channel '{channel}'"),
            None => "was removed".into(),
        };
        let remedy = format!("{} makes the caller its owner", advice!(webhook_set, channel, name));
        // It belongs to `@system` once the name of its removed owner is used again.
        let who = if owner.is_system() { String::new() } else { format!(", user '{owner}',") };
        (State::Blocked, format!("its owner{who} {lacks}; {remedy}"))
    } else if proxy.is_suspended() {
        (State::Suspended, format!("{} resumes it", advice!(proxy_resume, channel, name)))
    } else if proxy.is_delivery_suspended() {
        let admin = proxy.admin();
        (State::Suspended, format!("{} resumes it", advice!(admin_resume, channel, admin)))
    } else {
        return;
    };
    (report.state, report.reason) = (state.as_str().into(), Some(reason));
    report.next_attempt_us = None;
}

fn answer(from: webhook::Answer, calendar: &Calendar) -> WebhookAnswer {
    let mut answer = WebhookAnswer::default();
    answer.at_us = calendar.date(from.at).0;
    answer.seq = from.seq;
    answer.took_ms = from.took_ms;
    (answer.status, answer.text) = (from.status, from.text);
    answer
}
