//! Reads token files, and creates and shows new tokens.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;

use aqueduct_client::unstable::text;

use super::exit::Failure;
use super::output::escape;
use crate::types::TokenDigest;
use crate::types::limits::TOKEN_BYTES_MAX;

/// The most that is read of a token file. White space around the token counts.
const FILE_BYTES_MAX: usize = 4 * TOKEN_BYTES_MAX;

/// Reads the token in a file, without a byte order mark and surrounding white space.
pub fn read(path: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let limit = FILE_BYTES_MAX as u64 + 1;
    let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| match path.to_str().and_then(TokenDigest::of_any) {
        // The usual message would repeat the token.
        Some(_) => Failure::usage("a token was given in place of the name of a file")
            .hint("save the token to a file, and give that file's name"),
        None => Failure::unreadable(path, &error),
    })?;
    let token = parse(&bytes).map_err(|fault| {
        Failure::usage(format!("the token file {} {fault}", path.display()))
            .hint("the file must contain only the token, as UTF-8 text")
    })?;
    if token.is_empty() {
        let path = path.display().to_string();
        eprintln!("note: the token file {} is empty", escape(&path));
    }
    Ok(token)
}

fn parse(bytes: &[u8]) -> Result<String, &'static str> {
    const TOO_LONG: &str = "is too long for a token";
    if bytes.len() > FILE_BYTES_MAX {
        return Err(TOO_LONG);
    }
    match text::decode(bytes).map_err(|_| "is not UTF-8 text")?.trim() {
        token if token.len() > TOKEN_BYTES_MAX => Err(TOO_LONG),
        token => Ok(token.into()),
    }
}

/// The random bytes for a new token.
pub fn random() -> io::Result<[u8; 32]> {
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(random)
}

/// Prints a line with the only copy of a token, and reports any write error.
pub fn write_line(text: &str) -> io::Result<()> {
    // Not through `Stdout`, which ignores some errors and would write its buffer again at exit.
    let stdout = io::stdout().as_fd().try_clone_to_owned()?;
    File::from(stdout).write_all(format!("{text}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_editors_save_it() {
        for text in ["s3cret", "s3cret\n", "s3cret\r\n", "\u{feff}s3cret\r\n\r\n", " s3cret "] {
            assert_eq!(parse(text.as_bytes()), Ok("s3cret".into()), "{text:?}");
        }
        assert_eq!(parse(b"\xff\xfes\x003\0\r\0\n\0"), Ok("s3".into()));
        let long = "x".repeat(TOKEN_BYTES_MAX + 1);
        for (bytes, fault) in [
            (&b"s\x003\x00"[..], "is not UTF-8 text"),
            (long.as_bytes(), "is too long for a token"),
        ] {
            assert_eq!(parse(bytes), Err(fault), "{bytes:?}");
        }
    }

    #[test]
    fn a_token_in_place_of_a_path_is_not_repeated() {
        let (token, _) = TokenDigest::of_new_user([7; 32]);
        let failure = read(Path::new(&token)).unwrap_err();
        assert!(!failure.to_json().to_string().contains(&token), "{failure:?}");
    }
}
