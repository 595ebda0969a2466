//! [`Queue`]: a proxy with its settings, and the node's short memory of those.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::address::Address;
use super::error::{Kind, no_queue};
use super::{Call, Result};
use crate::adapters::http::limits;
use crate::core::access::Need;
use crate::types::{Name, ProxyId, ProxyQos, Qos, QosKey, Side};

/// How long sending and receiving use the settings that they have looked up.
const AGE_MAX: Duration = Duration::from_secs(2);
/// Begins the labels that hold attributes. SQS refuses tags that begin so.
pub const LABEL_PREFIX: &str = "aws:";

#[derive(Debug)]
pub struct Queue {
    pub address: Address,
    pub id: ProxyId,
    pub qos: ProxyQos,
    pub dead_letter_channel: Option<Name>,
    /// The channel's `start_delay`, in milliseconds.
    pub start_delay_ms: u64,
    /// Whether the channel has no other proxy.
    pub is_alone: bool,
    /// All labels of the channel.
    pub labels: BTreeMap<String, String>,
}

impl Queue {
    /// Clients tell a FIFO queue by its name, so order by key alone does not make one.
    pub fn is_fifo(&self) -> bool {
        self.qos.by_key && self.address.name().as_str().ends_with(".fifo")
    }

    /// An attribute that is kept in a label.
    pub fn stored(&self, name: &str) -> Option<&str> {
        self.labels.get(&label_key(&self.address, name)).map(String::as_str)
    }
}

/// The key of the label that keeps an attribute of this queue.
pub fn label_key(address: &Address, attribute: &str) -> String {
    [LABEL_PREFIX, address.proxy.as_str(), ":", attribute].concat()
}

/// A queue, and when its lookup began. It is locked during a lookup, which waiting requests then share.
type Slot = Arc<tokio::sync::Mutex<Option<(Arc<Queue>, Instant)>>>;

/// The queues that this node has used lately, and when it last dropped the others.
#[derive(Default)]
struct Known(Mutex<(BTreeMap<Address, Slot>, Option<Instant>)>);

impl Known {
    fn slot(&self, address: &Address) -> Slot {
        let (slots, swept) = &mut *self.0.lock();
        if let Some(slot) = slots.get(address) {
            return slot.clone();
        }
        let is_recent = |time: &Instant| time.elapsed() < AGE_MAX;
        if !swept.as_ref().is_some_and(is_recent) {
            let is_kept = |slot: &Slot| match slot.try_lock() {
                Ok(known) => known.as_ref().is_some_and(|(_, asked)| is_recent(asked)),
                Err(_) => true,
            };
            slots.retain(|_, slot| is_kept(slot));
            *swept = Some(Instant::now());
        }
        slots.entry(address.clone()).or_default().clone()
    }
}

impl Call {
    /// The queue as it was at most [`AGE_MAX`] ago, for a caller that meets `need`. That it does not
    /// exist is never remembered.
    pub async fn recent(&self, address: &Address, need: Need<'_>) -> Result<Arc<Queue>> {
        self.find(address, need, AGE_MAX).await.map_err(|why| self.with_account_hint(address, why))
    }

    /// The queue as it is now, for a caller that meets `need`.
    pub async fn current(&self, address: &Address, need: Need<'_>) -> Result<Arc<Queue>> {
        self.find(address, need, Duration::ZERO)
            .await
            .map_err(|why| self.with_account_hint(address, why))
    }

    /// Makes this node look the queue up again, after a change.
    pub fn forget(&self, address: &Address) {
        self.caller.api().state::<Known>().0.lock().0.remove(address);
    }

    async fn find(&self, address: &Address, need: Need<'_>, age: Duration) -> Result<Arc<Queue>> {
        self.caller.require(need).await?;
        let (slot, wanted) = (self.caller.api().state::<Known>().slot(address), Instant::now());
        let found = async {
            let mut known = slot.lock().await;
            if let Some((queue, _)) = known.as_ref().filter(|(_, asked)| *asked + age > wanted) {
                return Ok(queue.clone());
            }
            *known = None;
            // Boxed, so that the admin client does not add to the size of every request.
            let (asked, queue) = (Instant::now(), Box::pin(self.look_up(address)).await?);
            Ok(known.insert((Arc::new(queue), asked)).0.clone())
        };
        let late = |_| Err(Kind::Unavailable.says("No leader has answered. Try again."));
        timeout(limits::WAIT_MAX, found).await.unwrap_or_else(late)
    }

    async fn look_up(&self, address: &Address) -> Result<Queue> {
        let (admin, name) = (self.caller.admin(), &address.channel);
        let (channel, labels) = tokio::join!(admin.channel(name), admin.labels(name));
        let (labels, channel) = (labels?.value.labels, channel?.value);
        let proxy = channel.proxies.iter().find(|proxy| proxy.name == address.proxy);
        let proxy = proxy.ok_or_else(no_queue)?;
        let (group, unset) = (channel.admin(Side::Consumer, &proxy.admin), Qos::default());
        let qos = ProxyQos::new(&proxy.qos, group.map_or(&unset, |admin| &admin.qos), &channel.qos);
        Ok(Queue {
            address: address.clone(),
            id: proxy.id,
            qos: ProxyQos { max_deliveries: proxy.max_deliveries, ..qos },
            dead_letter_channel: proxy.qos.dead_letter_channel().cloned(),
            start_delay_ms: QosKey::START_DELAY.resolve(&[&channel.qos]).unsigned_abs(),
            is_alone: channel.proxies.len() == 1,
            labels,
        })
    }
}
