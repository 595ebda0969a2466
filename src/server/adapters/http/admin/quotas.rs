//! Quotas.

use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::{Consent, Outlook, WithLosses};
use super::{Reply, made, not_found_if, ok};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::{Api, Caller, ConsentingCaller};
use crate::support::actions;
use crate::types::{ChannelSet, Code, Name, QuotaSpec};
use crate::wire::admin::{Answer, QuotaList, QuotaReport};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(list_quotas)).routes(routes!(set_quota, remove_quota))
}

/// A limit that is absent does not apply, and 0 allows nothing.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct QuotaRequest {
    channels: ChannelSet,
    /// The limit on the bytes of pending events, last values, dead letters and history.
    max_bytes: Option<u64>,
    max_channels: Option<u64>,
    max_proxies: Option<u64>,
    max_webhooks: Option<u64>,
    max_schedules: Option<u64>,
    max_events_per_s: Option<u64>,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// List the quotas with their use
///
/// A caller without a role gets those of its own channels.
#[utoipa::path(get, path = "/v1/quotas", tag = "quotas",
    responses((status = 200, description = "The quotas.", body = Answer<QuotaList>)))]
async fn list_quotas(caller: Caller) -> Reply {
    ok(&caller.admin().quotas().await?)
}

/// Create or replace a quota
#[utoipa::path(put, path = "/v1/quotas/{quota}", tag = "quotas", params(Consent), request_body = QuotaRequest,
    responses((status = 201, description = "It is new.", body = Answer<WithLosses<QuotaReport>>),
        (status = 200, description = "It is replaced.", body = Answer<WithLosses<QuotaReport>>)))]
async fn set_quota(
    ConsentingCaller(caller, consents): ConsentingCaller,
    Path(name): Path<Name>,
    Json(body): Json<QuotaRequest>,
) -> Reply {
    let mut spec = QuotaSpec::new(body.channels);
    spec.max_bytes = body.max_bytes;
    spec.max_channels = body.max_channels;
    spec.max_proxies = body.max_proxies;
    spec.max_webhooks = body.max_webhooks;
    spec.max_schedules = body.max_schedules;
    spec.max_events_per_s = body.max_events_per_s;
    let admin = caller.admin();
    let (outlook, result) =
        Outlook::of(actions::set_quota(&admin, &name, &spec).await?.accepting_losses(consents));
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    let known = admin.quotas().await?.value.quotas;
    let is_new = known.iter().all(|quota| quota.name != name);
    made(is_new, &outlook.added_to(result.await?))
}

/// Remove a quota
#[utoipa::path(delete, path = "/v1/quotas/{quota}", tag = "quotas",
    responses((status = 200, description = "Its last report.", body = Answer<QuotaReport>)))]
async fn remove_quota(caller: Caller, Path(name): Path<Name>, _: NoOptions) -> Reply {
    let removed = caller.admin().remove_quota(&name).await;
    ok(&removed.map_err(|error| not_found_if(Code::BadRequest, error))?)
}
