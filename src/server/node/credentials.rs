//! A node's tokens, certificates, issuers and rules for webhooks, and their reload while it runs.

mod renewal;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use self::renewal::Renewal;
use super::config::{Level, Settings, check_for_start, check_reload, tls_finding};
use super::error::{NodeError, bad_setting};
use super::token::Secret;
use super::{listeners, telemetry};
use crate::adapters::http::AllowedOrigins;
use crate::adapters::webhook::{self, AllowList, Policy};
use crate::core::oidc::{Issuers, OidcSettings};
use crate::support::env::{Watch, WatchSender, watch};
use crate::support::log::{error, info, warn};
use crate::support::tls::{NodeTls, TlsError, TlsMode};

/// The tokens and certificates in force. Clones share them.
#[derive(Clone)]
pub struct Credentials(Arc<Inner>);

struct Inner {
    tls: NodeTls,
    webhooks: webhook::Handle,
    issuers: Issuers,
    /// By the keys of the adapters' listeners.
    adapter_tokens: BTreeMap<&'static str, (WatchSender<String>, Watch<String>)>,
    current: (WatchSender<Current>, Watch<Current>),
    /// The settings in force.
    settings: Mutex<Settings>,
    /// Locked while files are read, so that reloads take turns.
    renewal: Mutex<Renewal>,
    /// Whether the latest reload has failed with other settings than those in force. Only another
    /// reload shows that they are mended.
    settings_failed: AtomicBool,
    /// Whether the files that the settings in force name have failed. They are tried again.
    files_failed: AtomicBool,
    /// Whether one of those files has new contents that this process cannot see.
    has_stale_mount: AtomicBool,
    /// Whether this node has been called at the peer port as a member of a cluster. If not, nobody
    /// is known to share its token, and a changed one takes over at once.
    has_peers: AtomicBool,
}

/// What connections and dials wait for changes of.
#[derive(Clone, PartialEq)]
pub struct Current {
    pub cluster_token: Secret,
    pub client_token: Secret,
    pub refuses_plain: bool,
    /// The origins whose pages may use the HTTP API.
    pub origins: AllowedOrigins,
}

impl Current {
    fn read(settings: &Settings) -> Result<Current, NodeError> {
        let (cluster, client) = (&settings.cluster_token_file, &settings.client_token_file);
        Ok(Current {
            cluster_token: Secret::of(
                cluster.as_deref(),
                settings.cluster_token_also_file.as_deref(),
            )?,
            client_token: Secret::of(
                client.as_deref(),
                settings.client_token_also_file.as_deref(),
            )?,
            refuses_plain: settings.effective_tls_mode() == TlsMode::Required,
            origins: AllowedOrigins::parse(&settings.cors_allow)
                .map_err(|why| bad_setting("cors_allow", why))?,
        })
    }
}

impl Credentials {
    /// Checks `settings` and reads the files that they name.
    pub fn new(settings: Settings) -> Result<Credentials, NodeError> {
        let renewal = Mutex::new(Renewal::of(&settings));
        validate(&settings)?;
        let webhooks = webhook::Handle::default();
        webhooks.set_policy(webhook_policy(&settings)?);
        let issuers = Issuers::none();
        issuers.set(oidc_settings(&settings)?);
        Ok(Credentials(Arc::new(Inner {
            webhooks,
            issuers,
            adapter_tokens: adapter_tokens(&settings)?
                .into_iter()
                .map(|(key, token)| (key, watch(token)))
                .collect(),
            tls: NodeTls::new(&settings.tls_files()).map_err(unusable)?,
            current: watch(Current::read(&settings)?),
            settings: Mutex::new(settings),
            renewal,
            settings_failed: AtomicBool::new(false),
            files_failed: AtomicBool::new(false),
            has_stale_mount: AtomicBool::new(false),
            has_peers: AtomicBool::new(false),
        })))
    }

    pub fn tls(&self) -> &NodeTls {
        &self.0.tls
    }

    /// The webhooks of this node, which follow the settings in force.
    pub fn webhooks(&self) -> &webhook::Handle {
        &self.0.webhooks
    }

    /// The issuers whose JWTs this node accepts.
    pub fn issuers(&self) -> &Issuers {
        &self.0.issuers
    }

    /// The token of the adapter behind the listener `key`, if it has a token file.
    pub fn adapter_token(&self, key: &str) -> Option<Watch<String>> {
        self.0.adapter_tokens.get(key).map(|(_, token)| token.clone())
    }

    /// The settings in force.
    pub fn settings(&self) -> Settings {
        self.0.settings.lock().clone()
    }

