//! Cuts texts that are too long, and marks each cut.

use std::borrow::Cow;
use std::fmt::{self, Display, Write};

use crate::limits::MESSAGE_BYTES_MAX;

const MARK: &str = "…";

/// Cuts a text that has more than `bytes_max` bytes between two characters, and ends it with `…`.
///
/// The mark counts towards the limit, which must have room for it. So a second cut to that limit changes nothing.
pub fn shorten(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let room = bytes_max.saturating_sub(MARK.len());
    let end = (0..=room).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0);
    [&text[..end], MARK].concat().into()
}

/// The text of `message`. Of a very long one only the beginning is formatted, and `…` follows it.
pub fn shortened(message: impl Display) -> String {
    let mut text = Bounded(String::new());
    match write!(text, "{message}") {
        Ok(()) => text.0,
        Err(_) => shorten(&text.0, MESSAGE_BYTES_MAX).into_owned(),
    }
}

/// Fails as soon as it holds one character too many.
struct Bounded(String);

impl Write for Bounded {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        piece.chars().try_for_each(|c| {
            self.0.push(c);
            if self.0.len() <= MESSAGE_BYTES_MAX { Ok(()) } else { Err(fmt::Error) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_is_marked_within_the_limit_and_between_characters() {
        for (bytes_max, wanted) in [(9, "a🦀🦀"), (8, "a🦀…"), (7, "a…"), (3, "…")] {
            assert_eq!(shorten("a🦀🦀", bytes_max), wanted);
            assert_eq!(shorten(wanted, bytes_max), wanted);
        }
    }

    #[test]
    fn only_a_long_message_is_cut_and_between_characters() {
        let fitting = "é".repeat(MESSAGE_BYTES_MAX / 2);
        assert_eq!(shortened(&fitting), fitting);
        assert_eq!(shortened(format_args!("a{fitting}")), format!("a{}…", &fitting[4..]));
    }
}
