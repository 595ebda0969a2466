//! Users, their tokens and their connections.

use std::time::Duration;

use axum::http::StatusCode;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::{Outlook, RemovalOptions, RemovalRequest, WithLosses, is_dry_run};
use super::{Reply, listing, made, not_found_if, ok, split, uncached, with};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::warning::{Warned, Warning, Warnings};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::client::admin::IssuedToken;
use crate::core::machine::unknown_user;
use crate::support::actions;
use crate::types::{
    Cause, ChannelSet, Code, ConsumeSet, Name, ProxySet, Rejection, Rights, UserRole,
};
use crate::wire::admin::{
    AccessKeyList, AccessKeyReport, Answer, CallerReport, ConnectionList, ConnectionReport,
    UserChange, UserList, UserReport,
};

/// How long a token keeps working after a rotation, unless the request says so.
pub(super) const OVERLAP: Duration = Duration::from_secs(3600);

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(whoami))
        .routes(routes!(list_users, add_user))
        .routes(routes!(get_user, change_user, remove_user))
        .routes(routes!(rotate_token))
        .routes(routes!(list_access_keys, add_access_key))
        .routes(routes!(remove_access_key))
        .routes(routes!(list_connections))
        .routes(routes!(close_connection))
}

/// Report who the caller is and what it may do
#[utoipa::path(get, path = "/v1/whoami", tag = "users",
    responses((status = 200, description = "The caller.", body = CallerReport)))]
async fn whoami(caller: Caller) -> Reply {
    ok(&caller.admin().whoami().await?)
}

/// List the users
#[utoipa::path(get, path = "/v1/users", tag = "users",
    responses((status = 200, description = "The users.", body = Answer<UserList>)))]
async fn list_users(caller: Caller) -> Reply {
    ok(&caller.admin().users().await?)
}

/// Report a user
#[utoipa::path(get, path = "/v1/users/{user}", tag = "users",
    responses((status = 200, description = "The user.", body = Answer<UserReport>)))]
async fn get_user(caller: Caller, Path(name): Path<Name>) -> Reply {
    let (head, list) = split(caller.admin().users().await?);
    let user = list.users.into_iter().find(|user| user.name == name);
    ok(&with(&head, user.ok_or_else(|| refusal(AdminError::Refused(unknown_user(&name))))?))
}

/// The cluster has no codes of their own for a user that is missing or exists.
fn refusal(error: AdminError) -> ApiError {
    let error = ApiError::from(error);
    match error.cause.as_deref() {
        Some(Cause::UnknownUser { .. }) => error.recoded(StatusCode::NOT_FOUND, "unknown_user"),
        Some(Cause::UserExists { .. }) => error.recoded(StatusCode::CONFLICT, "user_exists"),
        _ => error,
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"name": "shop", "publish": ["orders"], "consume": ["payments.*"]})))]
struct UserRequest {
    name: Name,
    publish: Option<ChannelSet>,
    consume: Option<ConsumeSet>,
    consume_proxies: Option<ProxySet>,
    manage: Option<ChannelSet>,
    /// The channels that it may browse and stream, without any right on their proxies.
    read: Option<ChannelSet>,
    /// The channels that it may add events to, without cancelling or replacing any.
    append: Option<ChannelSet>,
    /// The hosts that an agent with this token may report.
    hosts: Option<ChannelSet>,
    role: Option<UserRole>,
    /// The limit on the user's connections to one node. By default half of those that it takes.
    max_connections: Option<u32>,
    /// How long its token works: from a second to 3,650 days. By default it does not expire.
    expires_in_ms: Option<u64>,
    /// Gives it no token, so that only sign-in rules and access keys lead to it.
    no_token: Option<bool>,
}

/// A user with its new token.
#[derive(Serialize, ToSchema)]
struct UserWithToken {
    #[serde(flatten)]
    user: UserReport,
    /// The cluster keeps only its digest, so it is never shown again. Missing with `no_token`.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

fn with_token(
    IssuedToken { token, user, .. }: IssuedToken,
) -> (Option<String>, Answer<UserReport>) {
    (Some(token), user)
}

/// Whether a request asks for a user without a token.
fn wants_no_token(no_token: Option<bool>, expires_in_ms: Option<u64>) -> Result<bool, ApiError> {
    if no_token == Some(true) && expires_in_ms.is_some() {
        let message = "no_token and expires_in_ms exclude each other";
        return Err(Rejection::new(Code::BadRequest, message).hint("leave one of them out").into());
    }
    Ok(no_token == Some(true))
}

fn issued(
    caller: &Caller,
    name: &Name,
    is_new: bool,
    outcome: Result<(Option<String>, Answer<UserReport>), AdminError>,
) -> Reply {
    let (token, user) = outcome.map_err(|error| match error {
        AdminError::Unknown { .. } => ApiError::from(error).hint(format!(
            "if the user exists, POST /v1/users/{name}/rotate gives it a token that you know"
        )),
        error => refusal(error),
    })?;
    let (head, user) = split(user);
    let mut warnings = Warnings::default();
    if !caller.api().options().authenticator.requires_token() {
        let message =
            "this node takes every client without a token for root, so rights protect nothing";
        warnings.add(Warning::new(message, "set client_token_file on every node"));
    }
    uncached(made(is_new, &with(&head, warnings.about(UserWithToken { user, token }))))
}

/// Add a user, and show its token once
#[utoipa::path(post, path = "/v1/users", tag = "users", request_body = UserRequest,
    responses((status = 201, description = "The user and its token.", body = Answer<Warned<UserWithToken>>)))]
