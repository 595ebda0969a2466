//! The webhooks of proxies.

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::openapi::schema::{ObjectBuilder, OneOfBuilder, Schema, Type};
use utoipa::openapi::{Ref, RefOr};
use utoipa::{PartialSchema, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, listing, made, ok, split, uncached, with};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::core::access::new_webhook_secret;
use crate::types::{Cause, Name, Rejection, WebhookMode, WebhookSecret, WebhookUrl};
use crate::wire::admin::{Answer, WebhookChange, WebhookList, WebhookReport, WebhookSpec};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(list_webhooks)).routes(routes!(
        get_webhook,
        set_webhook,
        remove_webhook
    ))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookRequest {
    /// Where the events are posted.
    #[schema(value_type = String)]
    url: WebhookUrl,
    /// The key of the signatures. Without it a webhook keeps its secret, and a new one gets a random
    /// secret, which the answer shows once.
    #[schema(value_type = Option<String>)]
    secret: Option<WebhookSecret>,
    mode: Option<WebhookMode>,
}

impl WebhookRequest {
    /// The definition of a new webhook.
    pub fn into_spec(self) -> Result<WebhookSpec, Rejection> {
        let any_secret = self.secret.is_none();
        let mut spec = WebhookSpec::new(self.url, self.secret.map_or_else(new_webhook_secret, Ok)?);
        (spec.mode, spec.any_secret) = (self.mode.unwrap_or_default(), any_secret);
        Ok(spec)
    }
}

/// The webhook of a new proxy: a [`WebhookRequest`], or only its URL.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub struct WebhookInput(pub WebhookRequest);

impl TryFrom<Value> for WebhookInput {
    type Error = String;

    fn try_from(value: Value) -> Result<WebhookInput, String> {
        let fields = match value {
            Value::String(url) => json!({"url": url}),
            Value::Object(_) => value,
            _ => return Err("`webhook` is a URL, or an object with the field `url`".into()),
        };
        serde_json::from_value(fields).map(WebhookInput).map_err(|why| format!("webhook: {why}"))
    }
}

impl PartialSchema for WebhookInput {
    fn schema() -> RefOr<Schema> {
        OneOfBuilder::new()
            .item(ObjectBuilder::new().schema_type(Type::String))
            .item(Ref::from_schema_name(WebhookRequest::name()))
            .description(Some("The URL to which a proxy's events are posted, or more settings."))
            .into()
    }
}

impl ToSchema for WebhookInput {}

/// List the webhooks of a channel, with their last answers
#[utoipa::path(get, path = "/v1/channels/{channel}/webhooks", tag = "proxies",
    responses((status = 200, description = "The webhooks.", body = Answer<WebhookList>)))]
async fn list_webhooks(caller: Caller, Path(channel): Path<Name>) -> Reply {
    listing(&caller, caller.admin().webhooks(&channel).await?).await
}

/// Report a proxy's webhook, with its last answer
#[utoipa::path(get, path = "/v1/channels/{channel}/proxies/{proxy}/webhook", tag = "proxies",
    responses((status = 200, description = "The webhook.", body = Answer<WebhookReport>)))]
async fn get_webhook(caller: Caller, Path((channel, proxy)): Path<(Name, Name)>) -> Reply {
    let (head, list) = split(caller.admin().webhooks(&channel).await?);
    let webhook = list.webhooks.into_iter().find(|webhook| webhook.proxy == proxy);
    ok(&with(&head, webhook.ok_or_else(|| unknown_webhook(&channel, &proxy))?))
}

fn unknown_webhook(channel: &Name, proxy: &Name) -> ApiError {
    let message = format!("channel '{channel}' has no proxy '{proxy}' with a webhook");
    let hint = format!("/v1/channels/{channel}/webhooks lists them");
    let why =
        Rejection { message, hint, ..Cause::UnknownWebhook { name: proxy.clone() }.rejection() };
    ApiError::from(why).recoded(StatusCode::NOT_FOUND, "unknown_webhook")
}

/// A webhook after a change.
#[derive(Serialize, ToSchema)]
struct WebhookSet {
    #[serde(flatten)]
    webhook: WebhookReport,
    /// The secret that was made for a new webhook. It is never shown again.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
}

/// Change a proxy's webhook, or give it one
///
/// Pending events stay. The caller needs `consume` and `manage`, and becomes the owner.
#[utoipa::path(put, path = "/v1/channels/{channel}/proxies/{proxy}/webhook", tag = "proxies",
    request_body = WebhookRequest,
    responses((status = 201, description = "The proxy had none.", body = Answer<WebhookSet>),
        (status = 200, description = "It was changed.", body = Answer<WebhookSet>)))]
async fn set_webhook(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(body): Json<WebhookRequest>,
) -> Reply {
    let admin = caller.admin();
    let existing = admin.webhooks(&channel).await?.value.webhooks;
    let is_new = existing.iter().all(|webhook| webhook.proxy != proxy);
    let random = (is_new && body.secret.is_none()).then(new_webhook_secret).transpose()?;
    let secret = random.as_ref().map(WebhookSecret::expose);
    let mut change = WebhookChange::default();
    (change.url, change.secret, change.mode) = (Some(body.url), body.secret.or(random), body.mode);
    let (head, webhook) = split(admin.set_webhook(&channel, &proxy, change).await?);
    uncached(made(is_new, &with(&head, WebhookSet { webhook, secret })))
}

/// Remove a proxy's webhook; the proxy stays, with its pending events
#[utoipa::path(delete, path = "/v1/channels/{channel}/proxies/{proxy}/webhook", tag = "proxies",
    responses((status = 200, description = "Its last report.", body = Answer<WebhookReport>)))]
async fn remove_webhook(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    _: NoOptions,
) -> Reply {
    match caller.admin().remove_webhook(&channel, &proxy).await {
        Err(AdminError::Refused(why))
            if matches!(why.cause(), Some(Cause::UnknownWebhook { .. })) =>
        {
            Err(unknown_webhook(&channel, &proxy))
        }
        outcome => ok(&outcome?),
    }
}
