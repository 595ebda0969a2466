//! [`OwnToken`]: the token that a command presents, from `--token-file` or `--token-command`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;

use super::exit::Failure;
use super::options::Common;
use super::{token, token_command};
use crate::client::TokenSource;
use crate::server::env::TokioRuntime;
use crate::server::env::secret_files::{LOOK_EVERY, is_pipe};

/// The tokens by file and command. All clients of a command share one, so a pipe is read only once.
static KNOWN: Mutex<BTreeMap<Origin, OwnToken>> = Mutex::new(BTreeMap::new());

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    File(PathBuf),
    Command(String),
}

/// A token that may change while the command runs. The default is no token. Cheap to clone.
#[derive(Clone, Default)]
pub struct OwnToken {
    /// The token if it has no source, because it came from a pipe.
    fixed: String,
    source: Option<TokenSource>,
}

impl OwnToken {
    /// The token that the options name. The first call reads its file or runs its command.
    pub fn of(common: &Common) -> Result<OwnToken, Failure> {
        let origin = match (&common.token_file, &common.token_command) {
            (None, None) => return Ok(OwnToken::default()),
            (Some(path), None) => Origin::File(path.clone()),
            (None, Some(command)) => Origin::Command(command.clone()),
            (Some(_), Some(_)) => {
                return Err(Failure::usage("both a token file and a token command are given")
                    .hint("give one of --token-file and --token-command, or set one of their variables"));
            }
        };
        let mut known = KNOWN.lock();
        if let Some(token) = known.get(&origin) {
            return Ok(token.clone());
        }
        let token = match &origin {
            Origin::File(path) => OwnToken::of_file(path)?,
            Origin::Command(command) => OwnToken::of_source(token_command::source(command)?),
        };
        known.insert(origin, token.clone());
        Ok(token)
    }

    fn of_file(path: &Path) -> Result<OwnToken, Failure> {
        let first = token::read(path)?;
        Ok(match is_pipe(path) {
            true => OwnToken { fixed: first, source: None },
            false => OwnToken::of_source(TokenSource::file(path).starting_with(first)),
        })
    }

    fn of_source(source: TokenSource) -> OwnToken {
        OwnToken { fixed: String::new(), source: Some(source) }
    }

    /// The latest token; empty if there is none.
    pub fn latest(&self) -> String {
        TokenSource::token_or(self.source.as_ref(), &self.fixed)
    }

    /// What gives the token to a client, if it can change.
    pub fn source(&self) -> Option<TokenSource> {
        self.source.clone()
    }

    /// Keeps [`Self::latest`] current until the program ends. Only its direct callers need that.
    pub fn follow(&self) {
        let Some(source) = self.source() else { return };
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(LOOK_EVERY).await;
                fetch(&source).await;
            }
        });
    }

    /// Looks for a successor of the token `refused`, and returns whether there is one.
    pub async fn replace(&self, refused: &str) -> bool {
        let Some(source) = &self.source else { return false };
        if source.token() == refused {
            source.note_refusal();
            fetch(source).await;
        }
        let is_new = source.token() != refused;
        if is_new {
            // Otherwise a token command would go on running every second.
            source.note_admission();
        }
        is_new
    }
}

async fn fetch(source: &TokenSource) {
    // With a former token there is no error.
    let _ = source.fetch(&TokioRuntime::new(), Duration::MAX).await;
}
