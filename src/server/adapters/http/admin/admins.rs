//! Consumer admins and supplier admins: groups of proxies and of lanes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::{QosInput, subscription};
use super::losses::{self, RemovalOptions, RemovalRequest, WithLosses, is_dry_run};
use super::{Admin, Reply, has_code, made, ok, repeated, split, warned, with};
use crate::adapters::http::extract::{Json, Path};
use crate::adapters::http::warning::{Warned, Warnings};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::core::filter::with_existing_text;
use crate::support::actions;
use crate::support::reports::{other_qos, other_subscription};
use crate::types::{Code, Name, Qos, Rejection, Side, TypePattern};
use crate::wire::admin::{AdminChanged, AdminReport, Answer, ChannelFilters};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(list_admins)).routes(routes!(
        get_admin,
        create_admin,
        remove_admin
    ))
}

/// An admin with its filter.
#[derive(Serialize, ToSchema)]
struct AdminView {
    #[serde(flatten)]
    admin: AdminReport,
    filter: Option<String>,
}

impl AdminView {
    fn new(admin: AdminReport, filters: &ChannelFilters) -> AdminView {
        let filter = filters.admin(admin.side, &admin.name).and_then(|found| found.filter.clone());
        AdminView { admin, filter }
    }
}

/// The admins of a channel: consumer admins first, then supplier admins.
#[derive(Serialize, ToSchema)]
struct AdminViews {
    channel: Name,
    admins: Vec<AdminView>,
}

/// List the consumer admins and supplier admins of a channel
#[utoipa::path(get, path = "/v1/channels/{channel}/admins", tag = "admins",
    responses((status = 200, description = "The admins.", body = Answer<AdminViews>)))]
async fn list_admins(caller: Caller, Path(channel): Path<Name>) -> Reply {
    let admin = caller.admin();
    let (head, list) = split(admin.admins(&channel).await?);
    let filters = admin.filters(&channel).await?.value;
    let admins = list.admins.into_iter().map(|report| AdminView::new(report, &filters)).collect();
    ok(&with(&head, AdminViews { channel, admins }))
}

/// Report an admin
#[utoipa::path(get, path = "/v1/channels/{channel}/admins/{side}/{admin}", tag = "admins",
    responses((status = 200, description = "The admin.", body = Answer<AdminView>)))]
async fn get_admin(caller: Caller, Path((channel, side, name)): Path<(Name, Side, Name)>) -> Reply {
    ok(&find(&caller.admin(), &channel, side, &name).await?.0)
}

/// An admin, and the properties that are set on its channel.
async fn find(
    admin: &Admin,
    channel: &Name,
    side: Side,
    name: &Name,
) -> Result<(Answer<AdminView>, Qos), ApiError> {
    let (head, report) = split(admin.channel(channel).await?);
    let found = report.admin(side, name).cloned().ok_or_else(|| {
        let message = format!("channel '{channel}' has no {side} admin '{name}'");
        Rejection::new(Code::UnknownAdmin, message)
            .hint(format!("/v1/channels/{channel}/admins lists them"))
    })?;
    let view = AdminView::new(found, &admin.filters(channel).await?.value);
    Ok((with(&head, view), report.qos))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"qos": {"ack_wait": "1m"}, "filter": "region = 'eu'"})))]
struct AdminRequest {
    /// The properties that its proxies or lanes inherit.
    qos: Option<QosInput>,
    /// For a consumer admin, the event types that its proxies may receive. By default all.
    types: Option<Vec<TypePattern>>,
    /// An expression in CloudEvents SQL that events must pass.
    filter: Option<String>,
}

/// Create an admin, unless it exists with these settings
#[utoipa::path(put, path = "/v1/channels/{channel}/admins/{side}/{admin}", tag = "admins",
    request_body = AdminRequest,
    responses((status = 201, description = "It was created.", body = Answer<Warned<AdminView>>),
        (status = 200, description = "It was there like this.", body = Answer<Warned<AdminView>>)))]
async fn create_admin(
    caller: Caller,
    Path((channel, side, name)): Path<(Name, Side, Name)>,
    Json(body): Json<AdminRequest>,
) -> Reply {
    let admin = caller.admin();
    let input = body.qos.unwrap_or_default();
    let qos = input.qos(side.admin_level())?;
    let wanted = subscription(body.types, body.filter.as_deref());
    let mut warnings = Warnings::default();
    warnings.check_units(&input.0);
    match repeated(|| admin.create_admin_with(&channel, side, &name, &qos, &wanted)).await {
        Err(error) if has_code(&error, Code::AdminExists) => {}
        outcome => {
            let ((head, created), filter) = (split(outcome?), wanted.filter().map(String::from));
            return made(
                true,
                &with(&head, warnings.about(AdminView { admin: created.admin, filter })),
            );
        }
    }
    let (existing, above) = find(&admin, &channel, side, &name).await?;
    let difference = other_qos(&qos, &[&existing.value.admin.qos, &above]);
    let filter = existing.value.filter.as_deref();
    let wanted = with_existing_text(wanted, filter);
    let Some(difference) =
        difference.or_else(|| other_subscription(&wanted, &existing.value.admin.types, filter))
    else {
        return ok(&warned(existing, warnings));
    };
    let message = format!("{side} admin '{name}' exists with other settings: {difference}");
    let hint = "change it through its routes `qos`, `types` and `filter`, or remove it first";
    Err(Rejection::new(Code::AdminExists, message).hint(hint).into())
}

/// Remove an admin with its proxies or lanes
#[utoipa::path(delete, path = "/v1/channels/{channel}/admins/{side}/{admin}", tag = "admins",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "Its last report.", body = Answer<WithLosses<AdminChanged>>)))]
async fn remove_admin(
    caller: Caller,
    Path((channel, side, name)): Path<(Name, Side, Name)>,
    options: RemovalOptions,
) -> Reply {
    let admin = caller.admin();
    losses::answer(actions::remove_admin(&admin, &channel, side, &name).await?, is_dry_run(options))
        .await
}
