//! Removes from an admin answer what its principal may not see.

use super::{Need, Principal};
use crate::types::{FilterErrors, Name, Right, WebhookUrl};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, DeadLetterList, WebhookReport,
};

/// Stands for a text that can quote an event.
const HIDDEN: &str = "the details need the right `consume`";

/// What the answer to one request may show.
#[derive(Debug)]
pub struct Visibility<'a> {
    principal: &'a Principal,
    /// Whether the principal may read events of the request's channel, or of the proxy that it is about.
    reads_events: bool,
}

impl<'a> Visibility<'a> {
    pub fn of(principal: &'a Principal, request: &Request) -> Visibility<'a> {
        let proxy = match request {
            Request::Jobs { proxy, .. } => Some(proxy),
            Request::Explain { proxy, .. } => proxy.as_ref(),
            _ => None,
        };
        let reads_events = match Need::of_request(request) {
            Need::View(channel)
            | Need::AnyOf(_, channel)
            | Need::OnProxy(_, channel, _)
            | Need::Letters(_, channel, _) => principal.meets(Need::to_read(channel, proxy)),
            _ => false,
        };
        Visibility { principal, reads_events }
    }

    /// Reduces the answer. Filter errors and the reasons of dead letters can quote values of events.
    pub fn reduce(&self, response: &mut Response) {
        let principal = self.principal;
        match response {
            Response::Channels(Ok(answer)) => {
                answer.value.channels.retain_mut(|channel| {
                    if principal.meets(Need::View(&channel.name)) {
                        return true;
                    }
                    (channel.proxies, channel.proxies_hidden) = (0, true);
                    principal.meets(Need::Read(&channel.name))
                });
            }
            Response::ClusterInfo(Ok(info)) if !principal.meets(Need::Monitor) => {
                for member in info.members.iter_mut().chain(&mut info.leader) {
                    (member.peer_addr, member.admin_addr) = Default::default();
                }
            }
            Response::BridgeFilters(Ok(answer)) => {
                let legs = answer.value.legs.iter_mut().filter(|leg| !reads(principal, &leg.local));
                legs.filter_map(|leg| leg.errors.as_mut()).for_each(hide);
            }
            Response::Webhooks(Ok(answer)) => {
                answer.value.webhooks.iter_mut().for_each(|webhook| self.reduce_webhook(webhook));
            }
            Response::Backlogs(Ok(answer)) => {
                let webhooks = answer.value.named.iter_mut().flat_map(|named| &mut named.webhook);
                webhooks.for_each(|webhook| self.reduce_webhook(webhook));
            }
            Response::RemoveWebhook(Ok(answer)) => self.reduce_webhook(&mut answer.value),
            Response::Explain(Ok(answer)) => {
                let webhooks = answer.value.proxies.iter_mut().flat_map(|p| &mut p.details.webhook);
                webhooks.for_each(|webhook| self.reduce_webhook(webhook));
            }
            _ if self.reads_events => {}
            Response::Filters(Ok(answer)) | Response::ProxyFilters(Ok(answer)) => {
                answer.value.proxies.iter_mut().for_each(|proxy| hide(&mut proxy.errors));
                hide(&mut answer.value.subscriber_errors);
            }
            Response::Purge(Ok(answer)) => hide(&mut answer.value.filter_errors),
            Response::EraseEvents(Ok(answer)) => hide(&mut answer.value.filter_errors),
            Response::Jobs(Ok(answer)) => {
                for job in &mut answer.value.jobs {
                    job.worker = None;
                    job.last_error = None;
                }
            }
            Response::FindLetters(Ok(answer)) => self.reduce_letters(&mut answer.value.list),
            Response::DeadLetters(Ok(answer)) => self.reduce_letters(&mut answer.value),
            _ => {}
        }
    }

    fn reduce_letters(&self, list: &mut DeadLetterList) {
        for letter in &mut list.letters {
            let need = Need::to_read_letters(&list.ledger.dead_channel, &letter.proxy);
            if !self.principal.meets(need) {
                letter.reason = HIDDEN.into();
            }
        }
    }

    /// The path of a URL can be a credential, and an endpoint's answer can quote an event.
    fn reduce_webhook(&self, webhook: &mut WebhookReport) {
        if !self.principal.meets(Need::AnyOf(&[Right::Manage], &webhook.channel)) {
            let origin = webhook.url.parse().map(|url: WebhookUrl| url.origin());
            webhook.url = format!("{}/***", origin.unwrap_or_default());
        }
        for answer in webhook.last_answer.iter_mut().chain(&mut webhook.last_failure) {
            if let Some(status) = answer.status.filter(|_| !self.reads_events) {
                answer.text = format!("HTTP {status} ({HIDDEN})");
            }
        }
    }
}

fn reads(principal: &Principal, channel: &Name) -> bool {
    principal.meets(Need::AnyOf(&[Right::Consume], channel))
}

fn hide(errors: &mut FilterErrors) {
    if let Some(error) = &mut errors.latest {
        error.message = format!("{} ({HIDDEN})", error.kind);
    }
}
