//! What a list of changes to definitions would lose or stop.

use serde::{Deserialize, Serialize};

use super::digits::grouped;
use super::{Name, Rejection};

/// What is lost or stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LossKind {
    /// Events that a consumer has not settled.
    Pending,
    /// Events that are retained for a replay.
    History,
    /// Dead letters.
    DeadLetters,
    /// The last events of subjects.
    LastValues,
    /// Clients that are attached now.
    Workers,
    /// A webhook whose owner loses a right.
    Webhook,
    /// A `dead_letter_channel` or a schedule that goes on after a user has lost the right to set it.
    Route,
    /// The `loss_protection` or `deletion_protection` of a channel.
    Protection,
    /// A kind that a later release has added.
    #[serde(other)]
    Other,
}

/// One loss in a [`Forecast`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ExpectedLoss {
    /// What is lost or stopped.
    pub kind: LossKind,
    /// Its channel. The connections of a user have none.
    pub channel: Option<Name>,
    /// The proxy, schedule, bridge or user, unless the loss is that of the whole channel.
    pub name: Option<Name>,
    /// The number of events, unless it is unknown.
    pub events: Option<u64>,
    /// Whether exactly that many are lost. Otherwise it is the most that can be.
    pub exact: bool,
    /// The loss as a sentence.
    pub message: String,
    /// The index of the change that causes it.
    pub step: usize,
}

impl ExpectedLoss {
    /// A loss of events in a channel or at one of its proxies. `of_all` is how many there are.
    #[doc(hidden)]
    pub fn of_events(
        kind: LossKind,
        (channel, proxy): (&Name, Option<&Name>),
        (events, of_all): (u64, u64),
        exact: bool,
        step: usize,
    ) -> ExpectedLoss {
        let (verb, noun, relation) = match kind {
            LossKind::History => ("deletes", "event", "in the history of"),
            LossKind::DeadLetters => ("deletes", "dead letter", "of"),
            LossKind::LastValues => ("forgets", "last value", "of"),
            _ if proxy.is_some() => ("drops", "event", "pending for"),
            _ => ("drops", "event", "pending in"),
        };
        let bound = if exact { "" } else { "up to " };
        let part =
            if events < of_all { format!("{} of the ", grouped(events)) } else { String::new() };
        let all = of_all.max(events);
        let plural = if all == 1 { "" } else { "s" };
        let all = grouped(all);
        let owner = proxy.map(|name| format!("proxy '{name}' of ")).unwrap_or_default();
        let message = format!(
            "this {verb} {bound}{part}{all} {noun}{plural} {relation} {owner}channel '{channel}'"
        );
        let loss = ExpectedLoss::described(kind, (Some(channel), proxy), message, step);
        ExpectedLoss { events: Some(events), exact, ..loss }
    }

    /// A loss of an unknown number of events, or of something else than events.
    #[doc(hidden)]
    pub fn described(
        kind: LossKind,
        (channel, name): (Option<&Name>, Option<&Name>),
        message: String,
        step: usize,
    ) -> ExpectedLoss {
        let exact = matches!(
            kind,
            LossKind::Workers | LossKind::Webhook | LossKind::Route | LossKind::Protection
        );
        let events = exact.then_some(0);
        let channel = channel.cloned();
        ExpectedLoss { kind, channel, name: name.cloned(), events, exact, message, step }
    }
}

/// Something that a change does not give its author, although no existing event is lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ForecastWarning {
    /// The cause.
    pub message: String,
    /// What to do about it. May be empty.
    pub hint: String,
    /// The index of the change.
    pub step: usize,
}

impl ForecastWarning {
    /// Creates a warning about the change at index `step`.
    #[doc(hidden)]
    pub fn new(message: String, hint: &str, step: usize) -> ForecastWarning {
        ForecastWarning { message, hint: hint.into(), step }
    }
}

/// The leader's answer to what a list of changes would lose or stop.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Forecast {
    /// Empty if nothing is lost.
    pub losses: Vec<ExpectedLoss>,
    /// For example, that the start of a new proxy is no longer retained.
    pub warnings: Vec<ForecastWarning>,
    /// The index of the first change that would be refused, and the reason.
    pub refusal: Option<(usize, Rejection)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_groups_the_digits_of_its_counts() {
        let place = (&Name::default_channel(), None);
        let loss = ExpectedLoss::of_events(LossKind::History, place, (1200, 1_000_000), true, 0);
        assert!(loss.message.contains("1,200 of the 1,000,000 events"), "{}", loss.message);
    }
}
