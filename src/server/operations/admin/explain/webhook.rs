//! The sentences about the webhook of a proxy.

use super::{count, time};
use crate::types::Timestamp;
use crate::wire::admin::{EventState, ProxyExplanation, WebhookAnswer, WebhookReport};

/// Adds a proxy's webhook to its explanation. `failure` is the last one of the event asked about.
///
/// The sentences have neither the URL nor the text of an answer: not every caller may see those.
/// [`crate::core::access::Visibility`] reduces them in the details.
pub(super) fn add(
    explanation: &mut ProxyExplanation,
    report: WebhookReport,
    failure: Option<&WebhookAnswer>,
) {
    if matches!(explanation.state, EventState::Waiting | EventState::InFlight) {
        explanation.reason.push_str(&sentences(&report, failure));
    }
    explanation.details.webhook = Some(Box::new(report));
}

/// Each sentence follows a space.
fn sentences(report: &WebhookReport, failure: Option<&WebhookAnswer>) -> String {
    let mut text = format!(" The webhook is {}", report.state);
    text += &report.reason.as_ref().map_or(".".into(), |reason| format!(": {reason}."));
    if let Some(at) = report.next_attempt_us {
        text += &format!(" Its next request is due at {}.", time(Timestamp(at)));
    }
    if let Some(answer) = failure {
        text += &format!(" The last request for this event {}.", result(answer));
    } else if let Some(answer) = &report.last_answer {
        text += &format!(" Its last request, for event {}, {}.", answer.seq, result(answer));
    }
    if report.other_consumers > 0 {
        let others = count(report.other_consumers, "other consumer");
        text += &format!(" Resuming it closes the {others} of the proxy.");
    }
    text
}

fn result(answer: &WebhookAnswer) -> String {
    let at = time(Timestamp(answer.at_us));
    match answer.status {
        Some(status) => format!("was answered with HTTP {status} at {at}"),
        None => format!("ended without an answer at {at}"),
    }
}
