//! What a proxy selects events by, and how far the leader has evaluated its filters.
//!
//! A proxy that never had a filter has no state here that is hashed or stored.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Proxy;
use crate::machine::Channel;
use crate::machine::state_hash::{self, HashKind};
use crate::types::{
    FilterErrors, Interest, Name, OnFilterError, ProxyId, Qos, QosKey, Seq, Side, Subscription,
};

/// The state of the filters of a proxy and its admin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContentFilter {
    /// The *filter revision*. It rises exactly when the patterns, the filters or `on_filter_error`
    /// change, and never repeats for one proxy.
    pub revision: u64,
    /// Unsettled events below this sequence have passed.
    pub watermark: Seq,
    /// What becomes of an event whose evaluation fails.
    pub on_error: OnFilterError,
    /// Whether that also holds for an event whose result is unknown.
    pub keeps_unknown: bool,
}

/// Everything that decides which events a proxy gets, with inherited values.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub interest: Interest,
    pub on_error: OnFilterError,
    pub keeps_unknown: bool,
}

/// The progress of evaluation under one filter revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    pub revision: u64,
    /// Errors below this sequence are counted.
    pub evaluated: Seq,
    pub watermark: Seq,
}

/// The replicated state of a proxy's filters, apart from their text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterState {
    /// `Some` while the proxy or its admin has a filter.
    pub marks: Option<Marks>,
    /// The errors of all filters that the proxy has had.
    pub errors: FilterErrors,
}

impl FilterState {
    pub fn is_empty(&self) -> bool {
        *self == FilterState::default()
    }

    /// This part of the state hash.
    pub fn hash(&self, proxy: ProxyId) -> u64 {
        if self.is_empty() { 0 } else { state_hash::of_value(HashKind::Filter, &(proxy, self)) }
    }
}

impl Marks {
    /// The marks of a filter that has evaluated nothing from `start` on.
    pub fn new(revision: u64, start: Seq) -> Marks {
        Marks { revision, evaluated: start, watermark: start }
    }
}

impl Channel {
    /// Whether somebody has set `on_filter_error` in `own`, for this consumer admin, or for the channel.
    pub fn chooses_on_filter_error(&self, admin: &Name, own: &Qos) -> bool {
        let is_set = |qos: &Qos| qos.value(QosKey::ON_FILTER_ERROR).is_some();
        let of_admin = self.admins().written(Side::Consumer, admin);
        is_set(own) || is_set(self.qos()) || of_admin.is_some_and(|admin| is_set(&admin.qos))
    }

    /// Whether the `order_policy` of this proxy is another than `any`.
    pub fn chooses_order(&self, proxy: &Proxy) -> bool {
        let admin = self.admins().written(Side::Consumer, proxy.admin());
        let of_admin = admin.and_then(|admin| admin.qos.value(QosKey::ORDER_POLICY));
        let own = proxy.qos().value(QosKey::ORDER_POLICY);
        own.or(of_admin).or(self.qos().value(QosKey::ORDER_POLICY)).is_some_and(|order| order != 0)
    }
}

impl Proxy {
    /// The state of its filters; `None` if neither it nor its admin has one.
    pub fn content_filter(&self) -> Option<ContentFilter> {
        let Marks { revision, watermark, .. } = self.filter.marks?;
        let Selection { on_error, keeps_unknown, .. } = *self.selection;
        Some(ContentFilter { revision, watermark, on_error, keeps_unknown })
    }

    /// The failed evaluations of all filters that it has had.
    pub fn filter_errors(&self) -> &FilterErrors {
        &self.filter.errors
    }

    /// The effective value of the QoS property `on_filter_error`.
    pub fn on_filter_error(&self) -> OnFilterError {
        self.selection.on_error
    }

    /// Whether somebody has set `on_filter_error` to keep events. It then also applies to unknown results.
    pub fn keeps_unknown(&self) -> bool {
        self.selection.keeps_unknown
    }

    /// Its selection under these inherited values, if that differs from the one that it has.
    pub(in crate::machine) fn changed_selection(
        &self,
        admin: Subscription,
        on_error: OnFilterError,
        is_chosen: bool,
    ) -> Option<Arc<Selection>> {
        let keeps_unknown = is_chosen && on_error != OnFilterError::Skip;
        let known = &self.selection;
        let is_same = known.on_error == on_error
            && known.keeps_unknown == keeps_unknown
            && known.interest.own == self.types
            && known.interest.admin == admin;
        let interest = || Interest { own: self.types.clone(), admin };
        (!is_same).then(|| Arc::new(Selection { interest: interest(), on_error, keeps_unknown }))
    }

    /// Starts a filter revision, under which every unsettled event is evaluated again. It is named
    /// by the proxy's revision, on which all nodes agree even if some have run an older build.
    pub(in crate::machine) fn begin_filter_revision(&mut self) {
        let has_filter = self.selection.interest.has_filter();
        self.filter.marks = has_filter.then(|| Marks::new(self.revision, self.start_seq));
    }
}
