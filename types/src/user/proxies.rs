//! Patterns of proxies, for a right to consume that is narrower than a channel.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::event_type::glob;
use crate::limits::DEAD_LETTER_SUFFIX;
use crate::{ChannelPattern, ChannelSet, Name, parse};

/// A pattern for proxies, written `CHANNEL/PROXY`. In both parts, `*` matches any text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ProxyPattern {
    channel: String,
    proxy: String,
}

/// The error for text that is not a valid [`ProxyPattern`] or [`ConsumeSet`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct ProxyPatternError(String);

impl ProxyPattern {
    /// A proxy of a dead-letter channel gets the dead letters of all proxies, so `*` does not stand for
    /// that suffix.
    fn has_channel(&self, channel: &Name) -> bool {
        if channel.is_system() {
            return self.channel == channel.as_str();
        }
        let channel = channel.as_str();
        channel.ends_with(DEAD_LETTER_SUFFIX) == self.channel.ends_with(DEAD_LETTER_SUFFIX)
            && glob(&self.channel, channel)
    }
}

impl FromStr for ProxyPattern {
    type Err = ProxyPatternError;

    fn from_str(text: &str) -> Result<ProxyPattern, ProxyPatternError> {
        let invalid = |why: String| {
            ProxyPatternError(format!(
                "'{text}' is not a valid proxy pattern: {why}; write CHANNEL/PROXY, where '*' stands for any text"
            ))
        };
        let (channel, proxy) =
            text.split_once('/').ok_or_else(|| invalid("it has no '/'".into()))?;
        for part in [channel, proxy] {
            Name::try_from(part.replace('*', "_")).map_err(|why| invalid(why.to_string()))?;
        }
        Ok(ProxyPattern { channel: channel.into(), proxy: proxy.into() })
    }
}

impl TryFrom<String> for ProxyPattern {
    type Error = ProxyPatternError;

    fn try_from(text: String) -> Result<ProxyPattern, ProxyPatternError> {
        text.parse()
    }
}

impl From<ProxyPattern> for String {
    fn from(pattern: ProxyPattern) -> String {
        pattern.to_string()
    }
}

impl fmt::Display for ProxyPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.channel, self.proxy)
    }
}

/// The proxies that match any of a set of patterns. An empty set matches no proxy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ProxySet(BTreeSet<ProxyPattern>);

impl ProxySet {
    /// Whether any pattern matches this proxy. Only its own name matches `@system`, and only a pattern
    /// that ends in `.dead` matches a dead-letter channel.
    pub fn has(&self, channel: &Name, proxy: &Name) -> bool {
        self.0
            .iter()
            .any(|pattern| pattern.has_channel(channel) && glob(&pattern.proxy, proxy.as_str()))
    }

    /// Whether any pattern can match a proxy of this channel.
    pub fn has_any_of(&self, channel: &Name) -> bool {
        self.0.iter().any(|pattern| pattern.has_channel(channel))
    }

    /// Whether there is no pattern.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The patterns, sorted.
    pub fn patterns(&self) -> impl Iterator<Item = &ProxyPattern> {
        self.0.iter()
    }

    pub(super) fn includes(&self, other: &ProxySet) -> bool {
        self.0.is_superset(&other.0)
    }
}

impl FromIterator<ProxyPattern> for ProxySet {
    fn from_iter<I: IntoIterator<Item = ProxyPattern>>(patterns: I) -> ProxySet {
        ProxySet(patterns.into_iter().collect())
    }
}

impl FromStr for ProxySet {
    type Err = ProxyPatternError;

    /// Parses comma-separated patterns. Empty text yields the empty set.
    fn from_str(text: &str) -> Result<ProxySet, ProxyPatternError> {
        parse::list(text).map(str::parse::<ProxyPattern>).collect()
    }
}

impl fmt::Display for ProxySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_list(f, self.patterns().map(ProxyPattern::to_string))
    }
}

