//! All settings of a node, with their defaults.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use toml::Table;

use super::consensus::ConsensusSettings;
use super::optional;
use super::size::ByteSize;
use crate::support::tls::{TlsFiles, TlsMode};
use crate::types::{limits, parse};
use crate::wire::PROTOCOL_VERSION;

/// The settings that a running node takes over at a reload.
const RELOADED: &[&str] = &[
    "client_token_file",
    "client_token_also_file",
    "cluster_name",
    "cluster_token_file",
    "cluster_token_also_file",
    "cors_allow",
    "log",
    "memory_bytes_max",
    "metrics_proxies_max",
    "oidc_file",
    "stay_if_overloaded",
    "tls_bridge_ca_file",
    "tls_ca_file",
    "tls_cert_file",
    "tls_key_file",
    "tls_mode",
    "tls_peer_cert_file",
    "tls_peer_key_file",
    "webhook_allow",
    "webhook_ca_file",
];

/// All settings of one node. In a file, the keys of `consensus` stand beside the others.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Directory for all persistent data. Each node needs its own.
    pub data_dir: PathBuf,

    /// Listen address for clients. In all four addresses, port 0 picks a free port.
    pub listen: String,
    /// Listen address for the other nodes of the cluster.
    pub peer: String,
    /// Listen address for administrators.
    pub admin: String,
    /// Listen address for the HTTP API, health checks and metrics.
    pub http: String,
    /// The address at which clients reach `listen`, if it differs.
    #[serde(with = "optional")]
    pub advertise_listen: Option<String>,
    /// The address at which other nodes reach `peer`, if it differs.
    #[serde(with = "optional")]
    pub advertise_peer: Option<String>,
    /// The address at which administrators and other nodes reach `admin`, if it differs.
    #[serde(with = "optional")]
    pub advertise_admin: Option<String>,

    /// Create a cluster with this node as its first member, if the data directory is empty.
    pub bootstrap: bool,
    /// Peer addresses of members to join through, if the data directory is empty.
    pub join: Vec<String>,

    /// File with the secret that the nodes of the cluster share.
    #[serde(with = "optional")]
    pub cluster_token_file: Option<PathBuf>,
    /// File with the secret that clients and administrators present.
    #[serde(with = "optional")]
    pub client_token_file: Option<PathBuf>,
    /// Allow listening on addresses other than loopback without a token file.
    pub insecure_bind: bool,

    /// A snapshot is taken when the log has grown by this much since the last one.
    pub snapshot_log_bytes: ByteSize,
    /// Memory for the newest log entries; older ones are read from disk. A leader uses up to eight
    /// times as much while a follower lags.
    pub log_tail_bytes: ByteSize,
    /// Free disk space below which publishes are refused.
    pub free_space_floor: ByteSize,
    /// Size of a reserve file that is deleted when the disk is full; 0 for none.
    pub ballast: ByteSize,
    /// Largest body of an event.
    pub event_bytes_max: ByteSize,

    /// When to poll instead of sleeping between the entries of a busy log. The default is never.
    pub busy_poll: Polling,
    /// Milliseconds that a stopping node waits for its client connections to end.
    pub shutdown_grace_ms: u64,
    /// Exit if the data directory is damaged, instead of staying up to report it.
    pub exit_if_quarantined: bool,
    /// Whether a quarantined node replaces itself.
    pub rejoin: Rejoin,
    /// The newest protocol version to speak. Set it to an older build's version to keep a rollback
    /// to that build possible.
    pub protocol_version_max: u16,
    /// What to log: a level, or `tracing` directives such as `info,aqueduct::consensus=debug`.
    pub log: String,

    /// The timing of consensus, and the limits of its background work.
    #[serde(flatten)]
    pub consensus: ConsensusSettings,

    /// What the console and `status` call the cluster, such as `production`.
    #[serde(with = "optional")]
    pub cluster_name: Option<String>,
    /// The peer addresses of all founding nodes, the same on each. A node whose data directory is empty
    /// joins their cluster, or founds it if all of them are empty.
    pub initial_cluster: Vec<String>,
    /// The name or IP address at which others reach all ports of this node. An `advertise_…` address
    /// overrides it for its port.
    #[serde(with = "optional")]
    pub advertise_host: Option<String>,

    /// File with a second cluster token that is accepted, but never presented.
    #[serde(with = "optional")]
    pub cluster_token_also_file: Option<PathBuf>,
    /// File with a second client token that is accepted.
    #[serde(with = "optional")]
    pub client_token_also_file: Option<PathBuf>,
    /// TOML file with the OIDC issuers whose JWTs are accepted, and the rules that map them to users.
    #[serde(with = "optional")]
    pub oidc_file: Option<PathBuf>,

    /// PEM file with the node's certificate, followed by any intermediate ones.
    #[serde(with = "optional")]
    pub tls_cert_file: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[serde(with = "optional")]
    pub tls_key_file: Option<PathBuf>,
    /// PEM file with the roots that the other nodes are verified against.
    #[serde(with = "optional")]
    pub tls_ca_file: Option<PathBuf>,
    /// Whether plain connections are refused. Unset, TLS is required if there is a certificate, and
    /// without one the node takes no token beyond loopback.
    #[serde(with = "mode")]
    pub tls_mode: Option<TlsMode>,
    /// The certificate for connections between nodes, if it is not `tls_cert_file`.
    #[serde(with = "optional")]
    pub tls_peer_cert_file: Option<PathBuf>,
    /// The private key of `tls_peer_cert_file`.
    #[serde(with = "optional")]
    pub tls_peer_key_file: Option<PathBuf>,
    /// The roots that the peers of bridges are verified against, instead of `tls_ca_file` and the
    /// system's.
    #[serde(with = "optional")]
    pub tls_bridge_ca_file: Option<PathBuf>,
    /// The URL of the HTTP proxy through which bridges dial their peers over TCP and TLS.
    #[serde(with = "optional")]
    pub bridge_http_proxy: Option<String>,

    /// UDP address for `quic://` clients. Unset, there is no such listener.
    #[serde(with = "optional")]
    pub quic: Option<String>,
    /// Listen address for `rpc://` clients. Unset, there is no such listener.
    #[serde(with = "optional")]
    pub rpc: Option<String>,

    /// The origins whose web pages may use the HTTP API, or `*` for all.
    pub cors_allow: Vec<String>,

    /// The account in the URLs and ARNs of SQS queues. Unset, it is `123456789012`.
    #[serde(with = "optional")]
    pub sqs_account: Option<String>,

    /// The hosts and networks that webhooks may call. Empty, no webhook is called.
    pub webhook_allow: Vec<String>,
    /// PEM file with the roots that `https://` webhooks are verified against, besides the
    /// system's.
    #[serde(with = "optional")]
    pub webhook_ca_file: Option<PathBuf>,

    /// UDP address at which each datagram becomes an event. Unset, there is no such listener.
    #[serde(with = "optional")]
    pub udp: Option<String>,
    /// The channel that datagrams are published to. Unset, it is `default`.
    #[serde(with = "optional")]
    pub udp_channel: Option<String>,
    /// The addresses and networks whose datagrams are taken.
    pub udp_allow: Vec<String>,
    /// File with the token of the user who publishes the datagrams. Unset, `root` does.
    #[serde(with = "optional")]
    pub udp_token_file: Option<PathBuf>,

    /// Whether this node keeps the leadership although it is several times slower than another
    /// voter.
    pub stay_if_overloaded: bool,

    /// Whether a node exits when it has left its cluster or was removed. If not, it stays in quarantine.
    pub exit_if_removed: bool,

    /// The most durable proxies that have series of their own in `/metrics`.
    pub metrics_proxies_max: u32,

    /// The memory that the node may use; 0 for no limit. Unset, it is the limit of the node's control
    /// group, or the machine's memory. Publishes are refused at half of it.
    #[serde(serialize_with = "optional::serialize", deserialize_with = "optional::size")]
    pub memory_bytes_max: Option<ByteSize>,
}

