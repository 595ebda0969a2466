//! The metrics of webhooks. Only the leader has them, and its counters begin with its tenure.

use crate::adapters::webhook::Status;
use crate::support::metrics::Sample;

/// Adds the series of a webhook.
pub(super) fn metrics(status: &Status, sample: &mut Sample) {
    let labels = [("channel", status.channel.as_str()), ("consumer", status.proxy.as_str())];
    let help = "Requests of a webhook that were answered with 2xx.";
    sample.counter_of("webhook_delivered", help, &labels, status.delivered as f64);
    let help = "Requests of a webhook that got another answer, or none.";
    sample.counter_of("webhook_failed", help, &labels, status.failed as f64);
    let help = "Open requests of a webhook.";
    sample.gauge_of("webhook_requests", help, &labels, status.in_flight as f64);
    let labels = [labels[0], labels[1], ("state", status.state.as_str())];
    sample.gauge_of("webhook_state", "1 for the state that a webhook is in.", &labels, 1.0);
}
