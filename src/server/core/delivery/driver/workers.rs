//! Names the workers of sessions, and tells them of suspects.

use super::Driver;
use crate::core::delivery::request::SessionId;
use crate::core::dispatch::{ConsumerKey, Delivery};
use crate::types::{Lease, ProxyId};
use crate::wire::Suspect;

impl Driver {
    /// Sets the words that name a session's client, before its first request.
    pub(crate) fn set_label(&mut self, session: SessionId, label: &str) {
        self.labels.insert(session, label.to_owned());
    }

    /// Announces a suspect among the events that a consumer is about to get. A push consumer hears only
    /// of its first, because a whole window of marks would overflow its outbox.
    pub(super) fn mark_suspect(&mut self, proxy: ProxyId, key: ConsumerKey, events: &[Delivery]) {
        let Some(event) = self.dispatcher.find_suspect(proxy, events) else { return };
        let Some(consumer) = self.consumers.get_mut(&key) else { return };
        if consumer.pulls || !consumer.had_suspect {
            consumer.had_suspect = true;
            let lease = Lease { tenure: self.tenure, delivery: event.delivery };
            self.tell(key, |handle| Suspect::new(handle, event.seq, lease).into());
        }
    }
}
