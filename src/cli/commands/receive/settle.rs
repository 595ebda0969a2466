//! `ack`, `nack` and `touch`: settle or renew a delivery by its token.

use std::time::Duration;

use serde_json::json;

use crate::args::{Common, Format, Nack, Token};
use crate::client::{self, Client, Settlements, Verdict};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{Code, Rejection, advice, limits};

/// The failure when settlements were sent and no confirmation came.
pub fn unconfirmed() -> Failure {
    Failure {
        exit: Exit::Unknown,
        code: "unconfirmed".into(),
        message: "the cluster did not confirm the acknowledgements in time".into(),
        hint: "whether they took effect is unknown; events may be delivered again".into(),
        pointer: None,
        cause: None,
        retryable: true,
    }
}

/// What is to become of a delivery.
enum Settlement<'a> {
    Verdict(Verdict),
    /// A nack with its delay and reason.
    Failure(Duration, &'a str),
    /// A touch with the lease's length.
    Lease(Duration),
}

/// Runs `ack`.
pub async fn ack(common: &Common, flags: &Token) -> Result<Exit, Failure> {
    settle(common, flags, Settlement::Verdict(Verdict::Ack), "acknowledged").await
}

/// Runs `nack`.
pub async fn nack(common: &Common, flags: &Nack) -> Result<Exit, Failure> {
    if let Some(reason) = flags.give_up.clone() {
        return settle(
            common,
            &flags.token,
            Settlement::Verdict(Verdict::Terminate { reason }),
            "given up",
        )
        .await;
    }
    let delay_ms = connect::seconds("--delay", flags.delay)?.as_millis() as u64;
    if delay_ms > limits::NACK_DELAY_MS_MAX {
        let most = limits::NACK_DELAY_MS_MAX / 1000;
        return Err(Failure::usage(format!("--delay is {most} seconds at most")));
    }
    let nack = match &flags.reason {
        Some(reason) => Settlement::Failure(Duration::from_millis(delay_ms), reason),
        None => Settlement::Verdict(Verdict::Nack { delay_ms }),
    };
    settle(common, &flags.token, nack, "given back").await
}

/// Runs `touch`.
pub async fn touch(
    common: &Common,
    flags: &Token,
    lease: Option<Duration>,
) -> Result<Exit, Failure> {
    let done = if lease == Some(Duration::ZERO) { "given back" } else { "has a new lease" };
    let touch = lease.map_or(Settlement::Verdict(Verdict::Touch), Settlement::Lease);
    settle(common, flags, touch, done).await
}

/// Checks that the token belongs to the named consumer.
async fn check_token_owner(
    common: &Common,
    flags: &Token,
    token: client::DeliveryToken,
) -> Result<(), Failure> {
    let answer = connect::admin(common)?.channel(&flags.channel).await?;
    let proxies = &answer.value.proxies;
    if proxies.iter().any(|p| p.name == flags.name && p.id == token.proxy) {
        return Ok(());
    }
    let is_earlier = proxies.iter().any(|p| p.name == flags.name && p.id > token.proxy);
    if is_earlier {
        let client = connect::client(common).await?;
        let asking =
            tokio::time::timeout(connect::timeout(common)?, client.ended_by_seek(token.proxy));
        if let Ok(Some(seek)) = asking.await {
            return Err(seek.into());
        }
    }
    let message = format!(
        "token {} does not belong to consumer '{}' of channel '{}'",
        flags.token, flags.name, flags.channel
    );
    let rejection = Rejection::new(Code::UnknownProxy, message);
    let hint = "give the channel and the --name that it was received with; a token from before a \
                restore or recovery is invalid";
    Err(rejection.hint(hint).into())
}

async fn settle(
    common: &Common,
    flags: &Token,
    settlement: Settlement<'_>,
    done: &str,
) -> Result<Exit, Failure> {
    let token: client::DeliveryToken = flags.token.parse().map_err(|e: client::TokenError| {
        Failure::usage(output::escape(&e.to_string())).hint(concat!(
            "copy it from what ",
            advice!(pull_manual),
            " prints"
        ))
    })?;
    check_token_owner(common, flags, token).await?;
    let client: Client = connect::client(common).await?;
    let settles =
        matches!(settlement, Settlement::Verdict(Verdict::Ack | Verdict::Terminate { .. }));
    let settling = async {
        let results = match settlement {
            Settlement::Verdict(verdict) => return client.settle_token(token, verdict).await,
            Settlement::Failure(delay, reason) => client.fail_tokens(&[token], delay, reason).await,
            Settlement::Lease(length) => client.touch_tokens(&[token], length).await,
        };
        let result: Result<(), _> = results.into_iter().collect();
        result.map(|()| Settlements { given: 1, confirmed: 1, ..Settlements::default() })
    };
    let outcome = tokio::time::timeout(connect::timeout(common)?, settling).await;
    let totals = outcome.map_err(|_| unconfirmed())??;
    // A late nack or touch is refused, so success means that it took effect. That does not hold for
    // tokens without a lease.
    let is_checked = token.lease.is_some();
    let changed = if settles { Some(totals.settled > 0) } else { is_checked.then_some(true) };
    let line = json!({"token": flags.token, "confirmed": totals.confirmed,
        "settled": totals.settled, "already": totals.already, "changed": changed});
    let token = &flags.token;
    match (common.output, changed, totals.last_already) {
        (Format::Table, Some(true), _) => output::say(format_args!("{token} {done}")),
        (Format::Table, None, _) => {
            output::say(format_args!("{token} {done}, if it was still in flight"));
        }
        (Format::Table, _, Some((_, Some(outcome)))) => {
            output::say(format_args!("{token} was settled before: {outcome}"));
        }
        (Format::Table, ..) => output::say(format_args!("{token} was settled before")),
        _ => output::say(line),
    }
    Ok(Exit::Ok)
}
