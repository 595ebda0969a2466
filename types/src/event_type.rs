//! Event types and the patterns that match them (OMG Notification Service 1.1, §2.2 and §2.5:
//! `EventType`, `subscription_change`).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::event::header_section;
use super::limits;

/// The separator between domain and type.
const SEPARATOR: &str = "::";
/// OMG's wildcard for every type.
const ALL: &str = "%ALL";

/// The type of an event, displayed as `domain::type`. Both names are empty for an untyped event.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventType {
    /// The application or industry that defines the type (OMG `domain_name`).
    pub domain: String,
    /// The type within its domain (OMG `type_name`).
    #[serde(rename = "type")]
    pub kind: String,
}

/// An [`EventType`] borrowed from an encoded event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TypeRef<'a> {
    /// The application or industry that defines the type.
    pub domain: &'a str,
    /// The type within its domain.
    pub kind: &'a str,
}

/// The number that a channel gives a type while it retains events of that type; 0 means untyped.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TypeId(pub u32);

impl<'a> TypeRef<'a> {
    /// Reads the type of an encoded event without parsing the rest of its header. Malformed bytes
    /// and overlong names yield the empty type, so validate untrusted input first.
    pub fn read(event: &'a [u8]) -> TypeRef<'a> {
        TypeRef::of_section(header_section(event)).filter(|t| t.fits()).unwrap_or_default()
    }

    /// Reads domain and type, the first two fields of an encoded header.
    pub(super) fn of_section(section: &'a [u8]) -> Option<TypeRef<'a>> {
        let ((domain, kind), _) = postcard::take_from_bytes(section).ok()?;
        Some(TypeRef { domain, kind })
    }

    /// Whether both names are within the length limit.
    pub(super) fn fits(&self) -> bool {
        self.domain.len().max(self.kind.len()) <= limits::TYPE_NAME_BYTES_MAX
    }

    /// Splits a type such as `shop::order` into domain and type, if the event has no domain.
    pub fn qualified(&self) -> Option<TypeRef<'a>> {
        let (domain, kind) = self.kind.split_once(SEPARATOR).filter(|_| self.domain.is_empty())?;
        Some(TypeRef { domain, kind })
    }

    /// Whether the event is untyped.
    pub fn is_empty(&self) -> bool {
        self.domain.is_empty() && self.kind.is_empty()
    }
}

impl EventType {
    /// Borrows the type as a [`TypeRef`].
    pub fn borrow(&self) -> TypeRef<'_> {
        TypeRef { domain: &self.domain, kind: &self.kind }
    }
}

impl From<TypeRef<'_>> for EventType {
    fn from(of: TypeRef<'_>) -> EventType {
        EventType { domain: of.domain.into(), kind: of.kind.into() }
    }
}

impl fmt::Display for EventType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}{SEPARATOR}{}", self.domain, self.kind))
    }
}

/// A pattern that matches event types, parsed from `domain::type`.
///
/// In either name `*` matches any text, including none, so `*::*` matches every event. OMG's `%ALL`
/// may replace either name or both. A pattern without `::` matches that type in any domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TypePattern {
    domain: String,
    kind: String,
}

/// The error for text that is not a valid [`TypePattern`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PatternError {
    /// The pattern is empty.
    #[error("an empty pattern picks nothing: write 'domain::type', 'type', or '*' for all events")]
    Empty,
    /// The domain or type is too long. Holds the pattern's length in bytes.
    #[error(
        "pattern of {0} bytes is too long: domain and type have at most {max} each",
        max = limits::TYPE_NAME_BYTES_MAX
    )]
    TooLong(usize),
    /// The pattern contains a control character.
    #[error(
        "pattern '{0}' has a control character in it: write 'domain::type', with '*' for any text"
    )]
    BadCharacter(String),
    /// The pattern contains `:` but not `::`.
    #[error(
        "pattern '{0}' has one ':' where two separate domain and type: write 'domain::type', or \
         '*::{0}' if the ':' is part of the type"
    )]
    OneColon(String),
}

impl TypePattern {
    /// Whether the pattern matches this type, either as given or [qualified](TypeRef::qualified).
    pub fn picks(&self, of: TypeRef) -> bool {
        let matches = |event_type: TypeRef| {
            glob(&self.domain, event_type.domain) && glob(&self.kind, event_type.kind)
        };
        matches(of) || of.qualified().is_some_and(matches)
    }

