//! The actors that use HTTP: suppliers, pulling clients and the receivers of webhooks.
//!
//! They need real nodes and tokio's runtime. Their records differ from those of native clients where
//! HTTP promises something else:
//!
//! - An event has no lane. Its id makes a repeat harmless, which `one-sequence` judges.
//! - A delivery names no lane and no tenure, so its order is not judged.
//! - SQS tells a supplier neither the sequence nor whether it has sent a repeat. It marks a repeated
//!   delivery only by its count.
//! - A receiver never learns whether its answer was committed: its `Settle` has no `Settled`.

mod nodes;
mod puller;
mod receiver;
mod sqs;
mod supplier;

use aqueduct::transport::Network;
use aqueduct::unstable::env::TokioRuntime;
use base64::prelude::*;
use serde::Deserialize;
use serde_json::Value;

pub use nodes::{Message, Nodes};
pub use puller::HttpPuller;
pub use receiver::Receiver;
pub use supplier::HttpSupplier;

use super::ConsumerSpec;
use crate::history::{What, body};

type Actor = super::actor::Actor<Network, TokioRuntime>;

/// What HTTP tells a consumer about a delivery.
#[derive(Deserialize)]
struct Delivery {
    seq: u64,
    /// How often the event has been delivered.
    delivery: u32,
    maybe_redelivered: bool,
    /// A CloudEvent.
    event: Value,
}

impl Delivery {
    /// Records the delivery, and the lease that a leader of this tenure has granted.
    fn record(&self, actor: &Actor, spec: &ConsumerSpec, tenure: u64) {
        actor.record(self.delivered(spec));
        if let Some(kind) = spec.lease_kind() {
            let (consumer, seq, delivery) = (spec.name.clone(), self.seq, self.delivery);
            actor.record(What::Leased { consumer, seq, tenure, delivery, kind });
        }
    }

    fn delivered(&self, spec: &ConsumerSpec) -> What {
        // A body that cannot be read is empty, which `nothing-invented` reports.
        let body = self.event["data_base64"].as_str().map(|text| BASE64_STANDARD.decode(text));
        let body = body.and_then(Result::ok).unwrap_or_default();
        What::Delivered {
            consumer: spec.name.clone(),
            channel: spec.channel.clone(),
            seq: self.seq,
            lane: 0,
            number: 0,
            event: body::event(&body),
            digest: body::digest(&body),
            delivery: self.delivery,
            marked: self.delivery > 1 || self.maybe_redelivered,
            tenure: 0,
            accepted_us: 0,
            fencing: 0,
        }
    }
}

fn proxy_path(spec: &ConsumerSpec) -> String {
    format!("/v1/channels/{}/proxies/{}", spec.channel, spec.name)
}
