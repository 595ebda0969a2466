//! The decoder for protocol 18, which carries the causes of errors only as words. No other code
//! reads the text of a rejection or of a node's state.
//!
//! The decoder has no copy of those words. It makes each [`Cause`] that the quoted name and the
//! numbers allow, and takes the one whose words the rejection has.

use serde::{Deserialize, Serialize};

use super::{Cause, Code, Rejection};
use crate::node_trouble::NodeTrouble;
use crate::{Name, QuotaResource, TransactionItem};

/// A rejection as protocol 18 carries it.
#[derive(Serialize, Deserialize)]
pub(super) struct Encoded {
    code: Code,
    message: String,
    hint: String,
    /// With [`Code::Overloaded`], it stands for [`Cause::IndexBuilding`].
    expected: Option<u64>,
}

impl From<Rejection> for Encoded {
    fn from(Rejection { code, message, hint, expected, cause }: Rejection) -> Encoded {
        let expected = match cause.as_deref() {
            Some(Cause::IndexBuilding { behind }) => Some(*behind),
            _ => expected,
        };
        Encoded { code, message, hint, expected }
    }
}

impl From<Encoded> for Rejection {
    fn from(Encoded { code, message, hint, mut expected }: Encoded) -> Rejection {
        let cause = match expected.take_if(|_| code == Code::Overloaded) {
            Some(behind) => Some(Cause::IndexBuilding { behind }),
            None => cause_of(code, without_item(&message), &hint),
        };
        Rejection { code, message, hint, expected, cause: cause.map(Box::new) }
    }
}

fn cause_of(code: Code, message: &str, hint: &str) -> Option<Cause> {
    let mut candidates = vec![Cause::ClosedByOperator, Cause::NeedsConsent, Cause::Held];
    if let Some((name, rest)) = quoted(message, '\'')
        && let Ok(name) = Name::try_from(name.to_string())
    {
        if let Some(max) = rest.split(|c: char| !c.is_ascii_digit()).find_map(|n| n.parse().ok()) {
            let quota = |&resource| Cause::Quota { name: name.clone(), resource, max };
            candidates.extend(QuotaResource::ALL.iter().map(quota));
        }
        candidates.extend([
            Cause::QueueFull { name: name.clone() },
            Cause::UnknownUser { name: name.clone() },
            Cause::UserExists { name: name.clone() },
            Cause::UnknownSchedule { name: name.clone() },
            Cause::UnknownWebhook { name: name.clone() },
            Cause::UnknownPool { name },
        ]);
    }
    let number = message.split(|c: char| !c.is_ascii_digit()).find_map(|n| n.parse().ok());
    candidates.extend(number.map(|seq| Cause::IdConflict { seq }));
    let host = quoted(hint, '"').map(|(host, _)| Cause::WebhookNotAllowed { host: host.into() });
    candidates.into_iter().chain(host).find(|cause| {
        let (own_code, beginning, own_hint) = cause.words();
        // The hint counts only for a cause that leaves the whole message to its details.
        let has_words =
            if beginning.is_empty() { hint == own_hint } else { message.starts_with(&beginning) };
        own_code == code && has_words
    })
}

/// The first text between two quotes, and all that follows it.
fn quoted(text: &str, quote: char) -> Option<(&str, &str)> {
    text.split_once(quote)?.1.split_once(quote)
}

/// A message without what [`Rejection::about_item`] has put before it.
fn without_item(message: &str) -> &str {
    let rest = || {
        let (label, rest) = message.split_once(": ")?;
        let index = label.split(['[', ']']).nth(1)?.parse().ok()?;
        let items = [TransactionItem::Ack(index), TransactionItem::Publish(index)];
        items.iter().any(|item| item.to_string() == label).then_some(rest)
    };
    rest().unwrap_or(message)
}

#[doc(hidden)]
impl Rejection {
    /// Names the item of a transaction that is at fault, at the beginning of the message.
    pub fn about_item(self, item: TransactionItem) -> Rejection {
        Rejection { message: format!("{item}: {}", self.message), ..self }
    }

    /// Undoes [`Rejection::about_item`], for a caller who has asked for no transaction.
    pub fn without_item(self) -> Rejection {
        Rejection { message: without_item(&self.message).into(), ..self }
    }

    /// Whether the message names the channel. Those about an id do not.
    pub fn names_channel(&self, channel: &Name) -> bool {
        self.message.contains(&format!("channel '{channel}'"))
    }
}

impl NodeTrouble {
    /// The trouble that a node's state, or the reason for a quarantine, begins with.
    pub fn of(state: &str) -> Option<NodeTrouble> {
        let named = |words| NodeTrouble::ALL.into_iter().find(|known| known.as_str() == words);
        let mut parts = state.split(": ").map(named);
        match (parts.next()?, parts.next().flatten()) {
            (Some(NodeTrouble::Quarantined), Some(NodeTrouble::Diverged)) => {
                Some(NodeTrouble::Diverged)
            }
            (first, _) => first,
        }
    }
}

#[cfg(test)]
mod tests;