async fn add_user(caller: Caller, Json(body): Json<UserRequest>) -> Reply {
    let mut rights = Rights::default();
    rights.publish = body.publish.unwrap_or_default();
    rights.consume_proxies =
        proxies(body.consume.as_ref(), body.consume_proxies).unwrap_or_default();
    rights.consume = body.consume.unwrap_or_default().channels;
    rights.manage = body.manage.unwrap_or_default();
    rights.read = body.read.unwrap_or_default();
    rights.append = body.append.unwrap_or_default();
    rights.hosts = body.hosts.unwrap_or_default();
    (rights.role, rights.max_connections) = (body.role, body.max_connections);
    let (admin, name) = (caller.admin(), &body.name);
    let outcome = match wants_no_token(body.no_token, body.expires_in_ms)? {
        true => admin.add_user_without_token(name, &rights).await.map(|user| (None, user)),
        false => {
            admin.add_user_with_expiry(name, &rights, body.expires_in_ms).await.map(with_token)
        }
    };
    issued(&caller, name, true, outcome)
}

/// The proxies in the fields `consume` and `consume_proxies`. A `consume` without any says nothing about
/// them, because its sender may not know of the other field.
fn proxies(consume: Option<&ConsumeSet>, given: Option<ProxySet>) -> Option<ProxySet> {
    let Some(consume) = consume.filter(|set| !set.proxies.is_empty()) else { return given };
    let given = given.unwrap_or_default();
    Some(consume.proxies.patterns().chain(given.patterns()).cloned().collect())
}

/// A field that is left out stays as it is. `null` clears it.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"consume": ["orders"], "role": null})))]
struct RightsRequest {
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    publish: Option<Option<ChannelSet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ConsumeSet>)]
    consume: Option<Option<ConsumeSet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ProxySet>)]
    consume_proxies: Option<Option<ProxySet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    manage: Option<Option<ChannelSet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    read: Option<Option<ChannelSet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    append: Option<Option<ChannelSet>>,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<ChannelSet>)]
    hosts: Option<Option<ChannelSet>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<UserRole>)]
    role: Option<Option<UserRole>>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<u32>)]
    max_connections: Option<Option<u32>>,
}

/// Reads a field that is present as `Some`, even if it is `null`.
pub fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

/// Change a user's rights
///
/// If they become narrower, the user's connections, polls and streams end.
#[utoipa::path(patch, path = "/v1/users/{user}", tag = "users", request_body = RightsRequest,
    responses((status = 200, description = "The user.", body = Answer<WithLosses<UserReport>>)))]
async fn change_user(
    caller: Caller,
    Path(name): Path<Name>,
    Json(body): Json<RightsRequest>,
) -> Reply {
    let mut change = UserChange::default();
    change.publish = body.publish.map(Option::unwrap_or_default);
    let consume = body.consume.map(Option::unwrap_or_default);
    change.consume_proxies =
        proxies(consume.as_ref(), body.consume_proxies.map(Option::unwrap_or_default));
    change.consume = consume.map(|set| set.channels);
    change.manage = body.manage.map(Option::unwrap_or_default);
    change.hosts = body.hosts.map(Option::unwrap_or_default);
    (change.role, change.max_connections) = (body.role, body.max_connections);
    change.read = body.read.map(Option::unwrap_or_default);
    change.append = body.append.map(Option::unwrap_or_default);
    let admin = caller.admin();
    let (outlook, result) = Outlook::of(actions::change_user(&admin, &name, &change).await?);
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    ok(&outlook.added_to(result.await.map_err(refusal)?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"overlap_ms": 600_000})))]
pub(super) struct RotateRequest {
    /// How long the old token keeps working: an hour by default, at most 30 days. After a leak, 0.
    pub overlap_ms: Option<u64>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"overlap_ms": 600_000})))]
struct RotateUserRequest {
    /// How long the old token keeps working, unless it expires sooner: an hour by default, at most 30 days. After a
    /// leak, 0.
    overlap_ms: Option<u64>,
    /// How long the new token works. By default it gets the lifetime of the old one. With `null` it does not expire.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<u64>)]
    expires_in_ms: Option<Option<u64>>,
    /// Gives the user no new token, so that only sign-in rules and access keys lead to it.
    no_token: Option<bool>,
}

