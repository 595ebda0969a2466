//! The files with the secrets of new users, member clusters, webhooks and bridges.
//!
//! A file that exists is read, and never replaced. A missing one is written before the cluster
//! changes, so no failure leaves a secret that only the cluster knows.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::model::{Cluster, Definition, Definitions, Key, Kind, Webhook};
use super::parse::File;
use super::plan::Change;
use super::render;
use super::source::{Fault, Source};
use crate::args::Common;
use crate::support::exit::Failure;
use crate::support::{connect, output, secret_dir, token};
use crate::types::limits::TOKEN_BYTES_MAX;
use crate::types::{Code, Rejection, TokenDigest, WebhookSecret, WebhookUrl};

/// The secrets of a plan. Each change that needs one has an entry.
#[derive(Default)]
pub struct Secrets {
    pub digests: BTreeMap<Key, TokenDigest>,
    pub of_webhooks: BTreeMap<Key, WebhookSecret>,
    pub of_bridges: BTreeMap<Key, String>,
    used: BTreeSet<TokenDigest>,
    unwritten: BTreeMap<PathBuf, String>,
    /// The secrets that would have been made if their files were missing, each after its file's name.
    reused: BTreeMap<Key, (String, String)>,
}

impl Secrets {
    /// Reads or makes the secrets, and writes nothing.
    pub fn prepare(file: &File, directory: &Path, changes: &[Change]) -> Result<Secrets, Fault> {
        let mut secrets = Secrets::default();
        for change in changes {
            let key = &change.key;
            let named = file.secret_files.get(key);
            let is_needed = match key.kind {
                Kind::User | Kind::Member => change.old.is_none(),
                Kind::Bridge => change.old.is_none() && named.is_some(),
                _ => matches!(change.webhooks(), [None, Some(_)]),
            };
            if is_needed && change.new.as_ref().is_some_and(Definition::has_no_token) {
                let random = token::random().map_err(|why| {
                    let why = Failure::from(why);
                    file.fault(key, &why.message, &why.hint)
                })?;
                secrets.digests.insert(key.clone(), TokenDigest::of_new_user(random).1);
            } else if is_needed {
                let path =
                    directory.join(named.cloned().unwrap_or_else(|| render::secret_file(key)));
                secrets.add(key, &path).map_err(|why| file.fault(key, &why.message, &why.hint))?;
            }
        }
        Ok(secrets)
    }

    fn add(&mut self, key: &Key, path: &Path) -> Result<(), Failure> {
        let text = if key.kind == Kind::Bridge {
            read(path)?
        } else if path.exists() {
            let text = read(path)?;
            self.reused.insert(key.clone(), (path.display().to_string(), text.clone()));
            text
        } else {
            let random = token::random()?;
            let made = match key.kind {
                Kind::User => TokenDigest::of_new_user(random).0,
                Kind::Member => TokenDigest::of_new(random).0,
                _ => WebhookSecret::from_key(random).expose(),
            };
            self.unwritten.entry(path.into()).or_insert(made).clone()
        };
        let wrong = |why: &str| {
            Failure::usage(format!("{}: {why}", path.display()))
                .hint("correct that file, or name another")
        };
        match key.kind {
            Kind::Proxy => {
                let secret =
                    text.parse::<WebhookSecret>().map_err(|why| wrong(&why.to_string()))?;
                self.of_webhooks.insert(key.clone(), secret);
            }
            _ if text.len() > TOKEN_BYTES_MAX => return Err(wrong("it is too long for a token")),
            Kind::Bridge => {
                self.of_bridges.insert(key.clone(), text);
            }
            kind => {
                let digest = if kind == Kind::User {
                    TokenDigest::of_user(&text)
                } else {
                    TokenDigest::of(&text)
                };
                // A placeholder such as `aqu_TODO` must not become a valid token.
                let is_whole = text.get(4..).is_some_and(|digits| digits.len() == 64);
                let digest = digest.filter(|_| is_whole).ok_or_else(|| {
                    wrong(&format!("it is not the token of a {}", kind.words().0))
                })?;
                if !self.used.insert(digest) {
                    return Err(wrong("another definition has the same token"));
                }
                self.digests.insert(key.clone(), digest);
            }
        }
        Ok(())
    }

    /// Finds a token file that belongs to another user or member cluster. No report shows tokens, so
    /// this tries to connect with each.
    pub async fn find_taken_token(
        &self,
        common: &Common,
        cluster: &Cluster,
    ) -> Result<Option<(&Key, Rejection)>, Failure> {
        for (key, (path, text)) in &self.reused {
            if key.kind != Kind::Proxy
                && cluster.definitions.keys().any(|other| other.kind == key.kind)
                && connect::accepts_token(common, text).await?
            {
                let message = format!("{path} holds the token of another {}", key.kind.words().0);
                let hint = "name a token_file that does not exist yet, to get a new token";
                return Ok(Some((key, Rejection::new(Code::BadRequest, message).hint(hint))));
            }
        }
        Ok(None)
    }

