//! Keeps a message short that may quote a large input.

use std::fmt::{self, Display, Write};

/// A longer message is cut. It has room for the longest filter, and for a list of faults.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The text of `message`. Of a very long one only the beginning is formatted, and `…` follows it.
pub fn shortened(message: impl Display) -> String {
    let mut text = Bounded(String::new());
    if write!(text, "{message}").is_err() {
        text.0.push('…');
    }
    text.0
}

struct Bounded(String);

impl Write for Bounded {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        let room = (MESSAGE_BYTES_MAX - self.0.len()).min(piece.len());
        let end = (0..=room).rfind(|end| piece.is_char_boundary(*end)).unwrap_or(0);
        self.0.push_str(&piece[..end]);
        if end == piece.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_message_is_cut_and_between_characters() {
        let fitting = "é".repeat(MESSAGE_BYTES_MAX / 2);
        assert_eq!(shortened(&fitting), fitting);
        assert_eq!(shortened(format_args!("a{fitting}")), format!("a{}…", &fitting[2..]));
    }
}