/// What a quarantined node does about its damaged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Rejoin {
    /// Wait for an operator to replace the node. The cause of the damage may affect other nodes
    /// too, so its data may still be needed.
    Manual,
    /// Ask the cluster to remove the node, move the data aside once that is committed, and join
    /// under a new id.
    Auto,
}

/// When a node spends idle processor time to acknowledge sooner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Polling {
    /// On a virtual machine whose host is slow to resume idle processors.
    Auto,
    /// On any machine with two processors or more.
    Always,
    /// Never; the default.
    Never,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            data_dir: "aqueduct-data".into(),
            listen: "127.0.0.1:7400".into(),
            peer: "127.0.0.1:7401".into(),
            admin: "127.0.0.1:7402".into(),
            http: "127.0.0.1:7403".into(),
            advertise_listen: None,
            advertise_peer: None,
            advertise_admin: None,
            bootstrap: false,
            join: Vec::new(),
            cluster_token_file: None,
            client_token_file: None,
            insecure_bind: false,
            snapshot_log_bytes: ByteSize::mib(64),
            log_tail_bytes: ByteSize(limits::LOG_TAIL_BYTES as u64),
            free_space_floor: ByteSize::mib(512),
            ballast: ByteSize::mib(64),
            event_bytes_max: ByteSize::mib(1),
            busy_poll: Polling::Never,
            shutdown_grace_ms: 5000,
            exit_if_quarantined: false,
            rejoin: Rejoin::Manual,
            protocol_version_max: PROTOCOL_VERSION,
            log: "info,openraft=warn,openraft::core::heartbeat=error,tarpc=warn".into(),
            consensus: ConsensusSettings::default(),
            cluster_name: None,
            initial_cluster: Vec::new(),
            advertise_host: None,
            cluster_token_also_file: None,
            client_token_also_file: None,
            oidc_file: None,
            tls_cert_file: None,
            tls_key_file: None,
            tls_ca_file: None,
            tls_mode: None,
            tls_peer_cert_file: None,
            tls_peer_key_file: None,
            tls_bridge_ca_file: None,
            bridge_http_proxy: None,
            quic: None,
            rpc: None,
            cors_allow: Vec::new(),
            sqs_account: None,
            webhook_allow: Vec::new(),
            webhook_ca_file: None,
            udp: None,
            udp_channel: None,
            udp_allow: Vec::new(),
            udp_token_file: None,
            stay_if_overloaded: false,
            exit_if_removed: true,
            metrics_proxies_max: 10_000,
            memory_bytes_max: None,
        }
    }
}

