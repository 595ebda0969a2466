//! Deletes the texts in the leader's soft state that may quote an erased event.

use super::{Dispatcher, StateView};
use crate::leases::DELETED_TEXT;
use crate::types::{ChannelId, ProxyId};

impl Dispatcher {
    /// Deletes the reasons of failures and the errors of filters in a channel, which has these proxies. The reasons
    /// of pending jobs stay, because those jobs were not erased.
    pub fn delete_texts(&mut self, view: &impl StateView, channel: ChannelId, proxies: &[ProxyId]) {
        for proxy in proxies {
            self.failure_counts.delete_text(*proxy);
            if let Some(queue) = self.queues.get_mut(proxy) {
                queue.failures.delete_texts(|seq| view.is_pending(*proxy, seq));
                queue.filter.iter_mut().for_each(|filter| filter.delete_text());
            }
        }
        self.attempt_notes.delete_texts(view, channel);
        let filters = self.indexes.get_mut(&channel).map(|index| &mut index.filters);
        if let Some(error) = filters.and_then(|filters| filters.subscriber_errors.latest.as_mut()) {
            error.message = DELETED_TEXT.into();
        }
    }
}