    pub fn current(&self) -> Watch<Current> {
        self.0.current.1.clone()
    }

    /// The token to present to other nodes; empty if the cluster has none.
    pub fn cluster_token(&self) -> String {
        self.current().peek().cluster_token.text().to_string()
    }

    /// Notes the token with which another node was admitted to this member of a cluster.
    pub fn hear_peer(&self, token: &str) {
        self.0.has_peers.store(true, Ordering::Relaxed);
        self.0.current.0.modify(|current| current.cluster_token.hear(token));
    }

    /// Completes when plain connections are refused.
    pub async fn plain_refused(&self) {
        self.current().wait_for(|current| current.refuses_plain).await;
    }

    /// Completes when `token` is not, or no longer, admitted by the one of the two secrets that `of` picks.
    pub fn token_refused(
        &self,
        of: fn(&Current) -> &Secret,
        token: &str,
    ) -> impl Future<Output = ()> + use<> {
        let (credentials, token) = (self.clone(), token.to_string());
        async move {
            credentials.current().wait_for(|current| !of(current).admits(&token)).await;
        }
    }

    /// Whether the latest reload has failed.
    pub fn reload_failed(&self) -> bool {
        self.0.settings_failed.load(Ordering::Relaxed)
            || self.0.files_failed.load(Ordering::Relaxed)
            || self.0.has_stale_mount.load(Ordering::Relaxed)
    }

    pub fn reloader(&self) -> Reloader {
        Reloader(self.clone())
    }

    /// Reads the files that `next` names, and puts all of them in force or none. `carry_over` may
    /// give the new tokens a part of the old.
    fn put_in_force(
        &self,
        running: &Settings,
        next: &Settings,
        carry_over: &dyn Fn(&mut Current, &Current),
    ) -> Result<(), NodeError> {
        let inner = &self.0;
        let (mut current, policy) = (Current::read(next)?, webhook_policy(next)?);
        let (adapter_tokens, oidc) = (adapter_tokens(next)?, oidc_settings(next)?);
        let in_force = inner.tls.certificates();
        let new = NodeTls::new(&next.tls_files()).map_err(unusable)?.certificates();
        let errors = check_reload((running, &in_force), (next, &new));
        if !errors.is_empty() {
            return Err(NodeError::Config(errors));
        }
        // The last step that can fail.
        inner.tls.reload(&next.tls_files()).map_err(unusable)?;
        for certificate in inner.tls.certificates().iter().filter(|new| !in_force.contains(new)) {
            let (setting, names) = (certificate.setting, certificate.names.join(", "));
            info!(setting, names, expires = certificate.end(), "a new certificate is in force");
        }
        let old = inner.current.0.get();
        inner.current.0.modify(|old| {
            carry_over(&mut current, old);
            *old = current.clone();
        });
        for (token, is_new) in [
            ("client", old.client_token != current.client_token),
            ("cluster", old.cluster_token != current.cluster_token),
        ] {
            if is_new {
                info!("the accepted {token} tokens have changed");
            }
        }
        inner.webhooks.set_policy(policy);
        inner.issuers.set(oidc);
        for (key, token) in adapter_tokens {
            if let Some((in_force, _)) = inner.adapter_tokens.get(key) {
                in_force.set(token);
            }
        }
        Ok(())
    }
}

/// Gives a running node new settings for certificates, tokens and the log level, as SIGHUP does.
/// A node notices by itself when only the contents of its files change. Cheap to clone.
#[derive(Clone)]
pub struct Reloader(Credentials);

/// The outcome of a successful reload.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reloaded {
    /// The settings that have a new value. Files are read again even if their names are the same.
    pub changed: Vec<String>,
    /// The settings whose new value is not used, because that takes a restart.
    pub needs_restart: Vec<String>,
}

impl Reloader {
    /// Reads the files that `wanted` names and puts them in force. Blocks while it reads them.
    ///
    /// # Errors
    /// A bad file or setting. Nothing has changed then.
    pub fn reload(&self, wanted: &Settings) -> Result<Reloaded, NodeError> {
        let reloaded = self.apply(wanted).inspect_err(|error| log_failure(error))?;
        if !reloaded.needs_restart.is_empty() {
            let settings = reloaded.needs_restart.join(", ");
            warn!(settings, "these settings have changed, but take effect only after a restart");
        }
        info!(changed = reloaded.changed.join(", "), "settings, tokens and certificates reloaded");
        Ok(reloaded)
    }

    /// Records for the log and the metrics that the settings cannot be read.
    pub(super) fn failed(&self, error: &dyn std::fmt::Display) {
        self.0.0.settings_failed.store(true, Ordering::Relaxed);
        log_failure(error);
    }