    /// Whether it matches every type that `other` does.
    #[doc(hidden)]
    pub fn covers(&self, other: &TypePattern) -> bool {
        // A `*` in `other` is matched only by a `*`.
        glob(&self.domain, &other.domain) && glob(&self.kind, &other.kind)
    }

    /// The single type that the pattern names, if it has no wildcard.
    pub fn exact(&self) -> Option<EventType> {
        let exact = !self.domain.contains('*') && !self.kind.contains('*');
        exact.then(|| EventType { domain: self.domain.clone(), kind: self.kind.clone() })
    }
}

impl fmt::Display for TypePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}{SEPARATOR}{}", self.domain, self.kind))
    }
}

impl FromStr for TypePattern {
    type Err = PatternError;

    fn from_str(text: &str) -> Result<TypePattern, PatternError> {
        if text.is_empty() {
            return Err(PatternError::Empty);
        }
        if text.chars().any(char::is_control) {
            return Err(PatternError::BadCharacter(text.into()));
        }
        let (domain, kind) = match text.split_once(SEPARATOR) {
            Some(names) => names,
            None if text.contains(':') => return Err(PatternError::OneColon(text.into())),
            None => ("*", text),
        };
        if domain.len().max(kind.len()) > limits::TYPE_NAME_BYTES_MAX {
            return Err(PatternError::TooLong(text.len()));
        }
        Ok(TypePattern { domain: name(domain), kind: name(kind) })
    }
}

impl TryFrom<String> for TypePattern {
    type Error = PatternError;

    fn try_from(text: String) -> Result<TypePattern, PatternError> {
        text.parse()
    }
}

impl From<TypePattern> for String {
    fn from(pattern: TypePattern) -> String {
        pattern.to_string()
    }
}

/// Normalizes one name of a pattern, so that equivalent patterns compare equal.
fn name(text: &str) -> String {
    if text == ALL {
        return "*".into();
    }
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if c != '*' || !plain.ends_with('*') {
            plain.push(c);
        }
    }
    plain
}

