//! Finds a type pattern that is probably mistyped. A type may rightly not have occurred yet, so only a
//! similar type among the channel's events is a sign of that.

use crate::machine::{Machine, Proxy};
use crate::types::{EventType, Outcome, TypePattern, TypeRef};

/// The patterns of a subscription, and the types of its channel, that are compared, from the first.
const PATTERNS_MAX: usize = 16;
const TYPES_MAX: usize = 64;
/// Shorter words, such as `us` and `uk`, often differ in one letter on purpose.
const WORD_BYTES_MIN: usize = 4;

/// A pattern that matches no retained event, and a type that it nearly matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MistypedPattern {
    pub pattern: TypePattern,
    pub similar: EventType,
}

impl std::fmt::Display for MistypedPattern {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (pattern, similar) = (self.pattern.to_string(), self.similar.to_string());
        write!(
            f,
            "no retained event has the type '{}', but some have '{}'",
            pattern.strip_prefix("*::").unwrap_or(&pattern),
            similar.strip_prefix("::").unwrap_or(&similar)
        )
    }
}

impl Proxy {
    /// Whether it has filtered events out, and no worker has finished one.
    pub fn has_only_filtered(&self) -> bool {
        let count = |outcome| self.counts().get(outcome);
        count(Outcome::Filtered) > 0 && count(Outcome::Acked) + count(Outcome::DeadLettered) == 0
    }
}

impl Machine {
    /// A mistyped pattern of the proxy or its admin.
    pub fn mistyped_pattern(&self, proxy: &Proxy) -> Option<MistypedPattern> {
        let (channel, interest) = (self.channel(proxy.channel())?, self.interest(proxy));
        let types = || channel.offered_types().map(|(_, of, _)| &**of);
        let mut patterns = interest.own.iter().chain(interest.admin.iter()).take(PATTERNS_MAX);
        patterns.find_map(|pattern| {
            let text = pattern.to_string();
            let similar = types()
                .take(TYPES_MAX)
                .find(|of| is_similar(&text, of.borrow()) && !interest.wants(of.borrow()))?;
            let is_absent = !types().any(|of| pattern.picks(of.borrow()));
            is_absent
                .then(|| MistypedPattern { pattern: pattern.clone(), similar: similar.clone() })
        })
    }

    /// Like [`Machine::mistyped_pattern`], but only until the proxy has worked on an event, so that a rare
    /// type is not reported for ever.
    pub fn unproven_pattern(&self, proxy: &Proxy) -> Option<MistypedPattern> {
        proxy.has_only_filtered().then(|| self.mistyped_pattern(proxy))?
    }
}

/// Whether the type differs from `domain::type` only in case and punctuation, or by one slip in one word.
fn is_similar(pattern: &str, of: TypeRef) -> bool {
    let Some((domain, kind)) = pattern.split_once("::") else { return false };
    let of = of.qualified().unwrap_or(of);
    let its_domain = if domain == "*" { "" } else { of.domain };
    let wanted = || words(domain).chain(words(kind));
    let found = || words(its_domain).chain(words(of.kind));
    let is_prefix = kind.ends_with('*');
    if !is_prefix && letters(wanted()).eq(letters(found())) {
        return true;
    }
    let mut differing = wanted().zip(found()).filter(|(one, other)| one != other);
    let (Some((one, other)), None) = (differing.next(), differing.next()) else { return false };
    // A number tells versions and shards apart.
    let is_word = |word: &str| word.chars().all(char::is_alphabetic);
    is_word(one)
        && is_word(other)
        && one.len().max(other.len()) >= WORD_BYTES_MIN
        && (is_prefix || wanted().count() == found().count())
        && strsim::osa_distance(one, other) == 1
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())
}

fn letters<'a>(words: impl Iterator<Item = &'a str>) -> impl Iterator<Item = u8> {
    words.flat_map(str::bytes).map(|byte| byte.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_is_similar_after_one_slip_but_not_by_a_number_or_a_short_word() {
        for (pattern, kind, expected) in [
            ("*::order.plcaed", "order.placed", true),
            ("*::OrderPlaced", "order.placed", true),
            ("*::oder.*", "order.placed", true),
            ("shpo::order", "shop::order", true),
            ("*::order.cancelled", "order.placed", false),
            ("*::order.created", "order.updated", false),
            ("*::order.v2", "order.v1", false),
            ("*::shard1", "shard2", false),
            ("*::region.uk", "region.us", false),
            ("*::order.*", "order_item.added", false),
            ("*::orders", "order.placed", false),
        ] {
            assert_eq!(is_similar(pattern, TypeRef { domain: "", kind }), expected, "{pattern}");
        }
    }
}
