//! Hands over the token that `user add` or `user rotate` has made, of which there is no other copy.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use serde_json::json;

use crate::cli::args::Format;
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::interrupt::Interrupts;
use crate::cli::support::output::{self, escape};
use crate::cli::support::token;
use crate::client::AdminError;
use crate::types::{Name, TokenDigest};
use crate::wire::admin::{Answer, UserReport};

/// A user's new token. The cluster receives only its digest.
pub struct NewToken<'a> {
    user: &'a Name,
    text: String,
    pub digest: TokenDigest,
    file: Option<StagedFile<'a>>,
}

impl<'a> NewToken<'a> {
    /// Makes a token. If it is for a file, writes it beside that file now, so that a path that cannot
    /// be written fails before the cluster is changed.
    pub fn generate(user: &'a Name, file: Option<&'a Path>) -> Result<NewToken<'a>, Failure> {
        let (text, digest) = TokenDigest::of_new_user(token::random()?);
        let stage = |path: &'a Path| {
            StagedFile::write(path, &text).map_err(|error| {
                Failure::usage(format!("cannot write {}: {error}", path.display()))
                    .hint("check the path and its permissions; nothing was changed")
            })
        };
        Ok(NewToken { user, file: file.map(stage).transpose()?, text, digest })
    }

    /// Awaits the request that registers the token, and hands the token over in every case where it
    /// may be valid. `describe` says what was done.
    pub async fn register(
        self,
        format: Format,
        request: LocalBoxFuture<'_, Result<Answer<UserReport>, AdminError>>,
        describe: &dyn Fn(&UserReport) -> String,
    ) -> Result<Exit, Failure> {
        let mut interrupts = Interrupts::catch()?;
        let outcome = tokio::select! { biased;
            outcome = request => outcome,
            () = interrupts.any() => Err(AdminError::Unknown { reason: "interrupted".into() }),
        };
        let (written, exit) = match outcome {
            Ok(answer) => (self.show(format, &answer, &describe(&answer.value)), Exit::Ok),
            Err(error @ AdminError::Unknown { .. }) => {
                (self.show_unconfirmed(format, error), Exit::Unknown)
            }
            Err(error) => return Err(error.into()),
        };
        let Err(error) = written else { return Ok(exit) };
        // Not as a `Failure`, whose JSON would go to the stdout that has just failed.
        eprintln!(
            "error: cannot write to stdout: {error}; `aqueduct user rotate {}` makes another token",
            self.user
        );
        Ok(if exit == Exit::Ok { Exit::CheckFailed } else { exit })
    }

    /// Without JSON, stdout has the token alone, so that it can be redirected to a file.
    fn show(&self, format: Format, answer: &Answer<UserReport>, done: &str) -> io::Result<()> {
        let saved = self.file.as_ref().and_then(StagedFile::publish);
        if format != Format::Table {
            let mut document = json!(answer);
            match saved {
                Some(path) => document["token_file"] = json!(path.to_string_lossy()),
                None => document["token"] = json!(self.text),
            }
            return token::write_line(&output::to_json(&document, format == Format::Json));
        }
        if let Some(path) = saved {
            let path = path.to_string_lossy();
            output::say(format_args!(
                "{done}\nIts token is in {}, for --token-file.",
                escape(&path)
            ));
            return Ok(());
        }
        eprintln!(
            "{done}\nIts token is shown only now. Save it to a file for --token-file (`> FILE` and \
             --token-out FILE do that):"
        );
        token::write_line(&self.text)
    }

    /// Leaves the file as it is, because the token in it may be the only valid one.
    fn show_unconfirmed(&self, format: Format, error: AdminError) -> io::Result<()> {
        let failure = Failure::from(error).hint(
            "save this token to a file: it is valid if `aqueduct user whoami --token-file FILE` \
             accepts it; otherwise repeat the command",
        );
        if format == Format::Table {
            failure.print(format);
            return token::write_line(&self.text);
        }
        let mut document = failure.to_json();
        (document["name"], document["token"]) = (json!(self.user), json!(self.text));
        token::write_line(&document.to_string())
    }
}

/// Whether replacing this file would destroy something else than a user's token.
fn holds_other_data(path: &Path) -> bool {
    let is_token = |text: String| TokenDigest::of_user(&text).is_some();
    fs::metadata(path).is_ok_and(|file| file.len() > 0) && !token::read(path).is_ok_and(is_token)
}

/// A token in a temporary file that only its owner can read. Removed unless it is published.
struct StagedFile<'a> {
    temporary: PathBuf,
    target: &'a Path,
}

impl<'a> StagedFile<'a> {
    fn write(target: &'a Path, token: &str) -> io::Result<StagedFile<'a>> {
        // The rename would replace a link or a device instead of writing to it.
        if fs::symlink_metadata(target).is_ok_and(|existing| !existing.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        if holds_other_data(target) {
            return Err(io::Error::other("it exists, and does not hold a user's token"));
        }
        let temporary = target.with_added_extension(format!("{:08x}.tmp", fastrand::u32(..)));
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let staged = StagedFile { temporary, target };
        writeln!(file, "{token}")?;
        file.sync_all()?;
        Ok(staged)
    }

    /// Gives the file its name, or warns that it cannot.
    fn publish(&self) -> Option<&'a Path> {
        let Err(error) = fs::rename(&self.temporary, self.target) else { return Some(self.target) };
        let target = self.target.to_string_lossy();
        eprintln!(
            "warning: cannot write {}: {error}; the token is printed instead",
            escape(&target)
        );
        None
    }
}

impl Drop for StagedFile<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.temporary);
    }
}
