//! Checks that the settings are consistent and usable on this machine.

use std::fmt;
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Access, access};
use serde::Serialize;

use super::Settings;
use super::check_adapters::check_adapters;
use super::check_cluster::{check_cluster, check_saved_peers};
use super::check_tls::check_tls;
use crate::core::oidc::OidcSettings;
use crate::node::known_peers;
use crate::node::listeners::{self, Listener, Serves};
use crate::support::env::memory;
use crate::types::limits;
use crate::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN};

/// Tokens shorter than this many bytes get a warning.
const TOKEN_BYTES_MIN: usize = 16;
/// Lowest `snapshot_log_bytes`: more frequent snapshots cost more than they save.
const SNAPSHOT_BYTES_MIN: u64 = 1 << 20;
/// With less, the buffers of a node leave no room for events.
const MEMORY_BYTES_MIN: u64 = 128 << 20;
/// The longest `cluster_name`, in characters.
const CLUSTER_NAME_CHARS_MAX: usize = 100;

/// The severity of a [`Finding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    Ok,
    /// The node starts, but the setting is probably a mistake.
    Warn,
    /// The node does not start.
    Error,
}

/// The result of one check of the settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub level: Level,
    /// The setting that was checked.
    pub key: String,
    pub message: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.message)
    }
}

/// Checks `settings`, reading but never changing the file system. Returns the findings, most severe
/// first; checks of addresses and files also report success.
pub fn check_settings(settings: &Settings) -> Vec<Finding> {
    let mut findings = check_all(settings, Level::Error);
    if let Some(error) = check_saved_peers(settings) {
        findings.retain(|other| other.level > Level::Ok || other.key != error.key);
        findings.insert(0, error);
    }
    findings
}

/// Like [`check_settings`], for a node that starts or reloads. An advertised address that nobody can dial
/// does no harm to a single node. So that is only a warning here, unless `initial_cluster` is set.
pub(in crate::node) fn check_for_start(settings: &Settings) -> Vec<Finding> {
    check_all(
        settings,
        if settings.initial_cluster.is_empty() { Level::Warn } else { Level::Error },
    )
}

fn check_all(settings: &Settings, undialable: Level) -> Vec<Finding> {
    let mut findings = Findings(Vec::new());
    check_listeners(settings, &mut findings);
    check_exposure(settings, &mut findings);
    check_cluster(settings, undialable, &mut findings);
    check_cluster_name(settings, &mut findings);
    check_memory(settings, &mut findings);
    check_tokens(settings, &mut findings);
    check_oidc(settings, &mut findings);
    check_peer_admission(settings, &mut findings);
    check_tls(settings, &mut findings);
    check_adapters(settings, &mut findings);
    check_data_dir(&settings.data_dir, &mut findings);
    check_sizes(settings, &mut findings);
    settings.consensus.check(&mut findings);
    check_version(settings, &mut findings);
    if let Err(reason) = crate::node::telemetry::check_filter(&settings.log) {
        findings.error("log", reason);
    }
    let mut findings = findings.0;
    findings.sort_by_key(|f| std::cmp::Reverse(f.level));
    findings
}

pub(super) struct Findings(Vec<Finding>);

impl Findings {
    pub(super) fn add(&mut self, level: Level, key: &str, message: impl Into<String>) {
        self.0.push(Finding { level, key: key.into(), message: message.into() });
    }

    pub(super) fn ok(&mut self, key: &str, message: impl Into<String>) {
        self.add(Level::Ok, key, message);
    }

    pub(super) fn warn(&mut self, key: &str, message: impl Into<String>) {
        self.add(Level::Warn, key, message);
    }

    pub(super) fn error(&mut self, key: &str, message: impl Into<String>) {
        self.add(Level::Error, key, message);
    }
}

fn check_cluster_name(settings: &Settings, findings: &mut Findings) {
    let Some(name) = &settings.cluster_name else { return };
    if name.chars().count() > CLUSTER_NAME_CHARS_MAX || name.contains(char::is_control) {
        let text = format!("must be one line of at most {CLUSTER_NAME_CHARS_MAX} characters");
        findings.error("cluster_name", text);
    }
}

fn check_listeners(settings: &Settings, findings: &mut Findings) {
    let enabled: Vec<_> = listeners::enabled(settings).collect();
    for (i, &(listener, address)) in enabled.iter().enumerate() {
        let key = listener.key;
        let same = |(other, at): &&(&Listener, &str)| {
            *at == address && !address.ends_with(":0") && other.protocol == listener.protocol
        };
        if let Err(e) = address.to_socket_addrs() {
            let why = format!("'{address}' is not an address to listen on ({e}): write HOST:PORT");
            findings.error(key, why);
        } else if let Some((Listener { key: first, .. }, _)) = enabled[..i].iter().find(same) {
            findings.error(key, format!("{address} is taken by '{first}': give each its own port"));
        } else {
            findings.ok(key, format!("listens on {address}"));
        }
        if let Some(why) = listener.missing_feature() {
            findings.error(key, why);
        }
    }
}

