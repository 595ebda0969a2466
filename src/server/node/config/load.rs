//! Merges the defaults, the file, the environment and the flags into one [`Settings`].

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use aqueduct_client::unstable::text;
use strsim::{levenshtein, osa_distance};
use thiserror::Error;
use toml::{Table, Value};

use super::Settings;
use crate::node::listeners::LISTENERS;
use crate::types::limits::SETTINGS_BYTES_MAX;
use crate::types::parse;

const ENV_PREFIX: &str = "AQUEDUCT_";
/// Variables with our prefix that are not node settings; the command line or our scripts read them.
const ENV_NOT_SETTINGS: &[&str] = &[
    "AQUEDUCT_SERVERS",
    "AQUEDUCT_TOKEN_FILE",
    "AQUEDUCT_TOKEN_COMMAND",
    "AQUEDUCT_CA_FILE",
    "AQUEDUCT_OUTPUT",
    "AQUEDUCT_CONFIG",
    "AQUEDUCT_BIN",
    "AQUEDUCT_BINARY",
    "AQUEDUCT_CLUSTER",
];

/// Settings whose value is one of a few words, in any letter case.
const WORD_SETTINGS: &[&str] = &["busy_poll", "rejoin", "tls_mode"];

/// The merged settings, with warnings about their sources.
#[derive(Debug)]
#[non_exhaustive]
pub struct LoadedSettings {
    pub settings: Settings,
    /// Environment variables that look like settings but are none.
    pub warnings: Vec<String>,
}

/// Why settings cannot be read.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("cannot read the configuration file {path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{path} is not valid TOML: {reason}")]
    Syntax { path: PathBuf, reason: String },
    #[error("{origin}: unknown setting '{key}'{hint}")]
    UnknownKey { origin: String, key: String, hint: String },
    #[error("{origin}: setting '{key}' has a bad value: {reason}")]
    BadValue { origin: String, key: String, reason: String },
}

impl ConfigError {
    /// The setting that the error concerns, if any.
    pub fn key(&self) -> Option<&str> {
        match self {
            ConfigError::UnknownKey { key, .. } | ConfigError::BadValue { key, .. } => Some(key),
            ConfigError::Unreadable { .. } | ConfigError::Syntax { .. } => None,
        }
    }
}

/// The names of all environment variables that configure a node.
pub fn variables() -> Vec<String> {
    let keys = Layers::new().defaults.into_iter().map(|(key, _)| key);
    let named = keys.map(|key| format!("{ENV_PREFIX}{}", key.to_ascii_uppercase()));
    named.chain(["AQUEDUCT_CONFIG".into()]).collect()
}

/// Merges the defaults, `file`, the variables of `env` and `flags` (key and text), in that order.
///
/// # Errors
/// An unreadable or malformed file, an unknown key, or a value of the wrong type. Each error names
/// its source.
pub fn load_settings(
    file: Option<&Path>,
    env: impl IntoIterator<Item = (String, String)>,
    flags: &[(&str, String)],
) -> Result<LoadedSettings, ConfigError> {
    let mut layers = Layers::new();
    if let Some(path) = file {
        layers.add_file(path)?;
    }
    let warnings = layers.add_env(env)?;
    for (key, text) in flags {
        layers.add_text(&format!("flag --{}", key.replace('_', "-")), key, text)?;
    }
    add_default_ports(&mut layers.settings);
    Ok(LoadedSettings { settings: layers.settings, warnings })
}

/// Gives each address without a port the default port of its listener; an advertised address gets
/// the port that is listened on. A malformed address is left for [`check_settings`](super::check_settings) to report.
fn add_default_ports(settings: &mut Settings) {
    fn port_of(address: &str) -> Option<u16> {
        address.rsplit_once(':')?.1.parse().ok().filter(|port| *port > 0)
    }
    fn complete(address: &mut String, port: Option<u16>) {
        if let Some(complete) = port.and_then(|port| parse::address(address, port).ok()) {
            *address = complete;
        }
    }
    for listener in LISTENERS {
        if let Some(address) = (listener.address_mut)(settings) {
            complete(address, Some(listener.default_port));
        }
    }
    let peer_default = Settings::default().peer;
    for (advertised, bound) in [
        (&mut settings.advertise_listen, &settings.listen),
        (&mut settings.advertise_peer, &settings.peer),
        (&mut settings.advertise_admin, &settings.admin),
    ] {
        advertised.iter_mut().for_each(|advertised| complete(advertised, port_of(bound)));
    }
    settings.join.iter_mut().for_each(|member| complete(member, port_of(&peer_default)));
    // The list is the same on all nodes, so their peer ports are too, unless it names them.
    let like = if settings.peer.ends_with(":0") { &peer_default } else { &settings.peer };
    settings.initial_cluster.iter_mut().for_each(|member| complete(member, port_of(like)));
}

