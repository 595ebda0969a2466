//! The metrics of filters. A proxy that has no filter and no errors has no series.

use std::collections::BTreeMap;

use crate::core::machine::{Machine, Proxy};
use crate::operations::admin::unevaluated;
use crate::support::metrics::Sample;
use crate::types::{ChannelId, FilterErrors};

/// Adds the series of a durable proxy.
pub(super) fn proxy_metrics(
    machine: &Machine,
    proxy: &Proxy,
    labels: [(&'static str, &str); 2],
    sample: &mut Sample,
) {
    let errors = proxy.filter_errors();
    if proxy.content_filter().is_none() && errors.count == 0 {
        return;
    }
    unevaluated_metric(labels, unevaluated(machine, proxy), sample);
    let help = "Events for which a durable consumer's filter failed.";
    sample.counter_of("filter_errors", help, &labels, errors.count as f64);
    if let Some(latest) = &errors.latest {
        // The message would make a series for each error; the kinds are few.
        let labels = [labels[0], labels[1], ("kind", latest.kind.as_str())];
        let help = "The latest event for which a durable consumer's filter failed.";
        sample.gauge_of("filter_latest_error_seq", help, &labels, latest.seq as f64);
    }
}

pub(super) fn unevaluated_metric(
    labels: [(&'static str, &str); 2],
    events: u64,
    sample: &mut Sample,
) {
    let help = "Pending events that a durable consumer's filter has not evaluated.";
    sample.gauge_of("filter_unevaluated", help, &labels, events as f64);
}

/// Adds the series of each channel's plain subscribers.
pub(super) fn subscriber_metrics(
    machine: &Machine,
    errors: &BTreeMap<ChannelId, FilterErrors>,
    sample: &mut Sample,
) {
    for (channel, errors) in errors {
        let Some(channel) = machine.channel(*channel) else { continue };
        let channel = ("channel", channel.name().as_str());
        let help = "Failed evaluations of the filters of plain subscribers.";
        sample.counter_of("subscriber_filter_errors", help, &[channel], errors.count as f64);
        if let Some(latest) = &errors.latest {
            let labels = [channel, ("kind", latest.kind.as_str())];
            let help = "The latest event for which a plain subscriber's filter failed.";
            sample.gauge_of("subscriber_filter_latest_error_seq", help, &labels, latest.seq as f64);
        }
    }
}
