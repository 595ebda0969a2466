//! `bench publish --channels`: each event goes to the next of many channels. The number of events in
//! flight is the same as with one channel.

use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use futures::future::{join_all, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use indicatif::ProgressBar;

use super::figures::{Figures, record};
use super::goal::Goal;
use super::harness::{BenchCluster, SHORT_HISTORY};
use super::loops::{Loop, Outcome};
use super::publish::{PROXIES_AT_ONCE, create_proxy, open, timed};
use crate::args::BenchSupply;
use crate::client::Publisher;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::limits::{ADMIN_REQUESTS_MAX, LANES_PER_SESSION_MAX};
use crate::types::{EventBytes, Name, Start, Subscription};

/// Lanes that a connection opens concurrently.
const OPENED_AT_ONCE: usize = 128;

/// Refuses flags that do not go with this number of channels.
pub fn check(flags: &BenchSupply, channels: u64) -> Result<(), Failure> {
    let for_one_channel = [
        (flags.proxies.is_some_and(|count| count > 0), "--proxies"),
        (flags.content.filter.is_some(), "--filter"),
        (flags.access.as_user, "--as-user"),
        (flags.access.is_http(), "--via http"),
    ];
    if let Some((_, flag)) = for_one_channel.iter().find(|(is_given, _)| *is_given && channels > 1)
    {
        return Err(Failure::usage(format!("{flag} works with one channel only"))
            .hint(format!("leave out {flag} or --channels")));
    }
    let needed = (channels as usize).div_ceil(LANES_PER_SESSION_MAX);
    if flags.connections.max(1) < needed {
        let message = format!("a connection can publish to {LANES_PER_SESSION_MAX} channels");
        return Err(Failure::usage(message).hint(format!("use --connections {needed} or more")));
    }
    Ok(())
}

/// Measures publishing to the existing channel of `flags` and to new ones, `channels` in all.
pub async fn measure(
    bench: &BenchCluster,
    flags: &BenchSupply,
    channels: u64,
) -> Result<Figures, Failure> {
    let admin = connect::admin(&bench.common)?;
    let mut names = vec![flags.target.channel.clone()];
    let mut proxies = Vec::new();
    let measuring = async {
        create_channels(&admin, channels - 1, &mut names).await?;
        if flags.proxy_count() > 0 {
            for some in names.chunks(PROXIES_AT_ONCE) {
                let each = some
                    .iter()
                    .map(|name| create_proxy(&admin, name, Start::New, Subscription::default()));
                proxies.extend(try_join_all(each).await?);
            }
        }
        let loops = connect_loops(bench, flags, &names).await?;
        timed(bench, flags, loops, async |_| Ok(())).await
    };
    let figures = measuring.await;
    if bench.cluster.is_none() {
        // The cluster is not ours, and its number of channels is limited.
        if let Some(proxy) = proxies.first() {
            admin.remove_proxy(&flags.target.channel, proxy).await?;
        }
        for some in names[1..].chunks(ADMIN_REQUESTS_MAX) {
            try_join_all(some.iter().map(|name| admin.remove_channel(name))).await?;
        }
    }
    figures
}

/// Creates channels with unique names. Adds each to `created`, even if another fails.
pub async fn create_channels(
    admin: &connect::Admin,
    count: u64,
    created: &mut Vec<Name>,
) -> Result<(), Failure> {
    let run = fastrand::u32(..);
    let names: Result<Vec<_>, _> = (0..count).map(|n| super::channels::name(run, n)).collect();
    for some in names?.chunks(ADMIN_REQUESTS_MAX) {
        let qos = SHORT_HISTORY.into_iter().collect();
        let answers = join_all(some.iter().map(|name| admin.create_channel_with(name, &qos))).await;
        let made = some.iter().zip(&answers).filter(|(_, answer)| answer.is_ok());
        created.extend(made.map(|(name, _)| name.clone()));
        answers.into_iter().try_for_each(|answer| answer.map(drop))?;
    }
    Ok(())
}

/// Gives each connection its share of the channels, and at least one.
async fn connect_loops(
    bench: &BenchCluster,
    flags: &BenchSupply,
    channels: &[Name],
) -> Result<Vec<Loop>, Failure> {
    let (connections, window, events) = (flags.connections.max(1), flags.window(), flags.events()?);
    let mut loops: Vec<Loop> = Vec::new();
    for number in 0..connections {
        let all = channels.iter().cycle().take(channels.len().max(connections));
        let share: Vec<&Name> = all.skip(number).step_by(connections).collect();
        let (client, mut lanes) = (bench.client().await?, Vec::new());
        for some in share.chunks(OPENED_AT_ONCE) {
            lanes.extend(try_join_all(some.iter().map(|name| open(&client, name, window))).await?);
        }
        let events = events.clone();
        loops.push(Box::new(move |goal, bar| {
            tokio::spawn(spread_loop(lanes, events, window as u64, goal, bar))
        }));
    }
    Ok(loops)
}

/// Keeps `window` events in flight over all lanes until the goal is reached, or a lane fails.
async fn spread_loop(
    lanes: Vec<Publisher>,
    events: Arc<[EventBytes]>,
    window: u64,
    goal: Arc<Goal>,
    bar: ProgressBar,
) -> Outcome {
    let (mut outcome, mut receipts, mut number) = (Outcome::empty(), FuturesUnordered::new(), 0);
    loop {
        let in_flight = receipts.len() as u64;
        let (more, sent) = (goal.take(window - in_flight, in_flight).await, Instant::now());
        for _ in 0..more {
            let (lane, event) = (&lanes[number % lanes.len()], &events[number % events.len()]);
            number += 1;
            let Ok(receipt) = lane.send(event.clone()).await else {
                outcome.errors += in_flight + more;
                return outcome;
            };
            receipts.push(receipt.map(move |answer| answer.map(|_| sent)));
        }
        // All answers that have arrived are taken together, as those of one lane are.
        let mut arrived = (&mut receipts).ready_chunks(window as usize);
        let Some(answers) = tokio::task::unconstrained(arrived.next()).await else {
            return outcome;
        };
        bar.inc(answers.len() as u64);
        let now = Instant::now();
        for answer in answers {
            match answer {
                Ok(sent) => record(&mut outcome.latencies, now - sent, 1),
                Err(_) => outcome.errors += 1,
            }
        }
    }
}
