//! Tests against a mock issuer, and what they share.

mod fetching;
mod mock;
mod settings;
mod sign_in;
mod tokens;

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;

use self::mock::Mock;
use super::issuer::State;
use super::{Issuers, OidcSettings, Verified, now};
use crate::types::{Code, Rejection};

const HOUR: Duration = Duration::from_secs(3600);
/// How long a test waits for what must happen.
const SOON: Duration = Duration::from_secs(30);
const CONSOLE: &str =
    "[issuer.console]\nclient_id = 'aqueduct'\nredirect_url = 'https://console.test'\n";

/// A file with the issuer `corp`, which maps the group `ops` to the user `ops`.
fn file(url: &str, more: &str) -> String {
    format!(
        "[[issuer]]\nname = 'corp'\nurl = '{url}'\naudiences = ['other', 'aqueduct']\n\
         rules = [{{ when = {{ groups = 'ops' }}, user = 'ops' }}]\n{more}"
    )
}

fn parsed(text: &str) -> OidcSettings {
    OidcSettings::parse(text.as_bytes()).unwrap()
}

/// Valid claims for [`file`], except for `changes`. A null removes a claim.
fn claims(mock: &Mock, changes: Value) -> Value {
    let exp = (now() + HOUR).as_secs();
    let mut all = json!({"iss": mock.url, "aud": "aqueduct", "sub": "ada", "exp": exp, "groups": ["a", "ops"]});
    let fields = all.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    all
}

fn valid_token(mock: &Mock) -> String {
    mock.signer.sign(&claims(mock, json!({})))
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, Rejection>, code: Code, cause: &str) {
    let Err(why) = outcome else { panic!("accepted despite: {cause}") };
    let text = format!("{why}: {}", why.hint);
    assert!(why.code == code && text.contains(cause), "not {code} with '{cause}': {text}");
    assert!(!text.contains("eyJ") && !why.hint.is_empty(), "{text}");
}

/// The issuers of a node, with their task and data directory.
struct Node {
    issuers: Issuers,
    task: JoinSet<()>,
    dir: TempDir,
}

impl Node {
    /// Does not wait for a fetch.
    fn start_in(dir: TempDir, text: &str) -> Node {
        let (issuers, mut task) = (Issuers::none(), JoinSet::new());
        issuers.set(parsed(text));
        task.spawn(issuers.clone().run(dir.path().into()));
        Node { issuers, task, dir }
    }

    /// Waits until the first fetch has ended.
    async fn start(text: &str) -> Node {
        let node = Node::start_in(tempfile::tempdir().unwrap(), text);
        node.until_fetched().await;
        node
    }

    async fn stop(mut self) -> TempDir {
        self.task.shutdown().await;
        self.dir
    }

    /// Waits until the first issuer has no fetch under way, and returns the failure of its last.
    async fn until_fetched(&self) -> Option<String> {
        let mut state = self.issuers.list()[0].state.subscribe();
        let ended = tokio::time::timeout(SOON, state.wait_for(|state| !state.is_fetching)).await;
        ended.unwrap().unwrap().failure.clone()
    }

    /// Makes the fetch that is due every ten minutes.
    async fn fetch(&self) -> Option<String> {
        self.change(|state| state.is_fetching = true);
        self.until_fetched().await
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.issuers.list()[0].state.send_modify(change);
    }

    async fn verify(&self, token: &str) -> Result<Verified, Rejection> {
        self.issuers.verify(token).await
    }
}

/// Writes a file, and returns the line of TOML that names it.
fn file_setting(dir: &Path, setting: &str, contents: &str) -> String {
    std::fs::write(dir.join(setting), contents).unwrap();
    format!("{setting} = '{}'\n", dir.join(setting).display())
}
