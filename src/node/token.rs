//! Shared secrets: read from files, compared in constant time, never printed.

use std::fmt;
use std::path::{Path, PathBuf};

use subtle::ConstantTimeEq;
use thiserror::Error;

use crate::types::limits::TOKEN_BYTES_MAX;

/// Why a token file cannot be used.
#[derive(Debug, Error)]
pub enum SecretError {
    #[error("cannot read the token file {path}: {source}")]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("the token file {path} is empty: write one line of random text into it")]
    Empty { path: PathBuf },
    #[error("the token in {path} is longer than {TOKEN_BYTES_MAX} bytes")]
    TooLong { path: PathBuf },
}

/// The token that a listener requires, and a second one that it also accepts. The default requires
/// none.
#[derive(Clone, Default, PartialEq)]
pub struct Secret {
    token: Option<String>,
    also: Option<String>,
}

impl Secret {
    /// Reads the tokens in `file` and `also`. Without `file`, no token is required.
    pub fn of(file: Option<&Path>, also: Option<&Path>) -> Result<Secret, SecretError> {
        Ok(Secret { token: file.map(read).transpose()?, also: also.map(read).transpose()? })
    }

    /// The token to send in a hello; empty if there is none.
    pub fn text(&self) -> &str {
        self.token.as_deref().unwrap_or_default()
    }

    /// Whether `presented` is one of the two tokens. The timing reveals only their lengths.
    pub fn matches(&self, presented: &str) -> bool {
        let equals = |token: &String| bool::from(unmarked(token).ct_eq(unmarked(presented)));
        self.token.as_ref().is_some_and(equals) | self.also.as_ref().is_some_and(equals)
    }

    /// Whether `presented` matches, or no token is required.
    pub fn admits(&self, presented: &str) -> bool {
        self.token.is_none() || self.matches(presented)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.token.is_some() { "Token(secret)" } else { "Token(open)" })
    }
}

/// A token without the byte order mark that some editors save. Clients send it or not, by release.
fn unmarked(token: &str) -> &[u8] {
    token.strip_prefix('\u{feff}').map_or(token, str::trim_start).as_bytes()
}

/// The text of a token file without surrounding white space.
pub fn read(path: &Path) -> Result<String, SecretError> {
    let text = std::fs::read_to_string(path)
        .map_err(|source| SecretError::Unreadable { path: path.into(), source })?;
    let text = text.trim();
    if unmarked(text).is_empty() {
        return Err(SecretError::Empty { path: path.into() });
    }
    if text.len() > TOKEN_BYTES_MAX {
        return Err(SecretError::TooLong { path: path.into() });
    }
    Ok(text.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_text_is_admitted() {
        let token = Secret { token: Some("correct horse".into()), also: Some("staple".into()) };
        for (presented, admitted) in [
            ("correct horse", true),
            ("staple", true),
            ("correct horsf", false),
            ("correct hors", false),
            ("correct horse ", false),
            ("", false),
        ] {
            assert_eq!(token.admits(presented), admitted, "{presented:?}");
        }
        assert!(Secret::default().admits("") && Secret::default().admits("anything"));
        assert!(!Secret::default().matches(""));
        assert_eq!(format!("{token:?}"), "Token(secret)");
    }

    #[test]
    fn token_files_are_trimmed_and_checked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let of = |text: &str| {
            std::fs::write(&path, text).unwrap();
            Secret::of(Some(&path), None)
        };
        assert_eq!(of(" secret\n").unwrap().text(), "secret");
        let marked = of("\u{feff}secret\r\n").unwrap();
        assert!(marked.admits("secret") && marked.admits(marked.text()));
        assert!(matches!(of("\n"), Err(SecretError::Empty { .. })));
        assert!(matches!(of(&"x".repeat(2000)), Err(SecretError::TooLong { .. })));
        assert!(matches!(Secret::of(Some(dir.path()), None), Err(SecretError::Unreadable { .. })));
        assert_eq!(Secret::of(None, None).unwrap().text(), "");
    }
}
