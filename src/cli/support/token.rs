//! Reads token files, and creates and shows new tokens.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;

use aqueduct_client::unstable::token_file::{is_token, parse, read_bytes};

use super::exit::Failure;
use super::output::escape;

/// Reads the token in a file, without a byte order mark and surrounding white space.
pub fn read(path: &Path) -> Result<String, Failure> {
    let bytes = File::open(path).and_then(read_bytes).map_err(|error| match is_token(path) {
        // The usual message would repeat the token.
        true => Failure::usage("a token was given in place of the name of a file")
            .hint("save the token to a file, and give that file's name"),
        false => Failure::unreadable(path, &error),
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
    use crate::types::TokenDigest;

    #[test]
    fn a_token_in_place_of_a_path_is_not_repeated() {
        let (token, _) = TokenDigest::of_new_user([7; 32]);
        let failure = read(Path::new(&token)).unwrap_err();
        assert!(!failure.to_json().to_string().contains(&token), "{failure:?}");
    }
}