    fn apply(&self, wanted: &Settings) -> Result<Reloaded, NodeError> {
        let inner = &self.0.0;
        let mut renewal = inner.renewal.lock();
        let running = self.0.settings();
        let next = running.reloaded(wanted).map_err(NodeError::Failed);
        let next = next.inspect_err(|_| inner.settings_failed.store(true, Ordering::Relaxed))?;
        let following = Renewal::of(&next);
        let outcome =
            validate(&next).and_then(|()| self.0.put_in_force(&running, &next, &|_, _| ()));
        inner.settings_failed.store(outcome.is_err() && next != running, Ordering::Relaxed);
        if outcome.is_ok() || next == running {
            inner.files_failed.store(outcome.is_err(), Ordering::Relaxed);
        }
        outcome?;
        if next.log != running.log {
            telemetry::set_filter(&next.log);
        }
        let (changed, needs_restart) = (running.differences(&next), next.differences(wanted));
        (*inner.settings.lock(), *renewal) = (next, following);
        Ok(Reloaded { changed, needs_restart })
    }
}

fn log_failure(error: &dyn std::fmt::Display) {
    error!(
        "the reload failed, and the old settings, tokens and certificates stay in force: {error}"
    );
}

/// Fails on invalid settings, and logs the warnings about valid ones.
fn validate(settings: &Settings) -> Result<(), NodeError> {
    let (errors, others): (Vec<_>, Vec<_>) =
        check_for_start(settings).into_iter().partition(|finding| finding.level == Level::Error);
    for warning in others.iter().filter(|finding| finding.level == Level::Warn) {
        warn!("{warning}");
    }
    if errors.is_empty() { Ok(()) } else { Err(NodeError::Config(errors)) }
}

fn adapter_tokens(settings: &Settings) -> Result<Vec<(&'static str, String)>, NodeError> {
    let read = |(key, file)| Ok((key, Secret::of(Some(file), None)?.text().into()));
    listeners::token_files(settings).map(read).collect()
}

fn webhook_policy(settings: &Settings) -> Result<Policy, NodeError> {
    let allow = AllowList::parse(&settings.webhook_allow);
    let allow = allow.map_err(|why| bad_setting("webhook_allow", why))?;
    Policy::new(allow, settings.webhook_ca_file.as_deref())
        .map_err(|why| bad_setting("webhook_ca_file", why))
}

fn oidc_settings(settings: &Settings) -> Result<OidcSettings, NodeError> {
    let read = settings.oidc_file.as_deref().map(OidcSettings::read).transpose();
    Ok(read.map_err(|why| bad_setting("oidc_file", why))?.unwrap_or_default())
}

