//! The events of one key.

use axum::http::Uri;
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::selection::Selection;
use super::{EventListing, listing, page_query};
use crate::adapters::http::extract::{Json, Path};
use crate::adapters::http::warning::{Warning, Warnings};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::types::{Name, Start};
use crate::wire::admin::{KeyPage, KeyQuery};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(get_key))
}

/// One page of a key's events.
#[derive(Serialize, ToSchema)]
struct KeyListing {
    #[serde(flatten)]
    listing: EventListing,
    /// The sequence of the key's last event, or 0 if it has none.
    version: u64,
    /// Where the channel's history begins. If it has passed the sequence in `from`, the events in between
    /// may be missing.
    history_start: u64,
}

/// List the events of a key, and read its version
///
/// The channel must have `index_keys`. While the index is being built, or if an event cannot be read, the answer
/// is 503. The events in `lost` may have had this key. For only the version, ask with `from=new`.
#[utoipa::path(get, path = "/v1/channels/{channel}/keys/{key}", tag = "events",
    params(
        ("channel" = Name, Path, description = "The channel's name"),
        ("key" = String, Path, description = "The key"),
        ("from" = Option<String>, Query, example = "all", description = "`all` (the default), `new`, a sequence, or a time such as `-2h`"),
        ("max" = Option<u64>, Query, minimum = 1, description = "Events per page: at most 1,000, and 100 by default"),
    ),
    responses((status = 200, description = "One page, oldest first", body = KeyListing)))]
async fn get_key(
    caller: Caller,
    Path((channel, key)): Path<(Name, String)>,
    uri: Uri,
) -> Result<Response, ApiError> {
    let mut warnings = Warnings::default();
    let selected = page_query(Selection::parse(&uri, false, &mut warnings)?)?;
    if selected.filter.is_some() || !selected.types.is_empty() {
        return Err(ApiError::malformed("this route lists all events of a key")
            .hint("leave out type and filter"));
    }
    let mut query = KeyQuery::new(key);
    query.from = selected.from;
    query.max = selected.max;
    let admin = caller.admin().without_wait_for_index();
    let KeyPage { page, version, .. } = admin.key_events(&channel, &query).await?.value;
    let bytes = page.events.iter().map(|retained| retained.event.len()).sum();
    if matches!(query.from, Start::Seq(from) if from.max(1) < page.first_retained) {
        warnings.add(Warning::new(
            format!("channel '{channel}' no longer retains all events from the given sequence on"),
            "the key may have had some of them; retention=forever keeps every event",
        ));
    }
    let history_start = page.history_start.unwrap_or(0);
    let encode = move || {
        let listing = listing(page);
        if !listing.lost.is_empty() {
            warnings.add(Warning::new(
                format!("the key may lack events, because channel '{channel}' has lost some"),
                "`lost` has their sequences; see docs/operate/damage.md",
            ));
        }
        Json(KeyListing { listing: EventListing { warnings, ..listing }, version, history_start })
    };
    Ok(caller.events_answer(bytes, encode).await)
}
