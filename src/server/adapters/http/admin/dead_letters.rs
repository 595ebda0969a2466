//! Dead letters: listing, reading, replaying and dropping them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::Outlook;
use super::{Admin, Reply, not_found_if, ok, split, with};
use crate::adapters::http::event::{CloudEvent, body_base64};
use crate::adapters::http::extract::{Json, Path, Query};
use crate::adapters::http::warning::Warned;
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::AdminError;
use crate::core::filter::Origin;
use crate::support::reports::{
    IdentifiedLetters, LetterAction, LettersTaken, find_letters, identify_letters, replay_warnings,
};
use crate::types::limits::{
    DEAD_LETTER_SUFFIX, DEAD_LETTERS_PER_COMMAND_MAX as PAGE_MAX, FRAME_BYTES_MAX,
};
use crate::types::{Code, EventBytes, Forecast, Name, Rejection, Seq, SeqRanges, Start};
use crate::wire::admin::{Answer, DeadLetterFilter, DeadLetterReport, EventQuery};

/// The length of a list, unless the request says so.
const PAGE: u64 = 100;

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_dead_letters))
        .routes(routes!(get_dead_letter))
        .routes(routes!(replay_dead_letters))
        .routes(routes!(drop_dead_letters))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// The first sequence. By default the oldest.
    from: Option<u64>,
    /// The most dead letters to list: 100 by default. A page has at most 1,000.
    #[param(minimum = 1)]
    max: Option<u64>,
    /// Only the dead letters of this proxy.
    proxy: Option<Name>,
    /// Only those whose reason contains this text. It needs the right `consume`.
    reason: Option<String>,
    /// With `false`, the answer has no `matched`. Give that for later pages, because the count visits all letters.
    count: Option<bool>,
}

/// Dead letters, oldest first.
#[derive(Serialize, ToSchema)]
struct DeadLetterPage {
    #[serde(flatten)]
    list: IdentifiedLetters,
    /// The `from` of the next page, if this one is full.
    next: Option<u64>,
}

/// List the dead letters of a channel, without their events
#[utoipa::path(get, path = "/v1/channels/{channel}/dead-letters", tag = "dead letters",
    params(PageQuery),
    responses((status = 200, description = "One page.", body = Answer<Warned<DeadLetterPage>>)))]
async fn list_dead_letters(
    caller: Caller,
    Path(channel): Path<Name>,
    Query(query, warnings): Query<PageQuery>,
) -> Reply {
    let (from, max) = (query.from.unwrap_or(0), query.max.unwrap_or(PAGE).min(PAGE_MAX));
    if max == 0 {
        return Err(ApiError::malformed("max must be at least 1"));
    }
    let mut filter = DeadLetterFilter::new(query.proxy, query.reason);
    filter.skips_count = query.count == Some(false);
    let found = find_letters(&caller.admin(), &channel, &filter, from, max as u32).await?;
    let (head, mut list) = split(identify_letters(&caller.admin(), found).await?);
    list.matched = list.matched.filter(|_| !filter.skips_count);
    let next = list.letters.get(max as usize - 1).map(|last| last.letter.seq + 1);
    ok(&with(&head, warnings.about(DeadLetterPage { list, next })))
}

/// A dead letter with its event.
#[derive(Serialize, ToSchema)]
struct DeadLetterView {
    #[serde(flatten)]
    letter: DeadLetterReport,
    event: CloudEvent,
    /// The exact bytes of the event's body.
    body_base64: String,
}

/// Return a dead letter with its event
#[utoipa::path(get, path = "/v1/channels/{channel}/dead-letters/{seq}", tag = "dead letters",
    responses((status = 200, description = "The dead letter.", body = Answer<DeadLetterView>)))]
async fn get_dead_letter(caller: Caller, Path((channel, seq)): Path<(Name, Seq)>) -> Reply {
    let admin = caller.admin();
    let found = admin.dead_letter(&channel, seq).await;
    let (head, detail) = split(found.map_err(|error| not_found_if(Code::BadRequest, error))?);
    let is_dead = channel.as_str().ends_with(DEAD_LETTER_SUFFIX);
    let dead = admin.channel(&if is_dead { channel } else { channel.dead_letter() }).await?.value;
    let mut no_events = EventQuery::default();
    no_events.from = Start::New;
    // A right on a proxy does not allow this request, which returns no event.
    let root = caller.account().admin_as_root();
    let predecessors = root.events(&dead.name, &no_events).await?.value.predecessors;
    let origin =
        Origin::restored(caller.api().options().cluster, &dead.name, dead.id, &predecessors);
    let length = detail.event_base64.len();
    let encode = move || -> Reply {
        let bytes = BASE64_STANDARD.decode(&detail.event_base64).ok();
        let bytes = bytes.and_then(|bytes| EventBytes::check(bytes.into(), FRAME_BYTES_MAX).ok());
        let bytes = bytes.ok_or_else(|| {
            Rejection::new(
                Code::StorageFailed,
                format!("the event of dead letter {seq} cannot be read"),
            )
        })?;
        let event = CloudEvent::new(&bytes, seq, origin.source(seq));
        ok(&with(
            &head,
            DeadLetterView { letter: detail.letter, event, body_base64: body_base64(&bytes) },
        ))
    };
    Ok(caller.events_answer(length, encode).await)
}

