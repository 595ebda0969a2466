//! Reports that stay small however many channels there are, for pages and dashboards that poll.

use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, ok, warned};
use crate::adapters::http::extract::Query;
use crate::adapters::http::pull::in_range;
use crate::adapters::http::warning::Warned;
use crate::adapters::http::{Api, ApiError, Caller};
use crate::types::{Name, parse};
use crate::wire::admin::{
    Answer, ChannelOrder, NodeList, OVERVIEW_CHANNELS_MAX, Overview, OverviewQuery,
};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(get_overview)).routes(routes!(list_nodes))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// Only channels whose name contains this text, in either case.
    search: Option<String>,
    /// By name, which is the default, or the largest count first.
    #[param(inline)]
    order: Option<ChannelOrder>,
    /// How many matching channels to skip.
    offset: Option<u64>,
    /// The size of the page: 50 by default, and 0 for the totals alone.
    #[param(maximum = 1000)]
    max: Option<u64>,
    /// Answer from this node's own state, which works without a leader.
    #[param(value_type = Option<bool>)]
    stale: Option<String>,
    /// Add the rates and the backlog of the last hour.
    #[param(value_type = Option<bool>)]
    last_hour: Option<String>,
    /// Add them for this channel alone.
    last_hour_of: Option<Name>,
}

/// Report the totals and one page of the channels that the caller may see
///
/// The differences of `accepted` and `acked` between two answers give rates.
#[utoipa::path(get, path = "/v1/overview", tag = "channels", params(PageQuery),
    responses((status = 200, description = "The totals and the page.", body = Answer<Warned<Overview>>)))]
async fn get_overview(caller: Caller, Query(page, warnings): Query<PageQuery>) -> Reply {
    let mut query = OverviewQuery::default();
    query.search = page.search.unwrap_or_default();
    query.order = page.order.unwrap_or(query.order);
    query.offset = page.offset.unwrap_or_default();
    query.max = in_range("max", page.max.unwrap_or(query.max), 0, OVERVIEW_CHANNELS_MAX)?;
    query.stale = flag("stale", page.stale)?;
    query.last_hour = flag("last_hour", page.last_hour)?;
    query.last_hour_of = page.last_hour_of;
    ok(&warned(caller.admin().overview(&query).await?, warnings))
}

fn flag(name: &str, text: Option<String>) -> Result<bool, ApiError> {
    let value = text.as_deref().map_or(Ok(false), parse::flag);
    value.map_err(|why| ApiError::malformed(format!("{name}: {why}")))
}

/// Report all nodes with their HTTP addresses, even while there is no leader
#[utoipa::path(get, path = "/v1/nodes", tag = "cluster",
    responses((status = 200, description = "The nodes.", body = Answer<NodeList>)))]
async fn list_nodes(caller: Caller) -> Reply {
    ok(&caller.admin().nodes().await?)
}
