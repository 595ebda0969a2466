//! Routes that exist alike for channels, proxies, admins and lanes, with one handler for all.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use serde::Deserialize;
use utoipa::openapi::Paths;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::adapters::http::extract::Path;
use crate::adapters::http::openapi::operations;
use crate::adapters::http::{Api, ApiError};
use crate::types::{Name, Side};
use crate::wire::admin::Target;

/// A kind of target: its word in operation ids and summaries, and its path.
pub type Kind = (&'static str, &'static str);

pub const CHANNEL: Kind = ("channel", "/v1/channels/{channel}");
pub const PROXY: Kind = ("proxy", "/v1/channels/{channel}/proxies/{proxy}");
pub const ADMIN: Kind = ("admin", "/v1/channels/{channel}/admins/{side}/{admin}");
pub const LANE: Kind = ("lane", "/v1/channels/{channel}/lanes/{lane}");

/// Puts routes below the path of each kind, whose word replaces `target` in their ids and summaries.
pub fn below(kinds: &[Kind], routes: UtoipaMethodRouter<Api>) -> UtoipaMethodRouter<Api> {
    let (schemas, relative, handlers) = routes;
    let mut paths = Paths::new();
    for (word, prefix) in kinds {
        for (path, mut item) in relative.paths.clone() {
            for operation in operations(&mut item) {
                let texts = operation.operation_id.iter_mut().chain(&mut operation.summary);
                texts.for_each(|text| *text = text.replace("target", word));
            }
            paths.paths.insert(format!("{prefix}{path}"), item);
        }
    }
    (schemas, paths, handlers)
}

/// The channel, proxy, admin or lane that a request's path names.
pub struct Named(pub Target);

#[derive(Deserialize)]
struct Names {
    channel: Name,
    proxy: Option<Name>,
    #[serde(default)]
    side: Side,
    admin: Option<Name>,
    lane: Option<Name>,
}

impl FromRequestParts<Api> for Named {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Named, ApiError> {
        let Path(Names { channel, proxy, side, admin, lane }) =
            Path::from_request_parts(parts, api).await?;
        Ok(Named(match (proxy, admin, lane) {
            (Some(proxy), ..) => Target::Proxy { channel, proxy },
            (_, Some(admin), _) => Target::Admin { channel, side, admin },
            (.., Some(lane)) => Target::Lane { channel, lane },
            _ => Target::Channel { channel },
        }))
    }
}