/// Either `seqs`, or any of `all`, `proxy` and `reason`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"seqs": [1, 2]})))]
struct ReplayRequest {
    /// The sequences of the dead letters.
    #[schema(max_items = 1000)]
    seqs: Option<Vec<u64>>,
    /// Every dead letter that exists when the request arrives, and then the jobs that waited for room.
    all: Option<bool>,
    /// Only the dead letters of this proxy.
    proxy: Option<Name>,
    /// Only those whose reason contains this text. It needs the right `consume`.
    reason: Option<String>,
    /// Offer the events to all proxies, not only to the one that failed with each.
    to_all: Option<bool>,
    /// Leave the dead letters with a higher sequence, such as those that came after you looked, and the jobs
    /// that wait for room.
    through: Option<u64>,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`. The warnings name the limits and
    /// filters that may drop events.
    dry_run: Option<bool>,
}

/// Publish dead letters again on their channel
///
/// The status is 200 even if some are unknown or refused: look at `unknown` and `refused`.
#[utoipa::path(post, path = "/v1/channels/{channel}/dead-letters/replay", tag = "dead letters",
    request_body(content = ReplayRequest, description = "The dead letters."),
    responses((status = 200, description = "What became of them.", body = Answer<Warned<LettersTaken>>)))]
async fn replay_dead_letters(
    caller: Caller,
    Path(channel): Path<Name>,
    Json(body): Json<ReplayRequest>,
) -> Reply {
    let (to_all, through) = (body.to_all.unwrap_or(false), body.through.unwrap_or(Seq::MAX));
    let action = LetterAction::Replay { to_all, through };
    let filter = DeadLetterFilter::new(body.proxy, body.reason);
    let (admin, mut outlook) = (caller.admin(), Outlook::from(Forecast::default()));
    let named = body.seqs.as_ref().map(|seqs| seqs.len() as u64);
    outlook.warnings.add_all(replay_warnings(&admin, &channel, (&filter, named), to_all).await?);
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    let (head, taken) = split(apply(action, &admin, &channel, body.seqs, body.all, &filter).await?);
    ok(&with(&head, outlook.warnings.about(taken)))
}

/// The error of a request that has already taken `count` letters.
fn stopped((error, count): (AdminError, u64)) -> AdminError {
    match count {
        0 => error,
        _ => AdminError::Unknown {
            reason: format!("the request stopped after {count} dead letters: {error}"),
        },
    }
}

/// Either `seqs`, or any of `all`, `proxy` and `reason`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"seqs": [1, 2]})))]
struct DropRequest {
    /// The sequences of the dead letters.
    #[schema(max_items = 1000)]
    seqs: Option<Vec<u64>>,
    /// Every dead letter that exists when the request arrives.
    all: Option<bool>,
    /// Only the dead letters of this proxy.
    proxy: Option<Name>,
    /// Only those whose reason contains this text. It needs the right `consume`.
    reason: Option<String>,
    /// Keep the dead letters with a higher sequence, such as those that came after you looked.
    through: Option<u64>,
}

/// Delete dead letters
///
/// Jobs that waited for room become dead letters, and are not deleted: look at `new_letters` and `spent`.
#[utoipa::path(post, path = "/v1/channels/{channel}/dead-letters/drop", tag = "dead letters",
    request_body(content = DropRequest, description = "The dead letters."),
    responses((status = 200, description = "What became of them.", body = Answer<LettersTaken>)))]
async fn drop_dead_letters(
    caller: Caller,
    Path(channel): Path<Name>,
    Json(body): Json<DropRequest>,
) -> Reply {
    let filter = DeadLetterFilter::new(body.proxy, body.reason);
    let action = LetterAction::Drop { through: body.through.unwrap_or(Seq::MAX) };
    ok(&apply(action, &caller.admin(), &channel, body.seqs, body.all, &filter).await?)
}

async fn apply(
    action: LetterAction,
    admin: &Admin,
    channel: &Name,
    seqs: Option<Vec<Seq>>,
    all: Option<bool>,
    filter: &DeadLetterFilter,
) -> Result<Answer<LettersTaken>, ApiError> {
    let hint = r#"send {"seqs":[1,2]}, {"all":true}, or `proxy` and `reason` in place of `all`"#;
    match (seqs, all.unwrap_or(false) || !filter.is_empty()) {
        (Some(seqs), false) if seqs.len() as u64 > PAGE_MAX => {
            let message = format!("a request names at most {PAGE_MAX} dead letters");
            Err(ApiError::malformed(message).hint(hint))
        }
        (Some(seqs), false) => {
            let letters: SeqRanges = seqs.into_iter().filter(|seq| action.includes(*seq)).collect();
            let (head, done) = split(action.apply_to(admin, channel, &letters).await?);
            Ok(with(&head, done.into()))
        }
        (None, true) => Ok(action.apply_to_all(admin, channel, filter).await.map_err(stopped)?),
        _ => Err(ApiError::malformed("the body needs either `seqs` or `all`").hint(hint)),
    }
}