impl Settings {
    /// The TLS mode that these settings result in.
    pub fn effective_tls_mode(&self) -> TlsMode {
        // Any of them, so that a forgotten `tls_cert_file` is an error and not a plain node.
        let files = [
            &self.tls_cert_file,
            &self.tls_key_file,
            &self.tls_peer_cert_file,
            &self.tls_peer_key_file,
        ];
        let has_certificate = files.iter().any(|file| file.is_some());
        self.tls_mode.unwrap_or(if has_certificate { TlsMode::Required } else { TlsMode::Off })
    }

    /// Whether the node has a client token, and neither a token nor a certificate to ask of other nodes.
    pub(crate) fn admits_no_peer(&self) -> bool {
        self.client_token_file.is_some()
            && self.cluster_token_file.is_none()
            && self.effective_tls_mode() == TlsMode::Off
    }

    pub(crate) fn effective_sqs_account(&self) -> &str {
        self.sqs_account.as_deref().unwrap_or("123456789012")
    }

    /// `initial_cluster`, sorted and without repeats.
    pub(crate) fn founders(&self) -> Vec<String> {
        let distinct: BTreeSet<_> = self.initial_cluster.iter().cloned().collect();
        distinct.into_iter().collect()
    }

    /// `advertise_host` in the form that a port can follow. `None` also if it is not a host.
    pub(crate) fn advertised_host(&self) -> Option<String> {
        let host = self.advertise_host.as_deref()?.trim();
        let with_port = parse::address(host, 0).ok()?;
        with_port.strip_suffix(":0").filter(|bare| bare.contains(host)).map(String::from)
    }

