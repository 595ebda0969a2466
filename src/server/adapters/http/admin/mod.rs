//! The routes of administration. Each calls the admin client for the caller, so the leader decides
//! what the caller may do, and answers with the JSON of the matching command.
//!
//! `PUT` creates what has a name that the caller chooses, and may be repeated: 201 if it was made, 200
//! if it was there with everything that the request names, 409 if it was there otherwise. What comes
//! with a token is created by `POST`, because a repeat cannot be compared.

mod admins;
mod bridges;
mod channels;
mod cluster;
mod cron;
mod dead_letters;
mod erasure;
mod filters;
mod hosts;
mod input;
mod jobs;
mod losses;
mod member_clusters;
mod overview;
mod proxies;
mod qos;
mod quotas;
mod rights;
mod sign_in;
mod target;
#[cfg(test)]
mod tests;
mod users;
mod webhooks;

use axum::http::header::CACHE_CONTROL;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use serde::Serialize;
use utoipa_axum::router::OpenApiRouter;

use super::error::json_response;
use super::warning::{Warned, Warnings};
use super::{Api, ApiError, Caller};
use crate::client::{AdminClient, AdminError};
use crate::support::actions::repeated;
use crate::transport::Network;
use crate::types::{Code, Name};
use crate::wire::admin::{Answer, ChannelReport};

type Admin = AdminClient<Network>;
type Reply = Result<Response, ApiError>;

pub(super) fn routes() -> OpenApiRouter<Api> {
    let modules = [
        cluster::routes,
        overview::routes,
        channels::routes,
        proxies::routes,
        jobs::routes,
        cron::routes,
        admins::routes,
        qos::routes,
        filters::routes,
        webhooks::routes,
        dead_letters::routes,
        erasure::routes,
        users::routes,
        sign_in::routes,
        rights::routes,
        quotas::routes,
        hosts::routes,
        bridges::routes,
        member_clusters::routes,
    ];
    modules.into_iter().fold(OpenApiRouter::default(), |all, routes| all.merge(routes()))
}

fn ok(value: &impl Serialize) -> Reply {
    Ok(json_response(StatusCode::OK, value))
}

/// Like [`ok`], for a value that grows with the number of channels, proxies, lanes or connections.
async fn listing(caller: &Caller, value: impl Serialize + Send + 'static) -> Reply {
    Ok(caller.api().long_answer(value).await)
}

/// 201 if the request has made `value`, and otherwise 200.
fn made(is_new: bool, value: &impl Serialize) -> Reply {
    Ok(json_response(if is_new { StatusCode::CREATED } else { StatusCode::OK }, value))
}

/// Keeps an answer that has a token or a secret out of caches.
fn uncached(reply: Reply) -> Reply {
    let mut response = reply?;
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Separates an answer's value from the facts about the node that answered.
fn split<T>(answer: Answer<T>) -> (Answer<()>, T) {
    (with(&answer, ()), answer.value)
}

/// `value` as an answer of the node that gave `answer`.
fn with<T, U>(answer: &Answer<T>, value: U) -> Answer<U> {
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, .. } = *answer;
    Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value }
}

/// `answer` with the warnings about its request.
fn warned<T>(answer: Answer<T>, warnings: Warnings) -> Answer<Warned<T>> {
    let (head, value) = split(answer);
    with(&head, warnings.about(value))
}

/// The report of a channel, if it exists and the caller may see it.
async fn visible_channel(
    admin: &Admin,
    name: &Name,
) -> Result<Option<Answer<ChannelReport>>, AdminError> {
    match admin.channel(name).await {
        Err(why) if has_code(&why, Code::UnknownChannel) || has_code(&why, Code::NotAllowed) => {
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}

fn has_code(error: &AdminError, code: Code) -> bool {
    matches!(error, AdminError::Refused(rejection) if rejection.code == code)
}

/// Gives 404 to a refusal with `code`, where the cluster has no code of its own for what is missing.
fn not_found_if(code: Code, error: AdminError) -> ApiError {
    match has_code(&error, code) {
        true => ApiError::from(error).status(StatusCode::NOT_FOUND),
        false => error.into(),
    }
}
