//! Hands over the token that a command has made for a user or a member cluster, of which there is no other copy.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use serde::Serialize;
use serde_json::json;

use crate::args::Format;
use crate::client::AdminError;
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Interrupts;
use crate::support::output::{self, escape};
use crate::support::token;
use crate::types::{Name, TokenDigest, advice, fill_advice};
use crate::wire::admin::Answer;

/// Whose token it is, with the words that differ between the two kinds.
pub struct Holder {
    make: fn([u8; 32]) -> (String, TokenDigest),
    recognize: fn(&str) -> Option<TokenDigest>,
    noun: &'static str,
    /// The advice that makes another token.
    rotation: &'static str,
    /// The flag that takes the token's file.
    flag: &'static str,
}

impl Holder {
    pub const USER: Holder = Holder {
        make: TokenDigest::of_new_user,
        recognize: TokenDigest::of_user,
        noun: "user",
        rotation: advice!(user_rotate),
        flag: "--token-file",
    };
    pub const MEMBER: Holder = Holder {
        make: TokenDigest::of_new,
        recognize: TokenDigest::of,
        noun: "member cluster",
        rotation: advice!(clusters_rotate),
        flag: "`bridge set --peer-token-file`",
    };
}

/// A new token. The cluster receives only its digest.
pub struct NewToken<'a> {
    holder: &'a Holder,
    name: &'a Name,
    text: String,
    pub digest: TokenDigest,
    file: Option<StagedFile<'a>>,
}

impl<'a> NewToken<'a> {
    /// Makes a token. If it is for a file, writes it beside that file now, so that a path that cannot
    /// be written fails before the cluster is changed.
    pub fn generate(
        holder: &'a Holder,
        name: &'a Name,
        file: Option<&'a Path>,
    ) -> Result<NewToken<'a>, Failure> {
        let (text, digest) = (holder.make)(token::random()?);
        let stage = |path: &'a Path| {
            StagedFile::write(path, holder, &text).map_err(|error| {
                Failure::usage(format!("cannot write {}: {error}", path.display()))
                    .hint("check the path and its permissions; nothing was changed")
            })
        };
        Ok(NewToken { holder, name, file: file.map(stage).transpose()?, text, digest })
    }

    /// Awaits the request that registers the token, and hands the token over in every case where it
    /// may be valid. `describe` says what was done.
    pub async fn register<T: Serialize>(
        self,
        format: Format,
        request: LocalBoxFuture<'_, Result<Answer<T>, AdminError>>,
        describe: &dyn Fn(&T) -> String,
    ) -> Result<Exit, Failure> {
        let mut interrupts = Interrupts::catch()?;
        let outcome = tokio::select! { biased;
            outcome = request => outcome,
            () = interrupts.any() => Err(AdminError::Unknown { reason: "interrupted".into() }),
        };
        let (written, exit) = match outcome {
            Ok(answer) => (self.show(format, json!(answer), &describe(&answer.value)), Exit::Ok),
            Err(error @ AdminError::Unknown { .. }) => {
                (self.show_unconfirmed(format, error), Exit::Unknown)
            }
            Err(error) => return Err(error.into()),
        };
        let Err(error) = written else { return Ok(exit) };
        // Not as a `Failure`, whose JSON would go to the stdout that has just failed.
        eprintln!(
            "error: cannot write to stdout: {error}; {} makes another token",
            fill_advice(self.holder.rotation, &[&self.name])
        );
        Ok(if exit == Exit::Ok { Exit::CheckFailed } else { exit })
    }

    /// Without JSON, stdout has the token alone, so that it can be redirected to a file.
    fn show(&self, format: Format, mut document: serde_json::Value, done: &str) -> io::Result<()> {
        let flag = self.holder.flag;
        let saved = self.file.as_ref().and_then(StagedFile::publish);
        if format != Format::Table {
            document["name"] = json!(self.name);
            match saved {
                Some(path) => document["token_file"] = json!(path.to_string_lossy()),
                None => document["token"] = json!(self.text),
            }
            return token::write_line(&output::to_json(&document, format == Format::Json));
        }
        if let Some(path) = saved {
            let path = path.to_string_lossy();
            output::say(format_args!("{done}\nIts token is in {}, for {flag}.", escape(&path)));
            return Ok(());
        }
        eprintln!(
            "{done}\nIts token is shown only now. Save it to a file for {flag} (`> FILE` and \
             --token-out FILE do that):"
        );
        token::write_line(&self.text)
    }

    /// Leaves the file as it is, because the token in it may be the only valid one.
    fn show_unconfirmed(&self, format: Format, error: AdminError) -> io::Result<()> {
        let failure = Failure::from(error).hint(concat!(
            "save this token to a file: it is valid if ",
            advice!(whoami_with),
            " accepts it; otherwise repeat the command"
        ));
        if format == Format::Table {
            failure.print(format);
            return token::write_line(&self.text);
        }
        let mut document = failure.to_json();
        (document["name"], document["token"]) = (json!(self.name), json!(self.text));
        token::write_line(&document.to_string())
    }
}

/// Whether replacing this file would destroy something else than such a token.
fn holds_other_data(path: &Path, holder: &Holder) -> bool {
    let is_token = |text: String| (holder.recognize)(&text).is_some();
    fs::metadata(path).is_ok_and(|file| file.len() > 0) && !token::read(path).is_ok_and(is_token)
}

/// A token in a temporary file that only its owner can read. Removed unless it is published.
struct StagedFile<'a> {
    temporary: PathBuf,
    target: &'a Path,
}

impl<'a> StagedFile<'a> {
    fn write(target: &'a Path, holder: &Holder, token: &str) -> io::Result<StagedFile<'a>> {
        // The rename would replace a link or a device instead of writing to it.
        if fs::symlink_metadata(target).is_ok_and(|existing| !existing.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        if holds_other_data(target, holder) {
            return Err(io::Error::other(format!(
                "it exists, and does not hold a {}'s token",
                holder.noun
            )));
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
