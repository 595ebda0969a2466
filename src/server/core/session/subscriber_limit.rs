//! `MaxConsumers` (OMG 1.1, 2.5.7): how many consumers a channel may have at a time.
//!
//! A durable proxy counts as one consumer for as long as it exists, however many clients share it.
//! A plain subscriber counts while it is connected. Connections are not replicated, so the leader
//! counts subscribers here.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::view::ConsumerLimitView;
use crate::types::{ChannelId, Code, Rejection};

/// The plain subscribers of each channel; cheap to clone, and shared by all sessions of a node.
#[derive(Debug, Clone, Default)]
pub struct SubscriberCount(Arc<Mutex<BTreeMap<ChannelId, Weak<()>>>>);

/// A subscriber counts until this is dropped.
#[derive(Debug)]
pub(super) struct SubscriberPermit {
    _counted: Arc<()>,
}

impl SubscriberCount {
    /// Admits a subscriber if the limit allows it. `None` means no limit.
    pub(super) fn join(
        &self,
        channel: ChannelId,
        limit: Option<ConsumerLimitView>,
    ) -> Result<SubscriberPermit, Rejection> {
        let mut channels = self.0.lock();
        let counted = channels.get(&channel).and_then(Weak::upgrade).unwrap_or_else(|| {
            channels.retain(|_, counted| counted.strong_count() > 0);
            let first = Arc::new(());
            channels.insert(channel, Arc::downgrade(&first));
            first
        });
        let others = Arc::strong_count(&counted) as u64 - 1;
        if let Some(ConsumerLimitView { max, proxies }) = limit
            && proxies + others >= max
        {
            let message = format!(
                "the channel has {proxies} durable and {others} plain consumers of {max} (max_consumers)"
            );
            let hint = "wait until one has left, delete a proxy, or raise max_consumers";
            return Err(Rejection::new(Code::TooManyProxies, message).hint(hint));
        }
        Ok(SubscriberPermit { _counted: counted })
    }
}
