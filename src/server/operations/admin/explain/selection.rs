//! How an event matches a proxy's current subscription, and the sentence that says why it does not.

use std::time::{Duration, Instant};

use super::facts::ProxyFacts;
use crate::core::filter::{Cause, Exclusion, Origin, Selector, ShownValue, Subject};
use crate::operations::admin::scan::is_delivered;
use crate::types::{EventBytes, Seq};
use crate::wire::admin::MismatchReport;

/// After this time no further proxy's filter is evaluated for one request.
const EVALUATION_TIME_MAX: Duration = Duration::from_secs(2);

/// How an event matches a proxy's current subscription.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Selection {
    /// The proxy wants the event, perhaps only because `on_filter_error` is `deliver`.
    Wanted,
    Excluded(Exclusion),
    /// The event was not evaluated. The text is a clause that says why.
    Unknown(String),
}

impl Selection {
    /// An exclusion quotes an event that the proxy's consumers do not get.
    pub(super) fn hide_values(&mut self) {
        if matches!(self, Selection::Excluded(_)) {
            let why = "the details need the right `consume` on the whole channel";
            *self = Selection::Unknown(why.into());
        }
    }
}

/// Evaluates the event for each proxy. `event` is the event, or a clause that says why it is missing.
pub(super) fn evaluate(
    proxies: &[ProxyFacts],
    origin: &Origin,
    seq: Seq,
    event: &Result<EventBytes, String>,
) -> Vec<Selection> {
    let began = Instant::now();
    let subject = event.as_ref().map(|event| Subject::new(event, origin, seq));
    let select = |proxy: &ProxyFacts| match &subject {
        _ if proxy.interest.is_whole() => Selection::Wanted,
        Err(why) => Selection::Unknown(why.to_string()),
        Ok(_) if !proxy.needs_evaluation() => Selection::Unknown("it was not evaluated".into()),
        Ok(_) if began.elapsed() > EVALUATION_TIME_MAX => Selection::Unknown(
            "there was no time to evaluate it for all proxies; ask for this one with --proxy"
                .into(),
        ),
        Ok(subject) => {
            let interest = proxy.interest.clone();
            match Selector::of_proxy(interest, proxy.on_error, proxy.keeps_unknown).explain(subject)
            {
                Ok(Some(found)) if !is_delivered(&found, proxy.on_error) => {
                    Selection::Excluded(found)
                }
                Ok(_) => Selection::Wanted,
                Err(error) => Selection::Unknown(format!("the filter is invalid: {error}")),
            }
        }
    };
    proxies.iter().map(select).collect()
}

/// Whether the filter failed, as opposed to being false.
pub(super) fn is_error(exclusion: &Exclusion) -> bool {
    matches!(&exclusion.cause, Cause::Filter(mismatch) if mismatch.error.is_some())
}

/// The cause of an exclusion as a stable word.
pub(super) fn cause(exclusion: &Exclusion) -> &'static str {
    match exclusion.cause {
        Cause::Type(_) => "type",
        Cause::Filter(_) if is_error(exclusion) => "filter_error",
        Cause::Filter(_) => "filter",
    }
}

/// The sentence about an exclusion, and its details.
pub(super) fn describe(proxy: &ProxyFacts, exclusion: &Exclusion) -> (String, MismatchReport) {
    let mut report = MismatchReport::default();
    report.admin = exclusion.of_admin.then(|| proxy.admin.clone());
    let (owner, subscription) = match exclusion.of_admin {
        true => (format!("admin '{}'", proxy.admin), &proxy.interest.admin),
        false => ("the proxy".to_string(), &proxy.interest.own),
    };
    let sentence = match &exclusion.cause {
        Cause::Type(of) => {
            report.part = subscription.to_string();
            let untyped = of.borrow().is_empty();
            report.values.insert("type".into(), (!untyped).then(|| of.to_string()).into());
            match untyped {
                true => format!("It has no type, and {owner} subscribes to {subscription}."),
                false => format!("Its type is {of}, and {owner} subscribes to {subscription}."),
            }
        }
        Cause::Filter(mismatch) => {
            report.filter = subscription.filter().map(str::to_string);
            report.part = mismatch.part.clone();
            let values = mismatch.values.iter();
            report.values = values.map(|(name, value)| (name.clone(), json(value))).collect();
            report.error = mismatch.error.as_ref().map(|error| error.kind().to_string());
            format!("It does not pass the current filter of {owner}, because {mismatch}.")
        }
    };
    (sentence, report)
}

/// A value as JSON: `null` if it is missing, and a text if JSON cannot express it.
fn json(value: &Option<ShownValue>) -> serde_json::Value {
    let as_text = |_| value.as_ref().map(ShownValue::to_string).into();
    serde_json::to_value(value).unwrap_or_else(as_text)
}