/// Whether `address` resolves to loopback addresses only.
pub(in crate::node) fn is_loopback(address: &str) -> bool {
    address.to_socket_addrs().is_ok_and(|mut all| all.all(|a| a.ip().is_loopback()))
}

/// Whether `address` resolves to any address other than loopback.
pub(super) fn is_remote(address: &str) -> bool {
    address.to_socket_addrs().is_ok_and(|mut all| all.any(|a| !a.ip().is_loopback()))
}

/// A listener that other machines can reach needs a token, unless `insecure_bind` is set.
fn check_exposure(settings: &Settings, findings: &mut Findings) {
    for (listener, address) in listeners::enabled(settings) {
        let Some((secret, is_set)) = listener.token(settings).filter(|_| is_remote(address)) else {
            continue;
        };
        let (key, is_http) = (listener.key, matches!(listener.serves, Serves::Http));
        let exposed = format!("{address} is reachable from other machines without a {secret}");
        match (is_set, settings.insecure_bind) {
            (true, _) => {}
            (_, true) => findings.warn(key, format!("{exposed}; allowed by insecure_bind")),
            _ if is_http => findings.warn(
                key,
                format!("the HTTP API is off, and so is /metrics, because {exposed}: set one"),
            ),
            _ => findings.error(key, format!("{exposed}: set {secret}, or pass --insecure-bind")),
        }
    }
}

fn check_tokens(settings: &Settings, findings: &mut Findings) {
    for (kind, file, also) in [
        ("cluster", &settings.cluster_token_file, &settings.cluster_token_also_file),
        ("client", &settings.client_token_file, &settings.client_token_also_file),
    ] {
        let (key, also_key) = (format!("{kind}_token_file"), format!("{kind}_token_also_file"));
        check_token(findings, &key, file.as_deref());
        check_token(findings, &also_key, also.as_deref());
        if file.is_none() && also.is_some() {
            findings.error(&also_key, format!("a second token needs a first: set {key}"));
        }
    }
}

fn check_oidc(settings: &Settings, findings: &mut Findings) {
    let Some(path) = &settings.oidc_file else { return };
    let (key, shown) = ("oidc_file", path.display());
    if settings.client_token_file.is_none() {
        findings
            .error(key, "a node without a client token admits everybody: set client_token_file");
    }
    match OidcSettings::read(path).map(|read| read.names().join(", ")) {
        Err(why) => findings.error(key, why),
        Ok(names) if names.is_empty() => {
            findings.warn(key, format!("{shown} has no [[issuer]], so every JWT is refused"));
        }
        Ok(names) => findings.ok(key, format!("read {shown}: {names}")),
    }
}

/// A node that admits no peer can only be the single node of its cluster.
fn check_peer_admission(settings: &Settings, findings: &mut Findings) {
    if !settings.admits_no_peer() {
        return;
    }
    let key = "cluster_token_file";
    let text = "not set, so this node, which has a client token, admits no other node";
    let has_peers = !settings.join.is_empty()
        || settings.founders().len() > 1
        || !known_peers::read(&settings.data_dir).is_empty();
    if has_peers {
        findings.error(key, format!("{text}: give all nodes the same cluster token"));
    } else {
        findings.ok(key, text);
    }
}

pub(super) fn check_token(findings: &mut Findings, key: &str, file: Option<&Path>) {
    let Some(path) = file else { return };
    let shown = path.display();
    match crate::node::token::read(path) {
        Err(e) => findings.error(key, e.to_string()),
        Ok(token) if token.len() < TOKEN_BYTES_MIN => findings.warn(
            key,
            format!("the token in {shown} is shorter than {TOKEN_BYTES_MIN} bytes: guessable"),
        ),
        Ok(_) => findings.ok(key, format!("read {shown}")),
    }
    check_private(findings, key, path);
}

/// Warns of a secret's file that other users can read.
pub(super) fn check_private(findings: &mut Findings, key: &str, path: &Path) {
    let Ok(file) = std::fs::metadata(path) else { return };
    let user = rustix::process::geteuid().as_raw();
    if let Some(advice) = advice_on_mode(file.mode(), file.uid(), user) {
        findings.warn(key, format!("others may read {}: {advice}", path.display()));
    }
}

/// How to keep a secret's file from all but the node's `user`, if others can read it.
fn advice_on_mode(mode: u32, owner: u32, user: u32) -> Option<String> {
    // Kubernetes gives a secret to the node through its group.
    let is_mounted = owner != user || mode & 0o200 == 0;
    if mode & if is_mounted { 0o027 } else { 0o077 } == 0 {
        return None;
    }
    // The mode alone would lock the node out of another user's file.
    let chown = if owner == user { String::new() } else { format!("chown {user} and ") };
    Some(format!("{chown}chmod 600 it, or mount it with defaultMode 0440 and fsGroup"))
}

