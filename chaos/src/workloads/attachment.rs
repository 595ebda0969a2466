//! One client's attachment to a durable consumer, in push or pull mode.

use std::time::Duration;

use aqueduct::client::{
    Client, Delivery, LeaseTerms, Puller, Settler, SubscribeOptions, Subscriber,
};
use aqueduct::types::{Qos, QosKey, Rejection, Start, Subscription};

use super::operator::changes;
use super::supplier::valid;
use super::{ConsumerSpec, Mode};
use crate::history::Predicate;

/// A push or pull attachment to a durable consumer.
pub enum Attachment {
    Push(Subscriber),
    Pull(Puller, u32, LeaseTerms),
}

/// How long one pull waits for events.
const PULL_WAIT: Duration = Duration::from_millis(500);

/// A subscription to the events of all types that pass this filter.
pub fn subscription(filter: Option<&Predicate>) -> Subscription {
    Subscription::default().with_filter(filter.map(Predicate::to_string).as_deref())
}

impl Attachment {
    /// Creates the consumer as `spec` says, and attaches.
    pub async fn create(client: &Client, spec: &ConsumerSpec) -> Result<Attachment, Rejection> {
        // The invariants begin with these values, whichever defaults the cluster's protocol level has.
        let keys = [QosKey::ON_FILTER_ERROR, QosKey::REDELIVERY_DELAY_MAX];
        let mut qos = Qos::from(keys.map(|key| (key, 0)));
        qos.set(QosKey::ORDER_POLICY, QosKey::ORDER_POLICY.parse_value("fifo").unwrap_or(None));
        qos.apply(&changes(&spec.qos)?);
        Attachment::attach(client, spec, qos, subscription(spec.filter.as_ref())).await
    }

    /// Attaches to the consumer, however it is defined by now.
    pub async fn open(client: &Client, spec: &ConsumerSpec) -> Result<Attachment, Rejection> {
        Attachment::attach(client, spec, Qos::default(), Subscription::default()).await
    }

    async fn attach(
        client: &Client,
        spec: &ConsumerSpec,
        mut qos: Qos,
        types: Subscription,
    ) -> Result<Attachment, Rejection> {
        // The operator never changes these properties.
        qos.apply(&[
            (QosKey::ACK_WAIT, Some(spec.ack_wait_ms as i64)),
            (QosKey::MAX_DELIVERIES, Some(spec.max_deliveries.into())),
            (QosKey::MAX_IN_FLIGHT, Some(spec.max_in_flight.into())),
        ]);
        let options = SubscribeOptions {
            // The channel is empty then, so this means: whatever will be published.
            from: Start::All,
            qos,
            types,
            credit_events: spec.credit,
            ..SubscribeOptions::durable(valid(&spec.name)?)
        };
        let channel = valid(&spec.channel)?;
        Ok(match spec.mode {
            Mode::Push => Attachment::Push(client.subscribe(channel, options).await?),
            // A consumer that uses HTTP is only created here.
            Mode::Pull | Mode::HttpPull | Mode::Sqs | Mode::Webhook => {
                let terms = LeaseTerms::default().commit(spec.commit_leases);
                Attachment::Pull(client.puller(channel, options).await?, spec.credit, terms)
            }
        })
    }

    /// The next batch of deliveries, which may be empty in pull mode. Cancel-safe.
    pub async fn next(&mut self) -> Result<Vec<Delivery>, Rejection> {
        match self {
            Attachment::Push(subscriber) => subscriber.next_batch().await,
            Attachment::Pull(puller, max, terms) => {
                puller.fetch_with(*max, PULL_WAIT, *terms).await
            }
        }
    }

    pub fn settler(&self) -> Settler {
        match self {
            Attachment::Push(subscriber) => subscriber.settler(),
            Attachment::Pull(puller, ..) => puller.settler(),
        }
    }
}
