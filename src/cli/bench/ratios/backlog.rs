//! A backlog that is published once and consumed in every turn.

use std::time::Instant;

use indicatif::ProgressBar;

use super::expect;
use crate::bench::consume::{fill_from, push, until_confirmed};
use crate::bench::harness::{BenchCluster, consumer};
use crate::client::SubscribeOptions;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{EventBytes, Name, Qos, QosKey, Start, Subscription, limits};

/// A cluster whose channel keeps a number of events as history, for new proxies to start on.
pub struct Backlog {
    pub bench: BenchCluster,
    pub channel: Name,
    pub count: u64,
}

impl Backlog {
    /// The name of the channel.
    pub fn channel() -> Result<Name, Failure> {
        Ok(Name::new("backlog").map_err(anyhow::Error::from)?)
    }

    /// Creates the channel and publishes `count` events, cycling through `events`.
    pub async fn fill(
        bench: BenchCluster,
        events: &[EventBytes],
        count: u64,
    ) -> Result<Backlog, Failure> {
        let channel = Backlog::channel()?;
        let all = [QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES, QosKey::MAX_QUEUE_BYTES]
            .map(|property| (property, Some(1 << 40)));
        connect::admin(&bench.common)?.create_channel_with(&channel, &Qos::from_iter(all)).await?;
        fill_from(&connect::client(&bench.common).await?, &channel, events, count).await?;
        Ok(Backlog { bench, channel, count })
    }

    /// Consumes all events with a new proxy, whose creation is timed too. Returns events per second.
    pub async fn consume(&self, filter: Option<&str>) -> Result<f64, Failure> {
        let options = SubscribeOptions {
            from: Start::All,
            types: Subscription::default().with_filter(filter),
            credit_events: limits::CREDIT_EVENTS_MAX,
            credit_bytes: limits::CREDIT_BYTES_MAX,
            ..consumer(Qos::default())?
        };
        let (client, bar) = (self.bench.client().await?, ProgressBar::hidden());
        let started = Instant::now();
        let subscriber = client.subscribe(self.channel.clone(), options.clone()).await?;
        let tasks = [tokio::spawn(push(subscriber, bar.clone()))];
        let confirmed = until_confirmed(&bar, self.count, &tasks).await;
        let elapsed = started.elapsed();
        tasks[0].abort();
        // The task that counts confirmations would keep the connection open.
        client.close();
        expect("consumed", confirmed, self.count)?;
        for name in options.name.iter() {
            self.remove(name).await?;
        }
        Ok(self.count as f64 / elapsed.as_secs_f64())
    }

    /// Removes a proxy of the channel.
    pub async fn remove(&self, proxy: &Name) -> Result<(), Failure> {
        connect::admin(&self.bench.common)?.remove_proxy(&self.channel, proxy).await?;
        Ok(())
    }
}
