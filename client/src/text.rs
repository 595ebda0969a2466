//! Decodes the text files that users bring: settings, definitions, tokens, secrets and certificates.
//!
//! A file is UTF-8, unless its byte order mark says UTF-16. The bytes of events never pass through here.

use std::borrow::Cow;
use std::io;

use thiserror::Error;

/// A file with a zero byte, or with bytes that are invalid in its encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("line {line} is not text in UTF-8, or in UTF-16 with a byte order mark")]
pub struct NotText {
    /// The first line with such bytes, counted from 1.
    pub line: usize,
}

impl NotText {
    /// What to do about it.
    pub const HINT: &str = "save the file as UTF-8";
}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("{error}; {}", NotText::HINT))
    }
}

/// The text of a file, without its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, has_errors) = decode_lossy(bytes);
    // Most UTF-16 without a mark is valid UTF-8, with zero bytes.
    match text.find(|c| c == '\0' || has_errors && c == char::REPLACEMENT_CHARACTER) {
        Some(at) => Err(NotText { line: text[..at].matches('\n').count() + 1 }),
        None => Ok(text),
    }
}

/// The text with U+FFFD in place of invalid bytes, and whether there were any.
pub(crate) fn decode_lossy(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    (text, has_errors)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn the_byte_order_mark_names_the_encoding() {
        let text = "Zoë\r\n\u{1f30a}\u{fffd}";
        let marked = format!("\u{feff}{text}");
        let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok(text), "{bytes:?}");
        }
    }

    #[test]
    fn any_other_encoding_is_refused_at_its_first_line() {
        for (bytes, line) in [
            (&b"a\nZo\xeb\n"[..], 2),
            (&utf16("a\nb", u16::to_le_bytes), 1),
            (&utf16("a\nb", u16::to_be_bytes), 1),
            (b"\xff\xfea\0\n\0b", 2),
            (b"\xff\xfe\0\0a\0\0\0", 1),
        ] {
            assert_eq!(decode(bytes), Err(NotText { line }), "{bytes:?}");
        }
    }
}