fn check_data_dir(dir: &Path, findings: &mut Findings) {
    let key = "data_dir";
    let shown = dir.display();
    // The parent of a relative path such as "data" is the empty path: the working directory.
    let here =
        |p: &Path| if p.as_os_str().is_empty() { Path::new(".").into() } else { p.to_owned() };
    let existing = dir.ancestors().map(here).find(|p| p.exists());
    match existing {
        Some(path) if !path.is_dir() => {
            findings.error(key, format!("{} is not a directory", path.display()));
        }
        Some(path) if access(&path, Access::WRITE_OK | Access::EXEC_OK).is_err() => {
            findings.error(key, format!("{} is not writable by this user", path.display()));
        }
        Some(path) if path == dir => findings.ok(key, format!("{shown} is writable")),
        _ => findings.ok(key, format!("{shown} will be created")),
    }
    if dir.starts_with(std::env::temp_dir()) {
        findings.warn(key, format!("{shown} is temporary: a cleaner or a reboot may remove it"));
    }
}

/// Limits are rounded for reading. The configured value is shown exactly, since it may miss its
/// limit by one byte.
fn check_sizes(config: &Settings, findings: &mut Findings) {
    let event = config.event_bytes_max.0;
    if event == 0 || event > limits::EVENT_BYTES_CEILING as u64 {
        let ceiling = bytesize::ByteSize(limits::EVENT_BYTES_CEILING as u64);
        findings.error("event_bytes_max", format!("must lie between 1 and {ceiling}"));
    }
    let snapshot = config.snapshot_log_bytes;
    if snapshot.0 < SNAPSHOT_BYTES_MIN {
        let min = bytesize::ByteSize(SNAPSHOT_BYTES_MIN);
        findings.error("snapshot_log_bytes", format!("{snapshot} is too little: {min} at least"));
    }
    let tail = config.log_tail_bytes;
    if tail.0 < event {
        findings.error("log_tail_bytes", format!("{tail} is less than event_bytes_max"));
    }
    let ballast = config.ballast;
    let (least, most) = (limits::ROOM_TO_OPEN_BYTES, limits::BALLAST_BYTES_MAX);
    if ballast.0 > most {
        findings.error(
            "ballast",
            format!("{ballast} is too much: {} at most", bytesize::ByteSize(most)),
        );
    } else if ballast.0 < least {
        let text = "is less than a node on a full disk needs to open its data";
        findings.warn("ballast", format!("{ballast} {text} ({})", bytesize::ByteSize(least)));
    }
    let floor = config.free_space_floor;
    if floor.0 < snapshot.0 {
        findings.warn(
            "free_space_floor",
            format!("{floor} is less than a snapshot may need (snapshot_log_bytes is {snapshot})"),
        );
    }
}

fn check_memory(settings: &Settings, findings: &mut Findings) {
    let key = "memory_bytes_max";
    let Some(size) = settings.memory_bytes_max.filter(|size| size.0 > 0) else { return };
    if size.0 < MEMORY_BYTES_MIN {
        let least = bytesize::ByteSize(MEMORY_BYTES_MIN);
        findings.error(key, format!("{size} is too little: {least} at least, or 0 for no limit"));
    } else if let Some(real) = memory::limit().filter(|real| *real < size.0) {
        let real = bytesize::ByteSize(real);
        findings.warn(key, format!("{size} is more than the {real} that this process may use"));
    }
}

