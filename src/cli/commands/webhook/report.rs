//! Webhooks in the output of any command.

use std::time::{Duration, UNIX_EPOCH};

use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::output::{self, count, escape};
use crate::types::Name;
use crate::wire::admin::{ProxyCreated, WebhookAnswer, WebhookReport};

/// The webhooks of a channel.
pub async fn lookup(admin: &Admin, channel: &Name) -> Result<Vec<WebhookReport>, Failure> {
    Ok(admin.webhooks(channel).await?.value.webhooks)
}

/// The webhook of one proxy.
pub fn find<'a>(webhooks: &'a [WebhookReport], proxy: &Name) -> Option<&'a WebhookReport> {
    webhooks.iter().find(|webhook| webhook.proxy == *proxy)
}

/// The first line of `proxy create`.
pub fn created(made: &ProxyCreated) -> String {
    let (name, channel, admin) = (&made.proxy.name, &made.channel, &made.proxy.admin);
    match made.created {
        true => format!(
            "created proxy {name} of channel {channel} under admin {admin}; it starts with \
             sequence {}",
            made.start_seq
        ),
        false => format!("proxy {name} of channel {channel} already exists with these settings"),
    }
}

/// The lines about a webhook, each with its line end.
pub fn lines(webhook: &WebhookReport) -> String {
    let WebhookReport { url, mode, owner, delivered, failed, other_consumers, .. } = webhook;
    let mut lines = vec![
        ("webhook", format!("{url}, {mode} mode, owned by {owner}")),
        ("state", state(webhook)),
    ];
    if let Some(last) = &webhook.last_answer {
        let (delivered, failed) = (count(*delivered), count(*failed));
        lines.push((
            "requests",
            format!("{delivered} succeeded, {failed} failed since the last election"),
        ));
        lines.push(("answer", answer(last)));
    }
    let earlier =
        webhook.last_failure.as_ref().filter(|_| webhook.last_failure != webhook.last_answer);
    lines.extend(earlier.map(|failure| ("failure", answer(failure))));
    if *other_consumers > 0 {
        let text = format!(
            "other consumers: {other_consumers}; they are closed when the webhook is resumed"
        );
        lines.push(("shared", text));
    }
    lines.iter().map(|(label, text)| format!("{label:<11}{}\n", escape(text))).collect()
}

/// A table with a row for each webhook.
pub fn table(webhooks: &[WebhookReport]) -> String {
    let headings = ["webhook of", "url", "owner", "state", "succeeded", "failed", "last answer"];
    let mut table = output::table(&headings);
    for webhook in webhooks {
        table.add_row([
            webhook.proxy.to_string(),
            webhook.url.clone(),
            webhook.owner.to_string(),
            webhook.state.clone(),
            count(webhook.delivered),
            count(webhook.failed),
            webhook.last_answer.as_ref().map_or("-".into(), |last| last.text.clone()),
        ]);
    }
    table.to_string()
}

/// An answer with its event and time. Not escaped.
pub fn answer(answer: &WebhookAnswer) -> String {
    let WebhookAnswer { text, seq, took_ms, at_us, .. } = answer;
    format!("{text} (event {seq}, at {}, after {took_ms} ms)", time(*at_us))
}

fn state(webhook: &WebhookReport) -> String {
    let reason = webhook.reason.as_ref().map(|reason| format!(": {reason}"));
    let next = webhook.next_attempt_us.map(|at| format!("; next request at {}", time(at)));
    format!("{}{}{}", webhook.state, reason.unwrap_or_default(), next.unwrap_or_default())
}

fn time(micros: u64) -> String {
    // RFC 3339 cannot express years after 9999.
    let at = UNIX_EPOCH + Duration::from_micros(micros.min(253_402_300_799_000_000));
    humantime::format_rfc3339_seconds(at).to_string()
}