/// The right `consume` as people write it: one list of channels and proxies, such as `orders, jobs/mail`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<String>", try_from = "Vec<String>")]
#[non_exhaustive]
pub struct ConsumeSet {
    /// The patterns of whole channels.
    pub channels: ChannelSet,
    /// The patterns of proxies.
    pub proxies: ProxySet,
}

impl ConsumeSet {
    /// Whether there is no pattern.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.proxies.is_empty()
    }

    /// The patterns of channels and then those of proxies, each sorted.
    pub fn patterns(&self) -> impl Iterator<Item = String> {
        let channels = self.channels.patterns().cloned().map(String::from);
        channels.chain(self.proxies.patterns().map(ProxyPattern::to_string))
    }

    fn of_pattern(text: &str) -> Result<ConsumeSet, ProxyPatternError> {
        let mut set = ConsumeSet::default();
        if text.contains('/') {
            set.proxies.0.insert(text.parse()?);
        } else {
            let pattern = text.parse::<ChannelPattern>();
            let pattern = pattern.map_err(|why| ProxyPatternError(why.to_string()))?;
            set.channels = ChannelSet::from_iter([pattern]);
        }
        Ok(set)
    }
}

impl FromIterator<ConsumeSet> for ConsumeSet {
    /// The union of the sets.
    fn from_iter<I: IntoIterator<Item = ConsumeSet>>(sets: I) -> ConsumeSet {
        let sets: Vec<ConsumeSet> = sets.into_iter().collect();
        ConsumeSet {
            channels: sets.iter().flat_map(|set| set.channels.patterns()).cloned().collect(),
            proxies: sets.iter().flat_map(|set| set.proxies.patterns()).cloned().collect(),
        }
    }
}

impl FromStr for ConsumeSet {
    type Err = ProxyPatternError;

    /// Parses comma-separated patterns. Empty text yields the empty set.
    fn from_str(text: &str) -> Result<ConsumeSet, ProxyPatternError> {
        parse::list(text).map(ConsumeSet::of_pattern).collect()
    }
}

impl TryFrom<Vec<String>> for ConsumeSet {
    type Error = ProxyPatternError;

    fn try_from(patterns: Vec<String>) -> Result<ConsumeSet, ProxyPatternError> {
        patterns.iter().map(String::as_str).map(ConsumeSet::of_pattern).collect()
    }
}

impl From<ConsumeSet> for Vec<String> {
    fn from(set: ConsumeSet) -> Vec<String> {
        set.patterns().collect()
    }
}

impl fmt::Display for ConsumeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_list(f, self.patterns())
    }
}

fn write_list(f: &mut fmt::Formatter<'_>, patterns: impl Iterator<Item = String>) -> fmt::Result {
    let text = patterns.collect::<Vec<_>>().join(", ");
    f.pad(if text.is_empty() { "none" } else { text.as_str() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_both_parts_and_special_channels_only_by_name() {
        for (patterns, channel, proxy, has) in [
            ("orders/billing", "orders", "billing", true),
            ("orders/billing", "orders", "billing2", false),
            ("shop.*/mail-*", "shop.eu", "mail-1", true),
            ("a/x,b/y", "a", "y", false),
            ("orders/billing", "orders.dead", "billing", false),
            ("*/*", "orders.dead", "billing", false),
            ("*.dead/audit", "orders.dead", "audit", true),
            ("*/*", "@system", "audit", false),
            ("@system/audit", "@system", "audit", true),
        ] {
            let set: ProxySet = patterns.parse().unwrap();
            let [channel, proxy] = [channel, proxy].map(|text| Name::new(text).unwrap());
            assert_eq!(set.has(&channel, &proxy), has, "{patterns} {channel} {proxy}");
        }
    }

    #[test]
    fn one_list_is_split_into_channels_and_proxies() {
        let set: ConsumeSet = "jobs/mail-*, orders".parse().unwrap();
        assert_eq!(set.channels.to_string(), "orders");
        assert_eq!(set.to_string(), "orders, jobs/mail-*");
        for bad in ["a/", "/b", "a/b/c", "a b"] {
            assert!(bad.parse::<ConsumeSet>().is_err(), "{bad}");
        }
    }
}
