//! What the caller may do, so that a page offers only that and needs no copy of the rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, ok};
use crate::adapters::http::extract::Query;
use crate::adapters::http::warning::Warned;
use crate::adapters::http::{Api, ApiError, Caller};
use crate::core::access::{Need, Principal};
use crate::types::{Name, Right, parse};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(get_own_rights))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RightsQuery {
    /// The channels to report on, separated by commas. They need not exist.
    channels: Option<String>,
    /// The proxy that `consume_proxy` and `open_dead_letters` are about. Without it, any proxy counts.
    proxy: Option<Name>,
}

/// What the caller may do.
#[derive(Serialize, ToSchema)]
struct OwnRights {
    /// Whether it may do what needs the role `operator`.
    operator: bool,
    /// Whether it may do what needs the role `monitor`.
    monitor: bool,
    /// Whether it has `consume` on any channel or proxy.
    consume_anywhere: bool,
    /// Whether it has `manage` on any channel.
    manage_anywhere: bool,
    /// What it may do with each channel of the query.
    channels: BTreeMap<String, ChannelRights>,
}

/// What the caller may do with one channel.
#[derive(Serialize, ToSchema)]
struct ChannelRights {
    /// See its proxies, settings and counts.
    view: bool,
    /// Browse and follow its events.
    read: bool,
    /// Add events.
    append: bool,
    /// Add events, and cancel them.
    publish: bool,
    /// Consume from all its proxies.
    consume: bool,
    /// Change or remove it and its proxies.
    manage: bool,
    /// Consume from the proxy.
    consume_proxy: bool,
    /// See the events in the dead letters of the proxy.
    open_dead_letters: bool,
}

impl ChannelRights {
    fn of(principal: &Principal, channel: &Name, proxy: Option<&Name>) -> ChannelRights {
        let has = |right| principal.meets(Need::Data(right, channel));
        // Only the cluster publishes to `@system`, whatever a user's rights are.
        let takes_events = !channel.is_system();
        ChannelRights {
            view: principal.meets(Need::View(channel)),
            read: has(Right::Read),
            append: takes_events && has(Right::Append),
            publish: takes_events && has(Right::Publish),
            consume: has(Right::Consume),
            manage: has(Right::Manage),
            consume_proxy: principal.meets(Need::to_read(channel, proxy))
                || (proxy.is_none() && principal.rights().consume_proxies.has_any_of(channel)),
            open_dead_letters: principal.meets(Need::Letters(&[Right::Consume], channel, proxy)),
        }
    }
}

/// Report what the caller may do with some channels
///
/// The node answers from its own state, so this works without a leader.
#[utoipa::path(get, path = "/v1/whoami/rights", tag = "users", params(RightsQuery),
    responses((status = 200, description = "What the caller may do.", body = Warned<OwnRights>)))]
async fn get_own_rights(caller: Caller, Query(query, warnings): Query<RightsQuery>) -> Reply {
    let principal = caller.principal();
    let mut channels = BTreeMap::new();
    for text in parse::list(query.channels.as_deref().unwrap_or_default()) {
        let channel =
            text.parse::<Name>().map_err(|why| ApiError::malformed(format!("channels: {why}")))?;
        let rights = ChannelRights::of(principal, &channel, query.proxy.as_ref());
        channels.insert(channel.to_string(), rights);
    }
    let (operator, granted) = (principal.meets(Need::Operator), principal.rights());
    ok(&warnings.about(OwnRights {
        operator,
        monitor: principal.meets(Need::Monitor),
        consume_anywhere: operator || !granted.consume_set().is_empty(),
        manage_anywhere: operator || !granted.manage.is_empty(),
        channels,
    }))
}
