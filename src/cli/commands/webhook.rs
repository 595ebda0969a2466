//! `webhook`: changes, removes and lists webhooks; and the part of `proxy create` that defines one.

pub mod report;
mod secret;

use futures::FutureExt;
use serde_json::json;

use self::secret::Done;
use crate::args::{Common, NewWebhook, ProxyName, Webhook, WebhookSet};
use crate::server::access::new_webhook_secret;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{Name, WebhookUrl, advice};
use crate::wire::admin::{ProxySpec, WebhookChange, WebhookSpec};

/// Runs a `webhook` command.
pub async fn run(common: &Common, command: &Webhook) -> Result<Exit, Failure> {
    match command {
        Webhook::Set(flags) => return set(common, flags).await,
        Webhook::Clear(ProxyName { channel, name }) => {
            let answer = connect::admin(common)?.remove_webhook(channel, name).await?;
            output::result(common.output, &answer, |_| {
                format!(
                    "removed the webhook of proxy {name} of channel {channel}; the proxy keeps \
                     its events until they are consumed or {} removes it",
                    advice!(proxy_rm)
                )
            });
        }
        Webhook::Ls { channel } => {
            let answer = connect::admin(common)?.webhooks(channel).await?;
            output::result(common.output, &answer, |answer| match &answer.value.webhooks[..] {
                [] => format!("no proxy of channel {channel} has a webhook"),
                webhooks => report::table(webhooks),
            });
        }
    }
    Ok(Exit::Ok)
}

/// Runs `proxy create --webhook URL`.
pub async fn create(
    common: &Common,
    channel: &Name,
    proxy: ProxySpec,
    url: &str,
    flags: &NewWebhook,
) -> Result<Exit, Failure> {
    let url = parse_url(url)?;
    let given = flags.webhook_secret_file.as_deref().map(secret::read).transpose()?;
    let any_secret = given.is_none();
    let mut spec = WebhookSpec::new(url, given.map_or_else(new_webhook_secret, Ok)?);
    (spec.any_secret, spec.mode) =
        (any_secret, flags.webhook_mode.map(Into::into).unwrap_or_default());
    let made = any_secret.then(|| spec.secret.clone());
    let admin_client = connect::admin(common)?;
    let request = async {
        let answer = admin_client.create_webhook(channel, proxy, spec).await?;
        let created = &answer.value;
        let (head, lines) = (report::created(&created.proxy), report::lines(&created.webhook));
        let (text, has_secret) = (format!("{head}\n{lines}"), created.has_secret);
        Ok(Done { document: json!(answer), text, has_secret })
    };
    secret::finish(common.output, request.boxed_local(), made).await
}

async fn set(common: &Common, flags: &WebhookSet) -> Result<Exit, Failure> {
    let ProxyName { channel, name } = &flags.of;
    let mut change = WebhookChange::default();
    change.url = flags.url.as_deref().map(parse_url).transpose()?;
    change.secret = flags.secret_file.as_deref().map(secret::read).transpose()?;
    change.mode = flags.mode.map(Into::into);
    let admin_client = connect::admin(common)?;
    let lacks_secret = change.url.is_some()
        && change.secret.is_none()
        && report::find(&report::lookup(&admin_client, channel).await?, name).is_none();
    let made = (flags.new_secret || lacks_secret).then(new_webhook_secret).transpose()?;
    change.secret = change.secret.or(made.clone());
    let request = async {
        let answer = admin_client.set_webhook(channel, name, change).await?;
        let text =
            format!("proxy      {name} of channel {channel}\n{}", report::lines(&answer.value));
        Ok(Done { document: json!(answer), text, has_secret: true })
    };
    secret::finish(common.output, request.boxed_local(), made).await
}

fn parse_url(text: &str) -> Result<WebhookUrl, Failure> {
    text.parse::<WebhookUrl>().map_err(|error| {
        Failure::usage(error.to_string()).hint("for example: https://shop.example.com/events")
    })
}
