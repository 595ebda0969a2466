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

/// The token that a listener requires. The default requires none.
#[derive(Clone, Default)]
pub struct Secret(Option<String>);

impl Secret {
    /// Reads the token in `file`. Without a file, no token is required.
    pub fn of(file: Option<&Path>) -> Result<Secret, SecretError> {
        Ok(Secret(file.map(read).transpose()?))
    }

    /// The token to send in a hello; empty if there is none.
    pub fn text(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether `presented` matches, or no token is required. The timing reveals only the length.
    pub fn admits(&self, presented: &str) -> bool {
        let Some(secret) = &self.0 else { return true };
        secret.as_bytes().ct_eq(presented.as_bytes()).into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Token(secret)" } else { "Token(open)" })
    }
}

/// The text of a token file without surrounding white space.
pub fn read(path: &Path) -> Result<String, SecretError> {
    let text = std::fs::read_to_string(path)
        .map_err(|source| SecretError::Unreadable { path: path.into(), source })?;
    let text = text.trim();
    if text.is_empty() {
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
        let token = Secret(Some("correct horse".into()));
        for (presented, admitted) in [
            ("correct horse", true),
            ("correct horsf", false),
            ("correct hors", false),
            ("correct horse ", false),
            ("", false),
        ] {
            assert_eq!(token.admits(presented), admitted, "{presented:?}");
        }
        assert!(Secret::default().admits("") && Secret::default().admits("anything"));
        assert_eq!(format!("{token:?}"), "Token(secret)");
    }

    #[test]
    fn token_files_are_trimmed_and_checked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let of = |text: &str| {
            std::fs::write(&path, text).unwrap();
            Secret::of(Some(&path))
        };
        assert_eq!(of(" secret\n").unwrap().text(), "secret");
        assert!(matches!(of("\n"), Err(SecretError::Empty { .. })));
        assert!(matches!(of(&"x".repeat(2000)), Err(SecretError::TooLong { .. })));
        assert!(matches!(Secret::of(Some(dir.path())), Err(SecretError::Unreadable { .. })));
        assert_eq!(Secret::of(None).unwrap().text(), "");
    }
}