    /// Warns of each secret that is not new. The cluster forgets revoked tokens, so only the caller can
    /// tell one from a token that a failed run has left.
    pub fn warn_of_reuse(&self, changes: &mut [Change]) {
        for Change { key, reuse, .. } in changes {
            let Some((path, _)) = self.reused.get(&*key) else { continue };
            let path = output::escape(path);
            if key.kind == Kind::Proxy {
                eprintln!("note: {key} gets the existing secret in {path}");
            } else {
                *reuse = Some(format!(
                    "this makes the token in {path} valid, even if it was revoked; remove that file \
                     to get a new token"
                ));
            }
        }
    }

    /// Writes the secrets that were made, for their owner only.
    pub fn write(&self) -> anyhow::Result<()> {
        let failed = |path: &Path| format!("nothing was changed: cannot write {}", path.display());
        let directories =
            BTreeSet::from_iter(self.unwritten.keys().filter_map(|path| path.parent()));
        // A directory comes before those within it, so it is still missing or empty at its turn.
        for directory in directories.into_iter().filter(|path| secret_dir::is_for_secrets(path)) {
            secret_dir::create(directory).with_context(|| failed(directory))?;
        }
        for (path, text) in &self.unwritten {
            create(path, text).with_context(|| failed(path))?;
        }
        // Syncing afterwards lets the file system commit many files at once.
        for path in self.unwritten.keys() {
            fs::File::open(path).and_then(|file| file.sync_all()).with_context(|| failed(path))?;
            eprintln!("note: wrote a new secret to {}", output::escape(&path.to_string_lossy()));
        }
        Ok(())
    }
}

/// Takes the paths out of the URLs of an export. With a `directory`, each URL that the cluster shows whole goes into
/// its `url_file`.
pub fn export_urls(definitions: &mut Definitions, directory: Option<&Path>) -> anyhow::Result<()> {
    for (key, definition) in definitions {
        let Definition::Settings(settings) = definition else { continue };
        let Some(webhook) = &mut settings.webhook else { continue };
        let has_path = |url: &WebhookUrl| url.path_and_query().split('?').next() != Some("/");
        if !webhook.url.as_ref().is_some_and(has_path) {
            continue;
        }
        match (webhook.whole_url(), directory) {
            (Some(url), Some(directory)) => {
                let path = directory.join(render::url_file(key));
                replace(&path, &url.expose())
                    .with_context(|| format!("cannot write {}", path.display()))?;
            }
            (Some(_), None) => {
                eprintln!(
                    "note: the path of the webhook of {key} is left out; --base-dir saves it"
                );
            }
            (None, _) => {}
        }
        webhook.url = webhook.hidden_url().parse().ok();
    }
    Ok(())
}

/// Writes a file in a directory that holds only secrets, in place of an earlier one.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), secret_dir::create)?;
    let new = path.with_extension("new");
    // An interrupted run may have left it.
    let _ = fs::remove_file(&new);
    create(&new, text)?;
    fs::rename(new, path)
}

/// Gives webhooks the URLs in their `url_file`. That may be missing where an export's `url` stands in.
pub fn read_urls(file: &mut File, directory: &Path) -> Result<(), Fault> {
    for (key, name) in std::mem::take(&mut file.url_files) {
        let path = directory.join(name);
        let given = file
            .definitions
            .get(&key)
            .and_then(Definition::webhook)
            .filter(|webhook| webhook.url.is_some());
        if given.is_some_and(|webhook| webhook.whole_url().is_none()) && !path.exists() {
            continue;
        }
        let text = read(&path).map_err(|why| file.fault(&key, &why.message, &why.hint))?;
        let hint = format!("correct {}", path.display());
        let url =
            text.parse::<WebhookUrl>().map_err(|why| file.fault(&key, &why.to_string(), &hint))?;
        let differs =
            |webhook: &Webhook| webhook.shown_url() != url.to_string() && !webhook.stands_for(&url);
        if given.is_some_and(differs) {
            return Err(file.fault(&key, "its url and its url_file differ", "remove one of them"));
        }
        if let Some(Definition::Settings(settings)) = file.definitions.get_mut(&key)
            && let Some(webhook) = &mut settings.webhook
        {
            webhook.url = Some(url);
            webhook.is_secret = true;
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, Failure> {
    let text = Source::read(path)?.text.trim().to_string();
    if text.lines().count() == 1 {
        return Ok(text);
    }
    Err(Failure::usage(format!("{} does not have exactly one line", path.display()))
        .hint("the file must contain only the secret"))
}

fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(file, "{text}").inspect_err(|_| drop(fs::remove_file(path)))
}