    /// These settings, in which `advertise_host` fills the advertised addresses that are unset.
    pub(crate) fn advertised(&self) -> Settings {
        let mut config = self.clone();
        let Some(host) = self.advertised_host() else { return config };
        for (advertised, bound) in [
            (&mut config.advertise_listen, &config.listen),
            (&mut config.advertise_peer, &config.peer),
            (&mut config.advertise_admin, &config.admin),
        ] {
            let port = bound.rsplit_once(':').map_or("0", |(_, port)| port);
            advertised.get_or_insert_with(|| format!("{host}:{port}"));
        }
        config
    }

    pub(crate) fn tls_files(&self) -> TlsFiles {
        TlsFiles {
            cert: self.tls_cert_file.clone(),
            key: self.tls_key_file.clone(),
            ca: self.tls_ca_file.clone(),
            peer_cert: self.tls_peer_cert_file.clone(),
            peer_key: self.tls_peer_key_file.clone(),
            bridge_ca: self.tls_bridge_ca_file.clone(),
            mode: self.effective_tls_mode(),
        }
    }

    /// The keys whose values differ in `other`.
    pub(crate) fn differences(&self, other: &Settings) -> Vec<String> {
        let other = other.table();
        let differing =
            self.table().into_iter().filter(|(key, value)| other.get(key) != Some(value));
        differing.map(|(key, _)| key).collect()
    }

    /// These settings after a reload of `wanted`.
    pub(crate) fn reloaded(&self, wanted: &Settings) -> Result<Settings, String> {
        let table = |settings: &Settings| Table::try_from(settings).map_err(|e| e.to_string());
        let mut merged = table(self)?;
        merged
            .extend(table(wanted)?.into_iter().filter(|(key, _)| RELOADED.contains(&key.as_str())));
        merged.try_into().map_err(|error: toml::de::Error| error.message().into())
    }

    /// Every key with its value.
    pub(super) fn table(&self) -> Table {
        Table::try_from(self).unwrap_or_default()
    }
}

/// `tls_mode` as a word, which is empty if the setting is unset.
mod mode {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::support::tls::TlsMode;

    const WORDS: [(&str, Option<TlsMode>); 4] = [
        ("", None),
        ("required", Some(TlsMode::Required)),
        ("optional", Some(TlsMode::Optional)),
        ("off", Some(TlsMode::Off)),
    ];

    pub fn serialize<S: Serializer>(mode: &Option<TlsMode>, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(WORDS.iter().find(|(_, known)| known == mode).map_or("", |(word, _)| word))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<TlsMode>, D::Error> {
        let text = String::deserialize(from)?;
        let found = WORDS.into_iter().find(|(word, _)| *word == text).map(|(_, mode)| mode);
        found.ok_or_else(|| Error::custom(format!("'{text}' is not required, optional or off")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_takes_only_some_settings() {
        let running = Settings::default();
        assert!(RELOADED.iter().all(|key| running.table().contains_key(*key)));
        let wanted = Settings {
            log: "debug".into(),
            listen: "a:1".into(),
            tls_cert_file: Some("node.pem".into()),
            ..Settings::default()
        };
        let reloaded = running.reloaded(&wanted).unwrap();
        assert_eq!(running.differences(&reloaded), ["log", "tls_cert_file"]);
        assert_eq!(reloaded.differences(&wanted), ["listen"]);
        assert_eq!(reloaded.effective_tls_mode(), TlsMode::Required);
    }
}
