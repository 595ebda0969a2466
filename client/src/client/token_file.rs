//! Reads a token from a file, or from other bytes that hold only a token.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::types::{TokenDigest, limits};

/// The most bytes that may hold a token. White space around it counts.
const BYTES_MAX: usize = 4 * limits::JWT_BYTES_MAX;

const TOO_LONG: &str = "is too long for a token";

/// Reads enough of `input` for [`parse`] to accept or refuse it.
pub fn read_bytes(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The token without a byte order mark and surrounding white space. An error is the end of a
/// sentence about the bytes.
pub fn parse(bytes: &[u8]) -> Result<String, &'static str> {
    if bytes.len() > BYTES_MAX {
        return Err(TOO_LONG);
    }
    #[cfg(feature = "tls")]
    let text = crate::text::decode(bytes);
    #[cfg(not(feature = "tls"))]
    let text = std::str::from_utf8(bytes).map(|text| text.trim_start_matches('\u{feff}'));
    match text.map_err(|_| "is not UTF-8 text")?.trim() {
        token if token.len() > limits::JWT_BYTES_MAX => Err(TOO_LONG),
        token => Ok(token.into()),
    }
}

/// Whether a token was given in place of a path, so that no message may repeat it.
pub fn is_token(path: &Path) -> bool {
    // Every JWT begins with `{"` and a letter in Base64.
    path.to_str().is_some_and(|text| text.starts_with("eyJ") || TokenDigest::of_any(text).is_some())
}

/// The token in a file that can be read again and again. Blocks.
pub(super) fn read(path: &Path) -> Result<String, String> {
    let unreadable = |error: io::Error| match is_token(path) {
        true => "a token was given in place of the name of a file".into(),
        false => format!("cannot read the token file {}: {error}", path.display()),
    };
    let wrong = |fault: &str| format!("the token file {} {fault}", path.display());
    // Opening a pipe for the second time may wait for ever.
    if !path.metadata().map_err(unreadable)?.is_file() {
        return Err(wrong("is not a regular file"));
    }
    let bytes = File::open(path).and_then(read_bytes).map_err(unreadable)?;
    let token = parse(&bytes).map_err(wrong)?;
    if token.is_empty() { Err(wrong("is empty")) } else { Ok(token) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_editors_save_it() {
        for text in ["s3cret", "s3cret\n", "s3cret\r\n", "\u{feff}s3cret\r\n\r\n", " s3cret "] {
            assert_eq!(parse(text.as_bytes()), Ok("s3cret".into()), "{text:?}");
        }
        assert_eq!(parse(b"s\xeb"), Err("is not UTF-8 text"));
    }

    #[cfg(feature = "tls")]
    #[test]
    fn a_token_in_utf16_needs_a_byte_order_mark() {
        assert_eq!(parse(b"\xff\xfes\x003\0\r\0\n\0"), Ok("s3".into()));
        assert_eq!(parse(b"s\x003\x00"), Err("is not UTF-8 text"));
    }

    #[test]
    fn a_token_may_be_as_long_as_a_jwt() {
        let longest = "x".repeat(limits::JWT_BYTES_MAX);
        assert_eq!(parse(format!("{longest}x").as_bytes()), Err(TOO_LONG));
        assert_eq!(parse(format!("{longest}\n").as_bytes()), Ok(longest));
        assert_eq!(parse(&read_bytes(io::repeat(b' ')).unwrap()), Err(TOO_LONG));
    }

    #[test]
    fn a_token_in_place_of_a_path_is_not_repeated() {
        for token in [TokenDigest::of_new_user([7; 32]).0, "eyJhbGciOi.e30.c2ln".into()] {
            let error = read(Path::new(&token)).unwrap_err();
            assert!(!error.contains(&token), "{error}");
        }
    }
}
