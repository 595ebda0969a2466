//! Pulls and acknowledges over HTTP. Like the native client, it does not wait for the confirmation of
//! its acks before the next pull; that takes a second connection.

use anyhow::Result;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{Connection, Endpoint};
use crate::types::Name;

/// How long one pull waits for events.
const WAIT_MS: u32 = 5000;

#[derive(Deserialize)]
struct Pulled<'a> {
    #[serde(borrow)]
    deliveries: Vec<Delivery<'a>>,
}

#[derive(Deserialize)]
pub struct Delivery<'a> {
    token: &'a str,
    /// 1 for the first delivery of the event.
    pub delivery: u32,
    #[serde(borrow)]
    pub event: &'a RawValue,
}

#[derive(Deserialize)]
struct Settled {
    results: Vec<TokenResult>,
}

#[derive(Deserialize)]
struct TokenResult {
    ok: bool,
}

/// A consumer of an existing proxy.
pub struct Consumer {
    endpoint: Endpoint,
    path: String,
    pulling: Connection,
    settling: Connection,
}

impl Consumer {
    pub async fn connect(endpoint: &Endpoint, channel: &Name, proxy: &Name) -> Result<Consumer> {
        Ok(Consumer {
            endpoint: endpoint.clone(),
            path: format!("/v1/channels/{channel}/proxies/{proxy}"),
            pulling: endpoint.connect().await?,
            settling: endpoint.connect().await?,
        })
    }

    /// Pulls up to `batch` events at a time, shows them to `receive` and acknowledges them, until an
    /// error. Tells `confirmed` how many acks each answer confirms.
    pub async fn run(
        mut self,
        batch: u32,
        mut confirmed: impl FnMut(u64),
        mut receive: impl FnMut(&[Delivery]),
    ) -> Result<()> {
        let (pull_path, settle_path) = (self.path.clone() + "/pull", self.path + "/settle");
        let wanted = json!({ "max": batch, "wait_ms": WAIT_MS }).to_string();
        let (mut acks, mut unsettled) = (String::new(), 0);
        loop {
            let settle = async {
                if unsettled > 0 {
                    let body =
                        self.endpoint.send_json(&mut self.settling, &settle_path, &acks).await?;
                    let Settled { results } = serde_json::from_slice(&body)?;
                    confirmed(results.iter().filter(|result| result.ok).count() as u64);
                }
                anyhow::Ok(())
            };
            let pull = async {
                let body = self.endpoint.send_json(&mut self.pulling, &pull_path, &wanted).await?;
                let Pulled { deliveries } = serde_json::from_slice(&body)?;
                receive(&deliveries);
                let tokens: Vec<_> = deliveries.iter().map(|delivery| delivery.token).collect();
                let acks = format!("{{\"ack\":{}}}", serde_json::to_string(&tokens)?);
                anyhow::Ok((acks, tokens.len()))
            };
            (acks, unsettled) = tokio::try_join!(settle, pull)?.1;
        }
    }
}