fn check_version(config: &Settings, findings: &mut Findings) {
    let version = config.protocol_version_max;
    let message = if version < PROTOCOL_VERSION_MIN {
        format!(
            "this release speaks no protocol before {PROTOCOL_VERSION_MIN}, so it cannot keep to {version}. \
             Remove the setting from every node. Then restart all nodes on their old release before you \
             upgrade one, or stop them all and start them on this release (docs/operate/upgrade.md)"
        )
    } else if version > PROTOCOL_VERSION {
        format!(
            "this release speaks no protocol after {PROTOCOL_VERSION}, and the value is {version}: remove the setting"
        )
    } else {
        return;
    };
    findings.error("protocol_version_max", message);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(dir: &Path, change: impl FnOnce(&mut Settings)) -> Settings {
        let mut config = Settings { data_dir: dir.join("data"), ..Settings::default() };
        change(&mut config);
        config
    }

    /// The messages about `key` at `level`.
    fn said(findings: &[Finding], level: Level, key: &str) -> Vec<String> {
        let wanted = |f: &&Finding| f.level == level && f.key == key;
        findings.iter().filter(wanted).map(|f| f.message.clone()).collect()
    }

    #[test]
    fn the_defaults_raise_no_error() {
        let dir = tempfile::tempdir().unwrap();
        let findings = check_settings(&config(dir.path(), |_| ()));
        assert!(findings.iter().all(|f| f.level < Level::Error), "{findings:?}");
    }

    #[test]
    fn the_advice_on_a_secrets_mode_leaves_it_readable_for_the_node() {
        let advice = |mode, owner| advice_on_mode(mode, owner, 10001);
        assert!(advice(0o644, 10001).unwrap().starts_with("chmod 600 it"));
        assert!(advice(0o644, 1000).unwrap().starts_with("chown 10001 and chmod 600 it"));
        assert_eq!(advice(0o600, 10001), None);
        assert_eq!(advice(0o440, 0), None);
    }

    #[test]
    fn bad_settings_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(&file, "short\n").unwrap();
        type Case = (Level, &'static str, &'static str, Box<dyn FnOnce(&mut Settings)>);
        let token = file.clone();
        let blocked = file.clone();
        let cases: Vec<Case> = vec![
            (
                Level::Error,
                "listen",
                "client_token_file",
                Box::new(|c| {
                    c.listen = "0.0.0.0:1".into();
                }),
            ),
            (
                Level::Warn,
                "listen",
                "insecure_bind",
                Box::new(|c| {
                    c.listen = "0.0.0.0:1".into();
                    c.insecure_bind = true;
                }),
            ),
            (
                Level::Error,
                "advertise_listen",
                "set advertise_listen",
                Box::new(|c| {
                    c.listen = "0.0.0.0:1".into();
                }),
            ),
            (Level::Error, "peer", "cluster_token_file", Box::new(|c| c.peer = "[::]:1".into())),
            (Level::Error, "admin", "write HOST:PORT", Box::new(|c| c.admin = "nonsense".into())),
            (Level::Error, "admin", "is taken by 'peer'", Box::new(|c| c.admin = c.peer.clone())),
            (Level::Warn, "http", "so is /metrics", Box::new(|c| c.http = "0.0.0.0:1".into())),
            (
                Level::Error,
                "cluster_token_file",
                "cannot read",
                Box::new(|c| {
                    c.cluster_token_file = Some("/nonexistent/token".into());
                }),
            ),
            (
                Level::Warn,
                "cluster_token_file",
                "guessable",
                Box::new(move |c| {
                    c.cluster_token_file = Some(token);
                }),
            ),
            (
                Level::Error,
                "data_dir",
                "is not a directory",
                Box::new(move |c| {
                    c.data_dir = blocked.join("deeper");
                }),
            ),
            (
                Level::Error,
                "event_bytes_max",
                "8.0 MiB",
                Box::new(|c| {
                    c.event_bytes_max = super::super::ByteSize::mib(9);
                }),
            ),
            (
                Level::Error,
                "snapshot_log_bytes",
                "too little",
                Box::new(|c| {
                    c.snapshot_log_bytes = super::super::ByteSize(10);
                }),
            ),
            (
                Level::Warn,
                "free_space_floor",
                "less than a snapshot",
                Box::new(|c| {
                    c.free_space_floor = super::super::ByteSize(0);
                }),
            ),
            (
                Level::Error,
                "ballast",
                "1.0 GiB at most",
                Box::new(|c| {
                    c.ballast = super::super::ByteSize(limits::BALLAST_BYTES_MAX + 1);
                }),
            ),
            (
                Level::Warn,
                "ballast",
                "less than a node",
                Box::new(|c| {
                    c.ballast = super::super::ByteSize(0);
                }),
            ),
            (
                Level::Error,
                "bootstrap",
                "one of them",
                Box::new(|c| {
                    c.bootstrap = true;
                    c.join = vec!["127.0.0.1:1".into()];
                }),
            ),
            (
                Level::Error,
                "cluster_token_file",
                "admits no other node",
                Box::new(|c| {
                    c.client_token_file = Some("token".into());
                    c.join = vec!["127.0.0.1:1".into()];
                }),
            ),
            (Level::Error, "log", "not a log filter", Box::new(|c| c.log = "info,=,=".into())),
        ];
        for (level, key, wanted, change) in cases {
            let findings = check_settings(&config(dir.path(), change));
            let said = said(&findings, level, key);
            assert!(said.iter().any(|m| m.contains(wanted)), "{key} {wanted}: {findings:?}");
        }
    }

    #[test]
    fn port_zero_may_repeat() {
        let dir = tempfile::tempdir().unwrap();
        let findings = check_settings(&config(dir.path(), |c| {
            for address in [&mut c.listen, &mut c.peer, &mut c.admin, &mut c.http] {
                *address = "127.0.0.1:0".into();
            }
        }));
        assert!(findings.iter().all(|f| f.level < Level::Error), "{findings:?}");
    }
}