/// The error for a TLS file that [`validate`] has not seen as it is now.
fn unusable(error: TlsError) -> NodeError {
    NodeError::Config(vec![tls_finding(&error)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_neither_opens_a_node_nor_locks_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| Some(dir.path().join(name));
        let issue = |host: &str| {
            crate::support::tls::init_certificates(dir.path(), &[host.into()], 90).unwrap()
        };
        issue("127.0.0.1");
        std::fs::write(dir.path().join("token"), "secret").unwrap();
        let running = Settings {
            data_dir: dir.path().into(),
            client_token_file: path("token"),
            cluster_token_file: path("token"),
            tls_cert_file: path("node.pem"),
            tls_key_file: path("node.key"),
            ..Settings::default()
        };
        let credentials = Credentials::new(running.clone()).unwrap();
        let in_force = credentials.tls().certificates();
        type Change<'a> = &'a dyn Fn(&mut Settings);
        let cases: [(&str, Change); 4] = [
            ("client_token_file: removing a token", &|s| s.client_token_file = None),
            ("cluster_token_file: removing a token", &|s| s.cluster_token_file = None),
            ("turns TLS off", &|s| (s.tls_cert_file, s.tls_key_file) = (None, None)),
            ("no longer names 127.0.0.1", &|_| drop(issue("elsewhere.example"))),
        ];
        for (wanted, change) in cases {
            let mut settings = running.clone();
            change(&mut settings);
            let error = credentials.reloader().reload(&settings).unwrap_err().to_string();
            assert!(error.contains(wanted), "{wanted}: {error}");
            assert_eq!(credentials.tls().certificates(), in_force);
        }
        credentials
            .reloader()
            .reload(&Settings { tls_mode: Some(TlsMode::Off), ..running })
            .unwrap();
        assert_eq!(credentials.tls().mode(), TlsMode::Off);
    }

    #[test]
    fn mended_files_end_their_failure_but_not_that_of_the_settings() {
        let dir = tempfile::tempdir().unwrap();
        let write = |text| std::fs::write(dir.path().join("token"), text).unwrap();
        write("old");
        let (data_dir, client_token_file) = (dir.path().into(), Some(dir.path().join("token")));
        let running = Settings { data_dir, client_token_file, ..Settings::default() };
        let credentials = Credentials::new(running.clone()).unwrap();
        let after = |text| {
            write(text);
            (0..2).for_each(|_| credentials.look());
            (
                credentials.current().peek().client_token.text().to_string(),
                credentials.reload_failed(),
            )
        };
        assert_eq!(after(""), ("old".into(), true));
        assert_eq!(after("old"), ("old".into(), false));
        write("");
        credentials.reloader().reload(&running).unwrap_err();
        assert_eq!(after("old"), ("old".into(), false));
        credentials.reloader().failed(&"not valid TOML");
        assert_eq!(after("new"), ("new".into(), true));
    }

    #[test]
    fn issuers_need_a_client_token_and_follow_their_file_unless_it_is_bad() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| Some(dir.path().join(name));
        let write = |name: &str, user: &str| {
            let text = format!(
                "[[issuer]]\nname = '{name}'\nurl = 'https://issuer.test'\naudiences = ['a']\n\
                 rules = [{{ when = {{ sub = 'a' }}, user = '{user}' }}]"
            );
            std::fs::write(dir.path().join("oidc.toml"), text).unwrap();
        };
        write("old", "ops");
        std::fs::write(dir.path().join("token"), "secret").unwrap();
        let open = Settings {
            data_dir: dir.path().into(),
            oidc_file: path("oidc.toml"),
            ..Settings::default()
        };
        let refusal = Credentials::new(open.clone()).err().unwrap().to_string();
        assert!(refusal.contains("set client_token_file"), "{refusal}");

        let running = Settings { client_token_file: path("token"), ..open };
        let credentials = Credentials::new(running.clone()).unwrap();
        let has_issuer = |name: &str| {
            (0..2).for_each(|_| credentials.look());
            let mut sample = crate::support::metrics::Sample::default();
            credentials.issuers().metrics(&mut sample);
            sample.into_text().contains(&format!("issuer=\"{name}\""))
        };
        write("new", "root");
        assert!(has_issuer("old") && credentials.reload_failed());
        write("new", "ops");
        assert!(has_issuer("new") && !credentials.reload_failed());
        credentials.reloader().reload(&Settings { oidc_file: None, ..running }).unwrap();
        assert!(!has_issuer("new"));
    }

    #[test]
    fn a_reload_changes_everything_or_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            Some(dir.path().join(name))
        };
        // Only checked: nothing listens here.
        let running = Settings {
            data_dir: dir.path().join("data"),
            listen: "0.0.0.0:0".into(),
            advertise_listen: Some("localhost:0".into()),
            client_token_file: file("token", "old"),
            tls_mode: Some(TlsMode::Off),
            ..Settings::default()
        };
        let credentials = Credentials::new(running.clone()).unwrap();
        let admitted =
            || ["old", "new", ""].map(|t| credentials.current().peek().client_token.admits(t));
        let changed = |change: &dyn Fn(&mut Settings)| {
            let mut wanted = running.clone();
            change(&mut wanted);
            credentials.reloader().reload(&wanted)
        };
        file("token", "new");
        type Change<'a> = &'a dyn Fn(&mut Settings);
        let cases: [(&str, Change); 5] = [
            ("reachable from other machines", &|s| {
                (s.client_token_file, s.insecure_bind) = (None, true);
                s.listen = "127.0.0.1:0".into();
            }),
            ("is empty", &|s| s.cluster_token_file = file("empty", "")),
            ("needs a first", &|s| s.cluster_token_also_file = file("also", "x")),
            ("not a log filter", &|s| s.log = "=,=".into()),
            ("tls_", &|s| (s.tls_cert_file, s.tls_mode) = (file("node.pem", "nonsense"), None)),
        ];
        for (wanted, change) in cases {
            let error = changed(change).unwrap_err().to_string();
            assert!(error.contains(wanted), "{wanted}: {error}");
            assert_eq!((admitted(), credentials.reload_failed()), ([true, false, false], true));
        }
        let reloaded = changed(&|s| s.shutdown_grace_ms = 1).unwrap();
        assert_eq!(reloaded.needs_restart, ["shutdown_grace_ms"]);
        assert_eq!((admitted(), credentials.reload_failed()), ([false, true, false], false));
        changed(&|s| s.client_token_also_file = file("also", "old")).unwrap();
        assert_eq!(admitted(), [true, true, false]);
    }
}