/// Whether `text` matches `pattern`, where `*` matches any text.
pub(super) fn glob(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut text) = text.strip_prefix(head) else { return false };
    let (middle, tail) = rest.rsplit_once('*').unwrap_or(("", rest));
    // Matching each part as early as possible leaves the most text for later parts.
    for part in middle.split('*') {
        let Some(at) = text.find(part) else { return false };
        text = &text[at + part.len()..];
    }
    text.ends_with(tail)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::super::{Event, EventBytes, EventError, Header, Subscription};
    use super::*;

    fn pattern(text: &str) -> TypePattern {
        text.parse().unwrap()
    }

    #[test]
    fn patterns_pick_by_domain_and_type() {
        for (text, domain, kind, picked) in [
            ("Telecom::Alarm", "Telecom", "Alarm", true),
            ("Telecom::Alarm", "Telecom", "Alarms", false),
            ("Telecom::*", "Telecom", "", true),
            ("Tele*::*larm", "Telecom", "Alarm", true),
            ("*::a*b*c", "x", "a--b--b-c", true),
            ("*::a*b*c", "x", "acb", false),
            ("*::a*a", "x", "a", false),
            ("*::ab*ba", "x", "aba", false),
            ("Alarm", "Telecom", "Alarm", true),
            ("Alarm", "", "Alarm", true),
            ("::Alarm", "Telecom", "Alarm", false),
            ("::Alarm", "", "Alarm", true),
            ("%ALL", "", "", true),
            ("*", "Telecom", "Alarm", true),
            ("Telecom::%ALL", "Telecom", "Alarm", true),
            ("%ALL::Alarm", "Telecom", "Call", false),
            ("a::b::c", "a", "b::c", true),
            ("shop::order", "", "shop::order", true),
            ("shop::*", "", "shop::order::paid", true),
            ("order", "", "shop::order", true),
            ("*::shop::order", "", "shop::order", true),
            ("shop::order", "billing", "shop::order", false),
            ("*::urn:order", "", "urn:order", true),
            ("com.example.*", "", "com.example.order.created", true),
        ] {
            let got = pattern(text).picks(TypeRef { domain, kind });
            assert_eq!(got, picked, "{text} and {domain}::{kind}");
        }
    }

    #[test]
    fn equal_patterns_are_equal_texts() {
        for all in ["*", "**", "%ALL", "*::*", "***::%ALL", "%ALL::**"] {
            assert_eq!(pattern(all).to_string(), "*::*", "{all}");
        }
        assert_eq!(pattern("a**b::*").to_string(), "a*b::*");
        assert_eq!(
            pattern("a::b").exact(),
            Some(EventType { domain: "a".into(), kind: "b".into() })
        );
        assert_eq!(pattern("a::b*").exact(), None);
    }

    #[test]
    fn what_is_no_pattern_is_told_what_to_write() {
        let said = |text: &str| text.parse::<TypePattern>().unwrap_err().to_string();
        assert!(said("").contains("'*' for all"));
        assert!(said("Telecom:Alarm").contains("write 'domain::type'"));
        assert!(said("a::\n").contains("control character"));
        let long = format!("a::{}", "x".repeat(limits::TYPE_NAME_BYTES_MAX + 1));
        assert!(said(&long).contains("too long"), "{}", said(&long));
    }

    #[test]
    fn a_subscription_without_patterns_wants_everything() {
        let mut wanted = Subscription::default();
        let alarm = TypeRef { domain: "Telecom", kind: "Alarm" };
        assert!(wanted.wants(alarm));
        wanted.change(&[pattern("Call"), pattern("Telecom::B*")], &[]);
        assert!(!wanted.wants(alarm));
        wanted.change(&[pattern("Al*")], &[pattern("Call"), pattern("Al*"), pattern("never")]);
        assert!(wanted.wants(alarm));
        assert_eq!(wanted.to_string(), "*::Al*, Telecom::B*");
        let json = serde_json::to_string(&wanted).unwrap();
        assert_eq!(json, r#"["*::Al*","Telecom::B*"]"#);
        assert_eq!(serde_json::from_str::<Subscription>(&json).unwrap(), wanted);
    }

    fn typed(domain: &str, kind: &str) -> Event {
        let header = Header {
            domain: domain.into(),
            kind: kind.into(),
            name: "n".into(),
            ..Header::default()
        };
        Event { header, ..Event::of_body("body") }
    }

    #[test]
    fn the_type_is_read_from_the_beginning_of_the_bytes() {
        for event in [typed("Telecom", "Alarm"), Event { stop_ms: 9, ..typed("", "Alarm") }] {
            let bytes = event.encode().unwrap();
            let read = TypeRef::read(bytes.as_bytes());
            assert_eq!((read.domain, read.kind), (&*event.header.domain, &*event.header.kind));
        }
        assert!(TypeRef::read(Event::of_body("x").encode().unwrap().as_bytes()).is_empty());
    }

    #[test]
    fn names_that_are_too_long_are_refused_at_the_border_and_no_type_behind_it() {
        let long = "x".repeat(limits::TYPE_NAME_BYTES_MAX + 1);
        let refused = |event: Event| matches!(event.encode(), Err(EventError::TypeName(_)));
        assert!(refused(typed(&long, "a")) && refused(typed("a", &long)));
        let section = postcard::to_stdvec(&typed("a", &long).header).unwrap();
        let mut bytes = vec![1, 0, 0, 0, 0, 0, 0, 0];
        bytes.extend_from_slice(&(section.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&section);
        assert!(TypeRef::read(&bytes).is_empty());
        let checked = EventBytes::check(Bytes::from(bytes), 1 << 20);
        assert!(matches!(checked, Err(EventError::TypeName(_))), "{checked:?}");
    }

    proptest! {
        #[test]
        fn any_bytes_have_some_type(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            TypeRef::read(&bytes);
            let mut event = vec![1, 0, 0, 0, 0, 0, 0, 0, bytes.len() as u8, 0, 0, 0];
            event.extend_from_slice(&bytes);
            TypeRef::read(&event);
        }

        #[test]
        fn globs_are_what_a_naive_search_finds(pattern in "[ab*]{0,6}", text in "[ab]{0,8}") {
            fn naive(pattern: &[u8], text: &[u8]) -> bool {
                match pattern.split_first() {
                    None => text.is_empty(),
                    Some((b'*', rest)) => (0..=text.len()).any(|at| naive(rest, &text[at..])),
                    Some((c, rest)) => text.first() == Some(c) && naive(rest, &text[1..]),
                }
            }
            let expected = naive(pattern.as_bytes(), text.as_bytes());
            prop_assert_eq!(glob(&name(&pattern), &text), expected);
            prop_assert_eq!(glob(&pattern, &text), expected);
        }
    }
}