/// Give a user a new token, and show it once
#[utoipa::path(post, path = "/v1/users/{user}/rotate", tag = "users", request_body = RotateUserRequest,
    responses((status = 200, description = "The user and its token.", body = Answer<Warned<UserWithToken>>)))]
async fn rotate_token(
    caller: Caller,
    Path(name): Path<Name>,
    Json(body): Json<RotateUserRequest>,
) -> Reply {
    let overlap = body.overlap_ms.map_or(OVERLAP, Duration::from_millis);
    let admin = caller.admin();
    let outcome =
        match (wants_no_token(body.no_token, body.expires_in_ms.flatten())?, body.expires_in_ms) {
            (true, _) => admin.remove_user_token(&name, overlap).await.map(|user| (None, user)),
            (_, Some(ms)) => {
                admin.rotate_user_with_expiry(&name, overlap, ms).await.map(with_token)
            }
            (_, None) => admin.rotate_user(&name, overlap).await.map(with_token),
        };
    issued(&caller, &name, false, outcome)
}

/// Remove a user, and revoke its tokens
#[utoipa::path(delete, path = "/v1/users/{user}", tag = "users",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "Its last report.", body = Answer<WithLosses<UserReport>>)))]
async fn remove_user(caller: Caller, Path(name): Path<Name>, options: RemovalOptions) -> Reply {
    let admin = caller.admin();
    let (outlook, result) = Outlook::of(actions::remove_user(&admin, &name).await?);
    if is_dry_run(options) {
        return outlook.dry_run();
    }
    ok(&outlook.added_to(result.await.map_err(refusal)?))
}

/// List a user's access keys for Amazon SQS
#[utoipa::path(get, path = "/v1/users/{user}/keys", tag = "users",
    responses((status = 200, description = "The keys, without secrets.", body = Answer<AccessKeyList>)))]
async fn list_access_keys(caller: Caller, Path(name): Path<Name>) -> Reply {
    ok(&caller.admin().access_keys(Some(name.clone())).await.map_err(refusal)?)
}

/// A new access key.
#[derive(Serialize, ToSchema)]
struct KeyWithSecret {
    #[serde(flatten)]
    key: AccessKeyReport,
    /// It is never shown again.
    secret_access_key: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"expires_in_ms": 86_400_000})))]
struct AccessKeyRequest {
    /// How long the key works: from a second to 3,650 days. By default it does not expire.
    expires_in_ms: Option<u64>,
}

/// Give a user an access key, and show its secret once
#[utoipa::path(post, path = "/v1/users/{user}/keys", tag = "users", request_body = Option<AccessKeyRequest>,
    responses((status = 201, description = "The key and its secret.", body = Answer<KeyWithSecret>)))]
async fn add_access_key(
    caller: Caller,
    Path(name): Path<Name>,
    Json(body): Json<Option<AccessKeyRequest>>,
) -> Reply {
    let expires_in_ms = body.and_then(|body| body.expires_in_ms);
    let added =
        caller.admin().add_access_key_with_expiry(&name, expires_in_ms).await.map_err(refusal)?;
    let (secret_access_key, (head, key)) = (added.0.secret_access_key, split(added.1));
    uncached(made(true, &with(&head, KeyWithSecret { key, secret_access_key })))
}

/// Revoke an access key
#[utoipa::path(delete, path = "/v1/users/{user}/keys/{key}", tag = "users",
    responses((status = 200, description = "Its last report.", body = Answer<AccessKeyReport>)))]
async fn remove_access_key(
    caller: Caller,
    Path((name, id)): Path<(Name, String)>,
    _: NoOptions,
) -> Reply {
    let removed = caller.admin().remove_access_key(Some(name), id).await;
    ok(&removed.map_err(|error| not_found_if(Code::BadRequest, error))?)
}

/// List the clients that are connected to any node
#[utoipa::path(get, path = "/v1/connections", tag = "users",
    responses((status = 200, description = "The connections.", body = Answer<ConnectionList>)))]
async fn list_connections(caller: Caller) -> Reply {
    listing(&caller, caller.admin().connections().await?).await
}

/// Close a client's connection
///
/// Its unsettled events are delivered again, and the client may connect again.
#[utoipa::path(delete, path = "/v1/connections/{connection}", tag = "users",
    responses((status = 200, description = "Its last report.", body = Answer<ConnectionReport>)))]
async fn close_connection(caller: Caller, Path(id): Path<String>, _: NoOptions) -> Reply {
    let closed = caller.admin().close_connection(&id).await;
    ok(&closed.map_err(|error| not_found_if(Code::BadRequest, error))?)
}
