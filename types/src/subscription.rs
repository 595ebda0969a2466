//! Subscriptions: the type patterns and the filter that select the events of a consumer.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{TypePattern, TypeRef};

/// Begins the encoded filter. No pattern has a control character, so a build without filters refuses
/// the subscription instead of ignoring its filter.
const FILTER_MARK: char = '\0';

/// The events that a proxy, admin or plain subscriber receives: those whose type matches any of its
/// patterns, and that pass its filter. An empty subscription matches every event.
///
/// It is encoded as a list of texts: the patterns, and then the filter after a NUL character.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    patterns: BTreeSet<TypePattern>,
    filter: Option<Arc<str>>,
}

impl Subscription {
    /// The protocol version that a node must speak to read this; 0 if any will do.
    pub fn since(&self) -> u16 {
        if self.filter().is_some() { 13 } else { 0 }
    }

    /// Whether there are no patterns and no filter, so that every event matches.
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.filter.is_none()
    }

    /// The number of patterns.
    pub fn len(&self) -> usize {
        self.patterns.len()
    }

    /// Whether there are patterns, so that some types may not match.
    pub fn has_patterns(&self) -> bool {
        !self.patterns.is_empty()
    }

    /// Whether this type matches the patterns. The filter is not considered.
    pub fn wants(&self, of: TypeRef) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|pattern| pattern.picks(of))
    }

    /// The patterns, sorted.
    pub fn iter(&self) -> impl Iterator<Item = &TypePattern> {
        self.patterns.iter()
    }

    /// Removes and then adds patterns (OMG `subscription_change`). A pattern in both lists is
    /// added.
    pub fn change(&mut self, add: &[TypePattern], remove: &[TypePattern]) {
        self.patterns.retain(|pattern| !remove.contains(pattern));
        self.patterns.extend(add.iter().cloned());
    }

    /// The filter: an expression in CloudEvents SQL.
    pub fn filter(&self) -> Option<&str> {
        self.filter.as_deref()
    }

    /// Replaces the filter, or with `None` removes it. Whitespace around the expression is dropped.
    /// The cluster checks the expression when the subscription is used.
    pub fn with_filter(self, expression: Option<&str>) -> Subscription {
        Subscription { filter: expression.map(|text| text.trim().into()), ..self }
    }

    /// The patterns without the filter.
    pub fn without_filter(&self) -> Subscription {
        Subscription { patterns: self.patterns.clone(), filter: None }
    }
}

impl FromIterator<TypePattern> for Subscription {
    fn from_iter<I: IntoIterator<Item = TypePattern>>(patterns: I) -> Subscription {
        Subscription { patterns: patterns.into_iter().collect(), filter: None }
    }
}

/// Shows the patterns, without the filter.
impl fmt::Display for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.patterns.is_empty() {
            return f.pad("everything");
        }
        let patterns: Vec<String> = self.patterns.iter().map(ToString::to_string).collect();
        f.pad(&patterns.join(", "))
    }
}

impl Serialize for Subscription {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let items = self.patterns.len() + usize::from(self.filter.is_some());
        let mut list = serializer.serialize_seq(Some(items))?;
        self.patterns.iter().try_for_each(|pattern| list.serialize_element(pattern))?;
        if let Some(filter) = &self.filter {
            list.serialize_element(&format!("{FILTER_MARK}{filter}"))?;
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for Subscription {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Subscription, D::Error> {
        let items = Vec::<String>::deserialize(deserializer)?;
        let filter = items.last().and_then(|last| last.strip_prefix(FILTER_MARK));
        let patterns = &items[..items.len() - usize::from(filter.is_some())];
        let patterns = patterns.iter().map(|text| text.parse().map_err(de::Error::custom));
        let patterns = patterns.collect::<Result<_, D::Error>>()?;
        Ok(Subscription { patterns, filter: filter.map(Arc::from) })
    }
}

/// The effective subscription of a proxy. An event must match both parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interest {
    /// The proxy's own subscription.
    pub own: Subscription,
    /// The subscription of the proxy's admin.
    pub admin: Subscription,
}

impl Interest {
    /// Whether both subscriptions are empty, so that every event matches.
    pub fn is_whole(&self) -> bool {
        self.own.is_empty() && self.admin.is_empty()
    }

    /// Whether this type matches the patterns of both subscriptions.
    pub fn wants(&self, of: TypeRef) -> bool {
        self.own.wants(of) && self.admin.wants(of)
    }

    /// Whether either subscription has a filter.
    pub fn has_filter(&self) -> bool {
        self.own.filter.is_some() || self.admin.filter.is_some()
    }
}

/// What becomes of an event whose evaluation by a filter fails: the QoS property `on_filter_error`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum OnFilterError {
    /// The event does not pass, and is settled as `filtered`.
    #[default]
    Skip,
    /// The event is delivered as if it had passed.
    Deliver,
    /// The event becomes a dead letter, with the error as its reason.
    DeadLetter,
}

/// The errors in the evaluation of a filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FilterErrors {
    /// The number of events whose evaluation failed.
    pub count: u64,
    /// The most recent failure.
    pub latest: Option<FilterError>,
}

/// A failed evaluation of a filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FilterError {
    /// The event's channel sequence.
    pub seq: super::Seq,
    /// The kind of error, as the CloudEvents SQL test kit names it: `missingAttribute`, `cast`, …
    pub kind: String,
    /// The cause in words, of at most [`REASON_BYTES_MAX`](super::limits::REASON_BYTES_MAX) bytes.
    pub message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(filter: Option<&str>) -> Subscription {
        Subscription::from_iter(["shop::order".parse().unwrap()]).with_filter(filter)
    }

    #[test]
    fn without_a_filter_the_encoding_is_a_set_of_patterns() {
        let patterns: BTreeSet<TypePattern> = subscription(None).iter().cloned().collect();
        assert_eq!(postcard::to_stdvec(&subscription(None)), postcard::to_stdvec(&patterns));
        assert_eq!(serde_json::to_string(&subscription(None)).unwrap(), r#"["shop::order"]"#);
    }

    #[test]
    fn a_filter_round_trips_and_is_never_taken_for_a_pattern() {
        let filtered = subscription(Some(" region = 'eu'\n"));
        assert_eq!(filtered.filter(), Some("region = 'eu'"));
        let bytes = postcard::to_stdvec(&filtered).unwrap();
        assert_eq!(postcard::from_bytes::<Subscription>(&bytes).unwrap(), filtered);
        assert!(postcard::from_bytes::<BTreeSet<TypePattern>>(&bytes).is_err());
    }
}
