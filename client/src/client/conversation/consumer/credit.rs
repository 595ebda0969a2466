//! The credit of a push consumer: how much the server may send, and when taken events make room for more.

use super::{AttachState, Consumer, Mode};
use crate::client::SubscribeOptions;
use crate::types::limits;
use crate::wire::{Credit, Delivery};

impl Consumer {
    pub(super) fn return_credit(&mut self, delivery: &Delivery) {
        self.taken_events += 1;
        self.return_bytes(delivery.event.len() as u64);
    }

    pub(super) fn return_bytes(&mut self, bytes: u64) {
        let kept = bytes.min(self.excess_bytes);
        self.excess_bytes -= kept;
        self.taken_bytes += bytes - kept;
    }

    /// Changes the credit in bytes. Credit that was granted is not returned until it is used.
    pub(in crate::client) fn set_credit_bytes(&mut self, bytes: u64) {
        let bytes = bytes.clamp(1, limits::CREDIT_BYTES_MAX);
        let before = std::mem::replace(&mut self.options.credit_bytes, bytes);
        self.excess_bytes += before.saturating_sub(bytes);
        self.return_bytes(bytes.saturating_sub(before));
    }

    /// Shrinks the credit, as far as it has not been granted, to the `wanted` events that the
    /// application will still take.
    pub(in crate::client) fn stop_after(&mut self, wanted: u64) {
        let wanted_now = u32::try_from(wanted).unwrap_or(u32::MAX);
        let excess = self.options.credit_events.saturating_sub(wanted_now).min(self.taken_events);
        self.options.credit_events -= excess;
        self.taken_events -= excess;
        self.wanted = Some(wanted);
    }

    /// From now on, returns the credit of taken events only at [`Self::release_credit`].
    pub(in crate::client) fn withhold_credit(&mut self) {
        self.withheld.get_or_insert(0);
    }

    /// Returns the withheld credit, and whether there was any.
    pub(in crate::client) fn release_credit(&mut self) -> bool {
        let released = self.withheld.as_mut().map_or(0, std::mem::take);
        self.taken_events += released;
        self.wanted.into_iter().for_each(|wanted| self.stop_after(wanted));
        released > 0
    }

    /// Credit is returned once half the window is used, or too little is left for the largest
    /// event. The latter would always hold for a plain subscriber with a small window, of which a
    /// client may have hundreds. The server overdraws the window instead.
    pub(super) fn is_credit_due(&self) -> bool {
        let SubscribeOptions { credit_events, credit_bytes, .. } = self.options;
        let is_small = self.options.name.is_none() && credit_bytes <= self.event_bytes_max;
        self.taken_events >= credit_events.div_ceil(2)
            || self.taken_bytes >= credit_bytes.div_ceil(2)
            || (!is_small && self.taken_bytes.saturating_add(self.event_bytes_max) >= credit_bytes)
    }

    /// The credit to return now, if enough has accumulated.
    pub fn credit(&mut self, consumer: u32, event_bytes_max: u64) -> Option<Credit> {
        self.event_bytes_max = event_bytes_max;
        let nothing = self.taken_events == 0 && self.taken_bytes == 0;
        let pushed = self.attach_state == AttachState::Attached && self.mode == Mode::Push;
        if nothing || !pushed || self.is_draining || !self.is_credit_due() {
            return None;
        }
        // A full window overdrawn by its last event is more than one message may grant.
        let events = self.taken_events.min(limits::CREDIT_EVENTS_MAX);
        let bytes = self.taken_bytes.min(limits::CREDIT_BYTES_MAX);
        (self.taken_events, self.taken_bytes) =
            (self.taken_events - events, self.taken_bytes - bytes);
        Some(Credit { consumer, events, bytes })
    }
}
