//! The routes by which the console signs in at an OIDC issuer. They need no token.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, ok, uncached};
use crate::adapters::http::body::Body;
use crate::adapters::http::extract::parse_json;
use crate::adapters::http::{Api, ApiError, Peer, query};
use crate::core::oidc::limits::SIGN_IN_BYTES_MAX;
use crate::core::oidc::{ConsoleIssuer, SignInCode, SignInStart, SignInToken};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default().routes(routes!(get_sign_in, finish_sign_in))
}

/// Say where people sign in to the console
///
/// The status is 404 unless an issuer in `oidc_file` has a table for the console.
#[utoipa::path(get, path = "/v1/sign-in", tag = "users", security(()),
    responses((status = 200, description = "How a sign-in begins.", body = SignInStart)))]
async fn get_sign_in(State(api): State<Api>) -> Reply {
    uncached(ok(&sign_in(&api)?.start().await?))
}

/// Exchange the code of a sign-in for an ID token
#[utoipa::path(post, path = "/v1/sign-in", tag = "users", security(()), request_body = SignInCode,
    responses((status = 200, description = "The token.", body = SignInToken)))]
async fn finish_sign_in(State(api): State<Api>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    query::refuse_any(&head.uri)?;
    let options = api.options();
    // Not `Json`, whose limit is too high for a sender without a token.
    let body = Body::read(&head.headers, body, SIGN_IN_BYTES_MAX, (&api, &options.room)).await?;
    let (code, _room) = body.into_json(usize::MAX, parse_json::<SignInCode>)?;
    let token = sign_in(&api)?.finish(&code).await.inspect_err(|why| {
        let addr = head.extensions.get::<Arc<Peer>>().map_or("", |peer| peer.addr.as_str());
        options.log.refused(None, addr, "sign in to the console", why);
    })?;
    uncached(ok(&token))
}

fn sign_in(api: &Api) -> Result<ConsoleIssuer, ApiError> {
    api.options().issuers.sign_in().ok_or_else(|| {
        ApiError::new(StatusCode::NOT_FOUND, "not_found", "this node has no single sign-on")
            .hint("add the table [issuer.console] to its oidc_file")
    })
}
