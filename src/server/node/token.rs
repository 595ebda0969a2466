//! Shared secrets: read from files, compared in constant time, never printed.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fmt, io};

use aqueduct_client::unstable::text;
use subtle::ConstantTimeEq;
use thiserror::Error;

use crate::support::env::secret_files;
use crate::types::limits::TOKEN_BYTES_MAX;

/// The time within which all nodes must see a changed token file, so that none refuses another.
/// Kubernetes takes up to a minute and a half to update a mounted secret.
const SPREAD_MAX: Duration = Duration::from_secs(120);

/// Why a token file cannot be used.
#[derive(Debug, Error)]
pub enum SecretError {
    #[error("cannot read the token file {path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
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
    former: Option<Former>,
}

/// A token that has left this node's file, but perhaps not yet those of the others. It is presented
/// for [`SPREAD_MAX`], and accepted for twice as long, since the last node presents it until then.
#[derive(Clone, PartialEq)]
struct Former {
    token: String,
    replaced_at: Instant,
    is_presented: bool,
}

impl Secret {
    /// Reads the tokens in `file` and `also`. Without `file`, no token is required.
    pub fn of(file: Option<&Path>, also: Option<&Path>) -> Result<Secret, SecretError> {
        let (token, also) = (file.map(read).transpose()?, also.map(read).transpose()?);
        Ok(Secret { token, also, former: None })
    }

    /// Takes over from `old`, while the other nodes may still have that.
    pub fn succeed(&mut self, old: &Secret, now: Instant) {
        self.former = if self.token == old.token {
            old.former.clone()
        } else if self.token == old.also || self.text() == old.text() {
            // The operator has prepared the others for this token, or has taken a change back.
            None
        } else {
            Some(Former { token: old.text().into(), replaced_at: now, is_presented: true })
        };
    }

    /// Lets the former token run out.
    pub fn age(&mut self, now: Instant) {
        self.former.take_if(|former| now >= former.replaced_at + 2 * SPREAD_MAX);
        if let Some(former) = &mut self.former {
            former.is_presented &= now < former.replaced_at + SPREAD_MAX;
        }
    }

    /// Notes the token of another node. One that presents the new token may have started since the
    /// change, and then knows no other.
    pub fn hear(&mut self, presented: &str) {
        if let Some(former) = &mut self.former {
            former.is_presented &= !self.token.as_ref().is_some_and(|new| equal(new, presented));
        }
    }

    /// The token to send in a hello; empty if there is none.
    pub fn text(&self) -> &str {
        let former = self.former.as_ref().filter(|former| former.is_presented);
        former.map(|former| &former.token).or(self.token.as_ref()).map_or("", String::as_str)
    }

    /// Whether `presented` is one of the tokens. The timing reveals only their lengths.
    pub fn matches(&self, presented: &str) -> bool {
        let former = self.former.iter().map(|former| &former.token);
        let all = self.token.iter().chain(&self.also).chain(former);
        all.fold(false, |found, token| found | equal(token, presented))
    }

    /// Whether there is a token.
    pub fn is_required(&self) -> bool {
        self.token.is_some()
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

fn equal(token: &str, presented: &str) -> bool {
    unmarked(token).ct_eq(unmarked(presented)).into()
}

/// A token without the byte order mark that some editors save. A program that reads its token
/// from such a file may send the mark along.
fn unmarked(token: &str) -> &[u8] {
    token.strip_prefix('\u{feff}').map_or(token, str::trim_start).as_bytes()
}

/// The text of a token file without surrounding white space.
pub fn read(path: &Path) -> Result<String, SecretError> {
    let text = secret_files::read(path)
        .and_then(|bytes| Ok(text::decode(&bytes)?.into_owned()))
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

    fn secret(token: &str) -> Secret {
        Secret { token: Some(token.into()), ..Secret::default() }
    }

    #[test]
    fn nodes_that_see_a_new_token_at_different_moments_accept_each_other() {
        let (start, spread) = (Instant::now(), SPREAD_MAX.as_secs());
        for late in [0, 1, spread / 2, spread] {
            let mut nodes = [(0, secret("old")), (late, secret("old"))];
            for second in 0..=late + 2 * spread {
                let now = start + Duration::from_secs(second);
                for (changes_at, node) in &mut nodes {
                    // Other files change all the time.
                    let new = secret(if second < *changes_at { "old" } else { "new" });
                    let old = std::mem::replace(node, new);
                    node.succeed(&old, now);
                    node.age(now);
                }
                let [(_, a), (_, b)] = &nodes;
                assert!(a.admits(b.text()) && b.admits(a.text()), "{late} s late, at {second} s");
            }
            assert!(nodes.iter().all(|(_, node)| *node == secret("new")));
        }
    }

    #[test]
    fn a_former_token_is_presented_only_while_the_others_may_lack_the_new_one() {
        let after = |old: &Secret, token: &str| {
            let mut new = secret(token);
            new.succeed(old, Instant::now());
            new
        };
        let mut changing = after(&secret("old"), "new");
        assert_eq!(after(&changing, "old"), secret("old"));
        assert_eq!(after(&changing, "newer").text(), "old");
        for (heard, presented) in [("old", "old"), ("new", "new"), ("old", "new")] {
            changing.hear(heard);
            assert_eq!((changing.text(), changing.admits("old")), (presented, true));
        }
        let prepared = Secret { also: Some("new".into()), ..secret("old") };
        assert_eq!(after(&prepared, "new"), secret("new"));
    }

    #[test]
    fn only_the_same_text_is_admitted() {
        let token = Secret { also: Some("staple".into()), ..secret("correct horse") };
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
        assert!(marked.text() == "secret" && marked.admits("\u{feff}secret"));
        std::fs::write(&path, b"\xff\xfes\x003\0\r\0\n\0").unwrap();
        assert_eq!(read(&path).unwrap(), "s3");
        assert!(matches!(of("\n"), Err(SecretError::Empty { .. })));
        assert!(matches!(of(&"x".repeat(2000)), Err(SecretError::TooLong { .. })));
        assert!(matches!(Secret::of(Some(dir.path()), None), Err(SecretError::Unreadable { .. })));
        assert_eq!(Secret::of(None, None).unwrap().text(), "");
    }
}