/// Whether `key` is the setting `known` but for one slip, its underscores, or its ending `_file`.
fn is_meant(key: &str, known: &str) -> bool {
    let slips = osa_distance(&key.replace('_', ""), &known.replace('_', ""));
    // One slip makes another word of a short name, as `peers` of `peer`.
    (known.len() > 4 && slips <= 1) || known.strip_suffix("_file") == Some(key)
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(SETTINGS_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > SETTINGS_BYTES_MAX {
        let kib = SETTINGS_BYTES_MAX >> 10;
        let why = format!("it is larger than {kib} KiB; check its name, or shorten its comments");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(text::decode(&bytes)?.into_owned())
}

struct Layers {
    /// Every known key with its default, which also gives the key's type.
    defaults: Table,
    settings: Settings,
}

impl Layers {
    fn new() -> Layers {
        let settings = Settings::default();
        Layers { defaults: settings.table(), settings }
    }

    fn add_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let text = read_text(path)
            .map_err(|source| ConfigError::Unreadable { path: path.into(), source })?;
        let table: Table = toml::from_str(&text).map_err(|e| ConfigError::Syntax {
            path: path.into(),
            reason: e.to_string().trim_end().to_string(),
        })?;
        let origin = path.display().to_string();
        table.into_iter().try_for_each(|(key, value)| match value {
            Value::String(text) => self.add_text(&origin, &key, &text),
            Value::Integer(number) if self.defaults.get(&key).is_some_and(Value::is_bool) => {
                self.add_text(&origin, &key, &number.to_string())
            }
            value => self.add(&origin, &key, value),
        })
    }

    fn add_env(
        &mut self,
        env: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Vec<String>, ConfigError> {
        let mut warnings = Vec::new();
        let env = Vec::from_iter(env);
        for (variable, text) in &env {
            let Some(key) = variable.strip_prefix(ENV_PREFIX).map(str::to_ascii_lowercase) else {
                continue;
            };
            if self.defaults.contains_key(&key) {
                self.add_text(&format!("environment variable {variable}"), &key, text)?;
            } else if !ENV_NOT_SETTINGS.contains(&variable.as_str()) {
                let hint = self.nearest(&key);
                // A script may write a secret from its variable to the file that the setting names.
                let has_file = env.iter().any(|(other, _)| *other == format!("{variable}_FILE"));
                // Only a mistake is refused, because scripts and Kubernetes set variables with our
                // prefix too.
                if !has_file && self.defaults.keys().any(|known| is_meant(&key, known)) {
                    let origin = format!("environment variable {variable}");
                    return Err(ConfigError::UnknownKey { origin, key, hint });
                }
                warnings.push(format!("environment variable {variable} sets nothing{hint}"));
            }
        }
        warnings.sort();
        Ok(warnings)
    }

    /// Sets a key from text, which is parsed as the type of the key's default.
    fn add_text(&mut self, origin: &str, key: &str, text: &str) -> Result<(), ConfigError> {
        let bad = |reason: String| ConfigError::BadValue {
            origin: origin.into(),
            key: key.into(),
            reason,
        };
        let value = match self.defaults.get(key) {
            Some(Value::Boolean(_)) => {
                Value::Boolean(parse::flag(text).map_err(|why| bad(why.to_string()))?)
            }
            Some(Value::Integer(_)) if key.ends_with("_ms") => {
                let millis = parse::millis(text).map_err(|why| bad(why.to_string()))?;
                Value::Integer(millis.try_into().map_err(|_| bad(format!("'{text}' is too long")))?)
            }
            Some(Value::Integer(_)) => Value::Integer(
                text.trim().parse().map_err(|_| bad(format!("'{text}' is not a whole number")))?,
            ),
            Some(Value::Array(_)) => Value::Array(parse::list(text).map(Value::from).collect()),
            _ if WORD_SETTINGS.contains(&key) => Value::String(text.trim().to_ascii_lowercase()),
            _ => Value::String(text.into()),
        };
        self.add(origin, key, value)
    }

    /// Sets and validates a single key, so that an error can name the key and its source.
    fn add(&mut self, origin: &str, key: &str, value: Value) -> Result<(), ConfigError> {
        if !self.defaults.contains_key(key) {
            return Err(ConfigError::UnknownKey {
                origin: origin.into(),
                key: key.into(),
                hint: self.nearest(key),
            });
        }
        let bad = |reason: String| ConfigError::BadValue {
            origin: origin.into(),
            key: key.into(),
            reason: reason.trim_end().into(),
        };
        let mut table = Table::try_from(&self.settings).map_err(|e| bad(e.to_string()))?;
        table.insert(key.into(), value);
        self.settings = table.try_into().map_err(|e: toml::de::Error| bad(e.message().into()))?;
        Ok(())
    }

    /// " (did you mean …?)" if a known key is near.
    fn nearest(&self, key: &str) -> String {
        let near = |known: &&String| levenshtein(key, known) <= 1 + key.len().min(known.len()) / 3;
        let meant = self.defaults.keys().find(|known| is_meant(key, known));
        let found =
            meant.or_else(|| self.defaults.keys().filter(near).min_by_key(|k| levenshtein(key, k)));
        found.map(|known| format!(" (did you mean '{known}'?)")).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::ByteSize;
    use super::*;

    fn load_text(
        file: &str,
        env: &[(&str, &str)],
        flags: &[(&str, &str)],
    ) -> Result<Settings, ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.toml");
        std::fs::write(&path, file).unwrap();
        let env = env.iter().map(|(k, v)| (k.to_string(), v.to_string()));
        let flags: Vec<_> = flags.iter().map(|(k, v)| (*k, v.to_string())).collect();
        Ok(load_settings(Some(&path), env, &flags)?.settings)
    }

    #[test]
    fn a_later_layer_wins() {
        let file = "listen = \"file:1\"\npeer = \"file:2\"\nadmin = \"file:3\"\n";
        let env = [("AQUEDUCT_PEER", "env:2"), ("AQUEDUCT_ADMIN", "env:3"), ("HOME", "/")];
        let config = load_text(file, &env, &[("admin", "flag:3")]).unwrap();
        assert_eq!((config.listen.as_str(), config.peer.as_str()), ("file:1", "env:2"));
        assert_eq!(config.admin, "flag:3");
        assert_eq!(config.http, Settings::default().http);
    }

    #[test]
    fn text_takes_the_kind_of_the_setting() {
        let flags = [
            ("bootstrap", "true"),
            ("join", "a:1, b:2,"),
            ("snapshot_log_bytes", "64MiB"),
            ("shutdown_grace_ms", "9"),
            ("cluster_token_file", "/etc/token"),
        ];
        let config = load_text("free_space_floor = 1024", &[], &flags).unwrap();
        assert!(config.bootstrap);
        assert_eq!(config.join, ["a:1", "b:2"]);
        assert_eq!(config.snapshot_log_bytes, ByteSize::mib(64));
        assert_eq!(config.free_space_floor, ByteSize(1024));
        assert_eq!(config.shutdown_grace_ms, 9);
        assert_eq!(config.cluster_token_file, Some("/etc/token".into()));
    }

    #[test]
    fn values_are_taken_as_people_write_them() {
        let file = "\u{feff}listen = \"10.0.0.1\"\r\npeer = \"10.0.0.1:9000\"\r\n\
                    advertise_peer = \"node-1\"\r\njoin = \"a, b:1\"\r\n\
                    shutdown_grace_ms = \"2s\"\r\nballast = \"1.5 MB\"\r\nrejoin = \"Auto\"\r\n";
        let config = load_text(file, &[("AQUEDUCT_INSECURE_BIND", "TRUE")], &[]).unwrap();
        let expected = Settings {
            listen: "10.0.0.1:7400".into(),
            peer: "10.0.0.1:9000".into(),
            advertise_peer: Some("node-1:9000".into()),
            join: vec!["a:7401".into(), "b:1".into()],
            shutdown_grace_ms: 2000,
            ballast: ByteSize(1_500_000),
            rejoin: super::super::Rejoin::Auto,
            insecure_bind: true,
            ..Settings::default()
        };
        assert_eq!(config, expected);
    }

    #[test]
    fn faults_are_named() {
        for (file, env, flags, wanted) in [
            ("lisen = \"x\"", &[][..], &[][..], "unknown setting 'lisen' (did you mean 'listen'?)"),
            ("[listen]\nport = 1", &[], &[], "setting 'listen' has a bad value"),
            ("qwertyuiop = 1", &[], &[], "unknown setting 'qwertyuiop'"),
            ("tls_mode = \"on\"", &[], &[], "'on' is not required, optional or off"),
            ("listen = ", &[], &[], "is not valid TOML"),
            ("bootstrap = 2", &[], &[], "'2' is not a boolean"),
            ("bootstrap = \"perhaps\"", &[], &[], "'bootstrap' has a bad value"),
            ("snapshot_log_bytes = \"64XB\"", &[], &[], "'64XB' is not a size"),
            ("shutdown_grace_ms = -1", &[], &[], "'shutdown_grace_ms' has a bad value"),
            ("", &[("AQUEDUCT_BOOTSTRAP", "maybe")], &[], "variable AQUEDUCT_BOOTSTRAP: setting"),
            ("", &[], &[("data-dir", "x")], "flag --data-dir: unknown setting 'data-dir'"),
            ("", &[], &[("shutdown_grace_ms", "soon")], "'soon' is not a duration"),
        ] {
            let message = load_text(file, env, flags).unwrap_err().to_string();
            assert!(message.contains(wanted), "{file:?}: {message}");
        }
        let missing =
            load_settings(Some(Path::new("/nonexistent/node.toml")), [], &[]).unwrap_err();
        assert!(missing.to_string().contains("/nonexistent/node.toml"));
    }

    #[test]
    fn later_settings_have_the_same_sources() {
        let env = || [("AQUEDUCT_TLS_MODE".to_string(), " Optional".to_string())];
        let flags = [("tls_cert_file", "node.pem".to_string()), ("ballast", "1MiB".to_string())];
        let settings = load_settings(None, env(), &flags).unwrap().settings;
        assert_eq!(settings.tls_mode, Some(crate::support::tls::TlsMode::Optional));
        assert_eq!(settings.tls_cert_file, Some("node.pem".into()));
        assert_eq!(settings.ballast, ByteSize::mib(1));
    }

    #[test]
    fn adapters_get_default_ports_and_lists() {
        let env = [("AQUEDUCT_UDP_ALLOW".to_string(), "10.0.0.0/8, ::1".to_string())];
        let flags = [("quic", "a"), ("rpc", "::1"), ("udp", "b")].map(|(k, v)| (k, v.to_string()));
        let settings = load_settings(None, env, &flags).unwrap().settings;
        let listeners: Vec<_> = crate::node::listeners::enabled(&settings)
            .skip(4)
            .map(|(listener, at)| (listener.key, at))
            .collect();
        assert_eq!(listeners, [("quic", "a:7400"), ("rpc", "[::1]:7404"), ("udp", "b:7405")]);
        assert_eq!(settings.udp_allow, ["10.0.0.0/8", "::1"]);
    }

    #[test]
    fn a_variable_with_a_typo_is_refused() {
        let env = [("AQUEDUCT_DATA_DRI".to_string(), "/data".to_string())];
        assert_eq!(
            load_settings(None, env, &[]).unwrap_err().to_string(),
            "environment variable AQUEDUCT_DATA_DRI: unknown setting 'data_dri' (did you mean 'data_dir'?)"
        );
    }

    #[test]
    fn a_secret_in_place_of_its_file_is_refused_unless_the_file_is_named_too() {
        for variable in ["AQUEDUCT_CLIENT_TOKEN", "AQUEDUCT_TLS_CERT", "AQUEDUCT_CLIENTTOKENFILE"] {
            let error = load_text("", &[(variable, "hidden")], &[]).unwrap_err().to_string();
            assert!(error.contains("_file'?") && !error.contains("hidden"), "{error}");
        }
        let both = [("AQUEDUCT_CLIENT_TOKEN", "a"), ("AQUEDUCT_CLIENT_TOKEN_FILE", "token")];
        load_text("", &both, &[]).unwrap();
    }

    #[test]
    fn other_unknown_variables_are_only_warned_about() {
        let env = [
            ("AQUEDUCT_PEERS", "x"),
            ("AQUEDUCT_SERVERS", "a:1"),
            ("AQUEDUCT_CA_FILE", "ca"),
            ("AQUEDUCT_BIN", "aq"),
        ];
        let env = env.map(|(name, value)| (name.to_string(), value.to_string()));
        let loaded = load_settings(None, env, &[]).unwrap();
        assert_eq!(loaded.settings, Settings::default());
        assert_eq!(
            loaded.warnings,
            ["environment variable AQUEDUCT_PEERS sets nothing (did you mean 'peer'?)"]
        );
    }

    #[test]
    fn the_example_file_shows_every_setting_with_its_default() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/node.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        // It is commented out, because a copy that sets it would hold back the next upgrade.
        let (key, newest) = ("protocol_version_max", Settings::default().protocol_version_max);
        assert!(text.contains(&format!("\n#{key} = {newest}\n")));
        let table: Table = toml::from_str(&text.replace(&format!("#{key}"), key)).unwrap();
        let shown: Vec<_> = table.keys().collect();
        let known = Settings::default().table();
        assert_eq!(shown, known.keys().collect::<Vec<_>>());
        assert_eq!(load_settings(Some(&path), [], &[]).unwrap().settings, Settings::default());
    }
}
