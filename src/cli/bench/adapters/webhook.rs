//! The rate of a webhook to a receiver in this process, compared with publishing over HTTP and with
//! what the receiver can take.

use std::time::Instant;

use futures::future::try_join_all;

use super::{HTTP_SINGLE, SINGLE, publish_rate};
use crate::bench::harness::event;
use crate::bench::http::Receiver;
use crate::bench::ratios::{BODY_BYTES, Backlog, Comparison, Plan, expect};
use crate::bench::selection::until_settled;
use crate::server::webhook::limits::CONNECTIONS_EACH_MAX;
use crate::support::connect;
use crate::support::exit::Failure;

pub(super) async fn measure(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let (receiver, bench) = (Receiver::start().await?, Receiver::cluster(plan).await?);
    let backlog = Backlog::fill(bench, &[event(BODY_BYTES)?], plan.scaled(SINGLE)).await?;
    let (mut published, mut received, mut posted) = (Vec::new(), Vec::new(), Vec::new());
    for side in plan.turns() {
        if side == 0 {
            published.push(publish_rate(plan, &backlog.bench, HTTP_SINGLE, SINGLE).await?);
            received.push(receiver_rate(&receiver, backlog.count).await?);
        } else {
            posted.push(webhook_rate(&backlog, &receiver).await?);
        }
    }
    let row = |name, aim, label, baseline| {
        Comparison::new((name, "events/s", aim), [label, "webhook"], [baseline, posted.clone()])
    };
    Ok(vec![
        row("webhook", "at least 0.25", "HTTP publishing", published),
        row("webhook_receiver", "1, or else the row above", "receiver alone", received),
    ])
}

/// Has a new webhook post the whole backlog. Returns events per second, until all are settled.
async fn webhook_rate(backlog: &Backlog, receiver: &Receiver) -> Result<f64, Failure> {
    let Backlog { bench, channel, count } = backlog;
    let (admin, started) = (connect::admin(&bench.common)?, Instant::now());
    let name = receiver.add_webhook(&admin, channel, 0).await?;
    until_settled(&admin, (channel, std::slice::from_ref(&name)), 0, &mut || ()).await?;
    let elapsed = started.elapsed();
    expect("received", receiver.take_count(), *count)?;
    backlog.remove(&name).await?;
    Ok(*count as f64 / elapsed.as_secs_f64())
}

/// Posts about `count` requests over as many connections as a webhook has. Returns their rate.
async fn receiver_rate(receiver: &Receiver, count: u64) -> anyhow::Result<f64> {
    let request = receiver.endpoint.post_json("/", &format!("\"{}\"", "x".repeat(BODY_BYTES)));
    let post = async |_| {
        let mut connection = receiver.endpoint.connect().await?;
        for _ in 0..count.div_ceil(CONNECTIONS_EACH_MAX as u64) {
            connection.exchange(request.as_bytes()).await?.success()?;
        }
        anyhow::Ok(())
    };
    let started = Instant::now();
    try_join_all((0..CONNECTIONS_EACH_MAX).map(&post)).await?;
    Ok(receiver.take_count() as f64 / started.elapsed().as_secs_f64())
}
