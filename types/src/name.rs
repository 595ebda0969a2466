//! Validated names of channels, admins, proxies and lanes.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::limits;

/// The name of a channel, admin, proxy or lane.
///
/// A name has 1 to [`limits::NAME_BYTES_MAX`] characters from `A-Z a-z 0-9 . _ -` and does not
/// start with `.` or `-`. It is therefore safe in a path, a URL, a metric label and a shell word.
/// The one exception is [`Name::system`], which only the cluster's own channel can have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct Name(String);

const OWN_PREFIX: &str = "own.";
const SYSTEM: &str = "@system";

/// The error for text that is not a valid [`Name`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NameError {
    /// The text is empty.
    #[error("a name must not be empty: use letters, digits, '.', '_' or '-'")]
    Empty,
    /// The text, of this many bytes, is too long.
    #[error("name of {0} bytes is too long: use at most {max}", max = limits::NAME_BYTES_MAX)]
    TooLong(usize),
    /// `name` contains the character `found`, which is not allowed.
    #[error("name '{name}' has '{found}' in it: use letters, digits, '.', '_' or '-'")]
    BadCharacter { name: String, found: char },
    /// The text starts with `.` or `-`.
    #[error("name '{0}' starts with '.' or '-': start with a letter, digit or '_'")]
    BadStart(String),
}

impl Name {
    /// Validates `text` as a name.
    pub fn new(text: impl Into<String>) -> Result<Name, NameError> {
        let text = text.into();
        if text.is_empty() {
            return Err(NameError::Empty);
        }
        if text.len() > limits::NAME_BYTES_MAX {
            return Err(NameError::TooLong(text.len()));
        }
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if let Some(found) = text.chars().find(|&c| !allowed(c)).filter(|_| text != SYSTEM) {
            return Err(NameError::BadCharacter { name: text, found });
        }
        if text.starts_with(['.', '-']) {
            return Err(NameError::BadStart(text));
        }
        Ok(Name(text))
    }

    /// `default`, the channel that every cluster starts with.
    pub fn default_channel() -> Name {
        Name("default".into())
    }

    /// `@system`, the channel in which the cluster publishes what happens to it.
    pub fn system() -> Name {
        Name(SYSTEM.into())
    }

    /// Whether this is [`Name::system`].
    pub fn is_system(&self) -> bool {
        self.0 == SYSTEM
    }

    /// `default`, the admin that every channel starts with.
    pub fn default_admin() -> Name {
        Name("default".into())
    }

    /// The generated name of the private proxy of an unnamed consumer.
    pub fn own(client: u64, consumer: u32) -> Name {
        Name(format!("{OWN_PREFIX}{client:016x}.{consumer}"))
    }

    /// Whether the name has the prefix of [`Name::own`].
    pub fn is_own(&self) -> bool {
        self.0.starts_with(OWN_PREFIX)
    }

    /// The name of this channel's dead-letter channel. The suffix may take it over the length limit
    /// for names.
    pub fn dead_letter(&self) -> Name {
        Name(format!("{}{}", self.0, limits::DEAD_LETTER_SUFFIX))
    }

    /// The channel whose dead letters this one has, or else this name.
    #[doc(hidden)]
    pub fn without_dead_letter(&self) -> Name {
        Name(self.0.strip_suffix(limits::DEAD_LETTER_SUFFIX).unwrap_or(&self.0).into())
    }

    /// The name of the channel with the attempts of this channel's jobs. It may exceed the length limit.
    #[doc(hidden)]
    pub fn attempts(&self) -> Name {
        Name(format!("{}{}", self.0, limits::ATTEMPTS_SUFFIX))
    }

    /// The lane for the part of a rescue that begins at the sequence `first`.
    #[doc(hidden)]
    pub fn rescue_lane(rescue: u64, first: u64) -> Name {
        Name(format!("rescue-{rescue:016x}-{first}"))
    }

    /// Whether it has the form of a [`Name::rescue_lane`].
    #[doc(hidden)]
    pub fn is_rescue_lane(&self) -> bool {
        let parts = self.0.strip_prefix("rescue-").and_then(|rest| rest.split_once('-'));
        parts.is_some_and(|(rescue, _)| {
            rescue.len() == 16 && u64::from_str_radix(rescue, 16).is_ok()
        })
    }

    /// Wraps a name derived from valid names, without validation. It may exceed the length limit.
    #[doc(hidden)]
    pub fn made(text: String) -> Name {
        Name(text)
    }

    /// The name as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Parses user input. Surrounding white space is ignored, and the name of a dead-letter channel may
/// exceed the length limit by its suffix.
impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Name, NameError> {
        Name::try_from(text.trim().to_string())
    }
}

impl TryFrom<String> for Name {
    type Error = NameError;

    fn try_from(text: String) -> Result<Name, NameError> {
        // The suffix of a dead-letter channel does not count towards the length limit.
        match text.strip_suffix(limits::DEAD_LETTER_SUFFIX) {
            Some(origin) if !origin.is_empty() && origin != SYSTEM => {
                Name::new(origin).map(|n| n.dead_letter())
            }
            _ => Name::new(text),
        }
    }
}

impl Serialize for Name {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl From<Name> for String {
    fn from(name: Name) -> String {
        name.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked() {
        let long = "x".repeat(limits::NAME_BYTES_MAX + 1);
        for (text, good) in [
            ("default", true),
            ("a.b_c-9", true),
            ("", false),
            (".hidden", false),
            ("-flag", false),
            ("two words", false),
            ("päron", false),
            ("a/b", false),
            ("@system", true),
            ("@System", false),
            ("@system.dead", false),
            ("@other", false),
            (long.as_str(), false),
        ] {
            assert_eq!(Name::new(text).is_ok(), good, "{text:?}");
            assert_eq!(text.parse::<Name>().is_ok(), good, "{text:?}");
        }
    }

    #[test]
    fn the_dead_letter_channel_of_the_longest_name_can_be_named() {
        let dead = Name::new("x".repeat(limits::NAME_BYTES_MAX)).unwrap().dead_letter();
        assert_eq!(dead.as_str().parse(), Ok(dead.clone()));
        assert!(dead.dead_letter().as_str().parse::<Name>().is_err());
    }
}
