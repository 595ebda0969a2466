//! What release 92f3b9c7 documents in `aqueduct::node`.

use std::fmt::{Debug, Display};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use aqueduct::client::AdminError;
use aqueduct::consensus::StartError;
use aqueduct::env::Watch;
use aqueduct::node::config::{
    LoadedSettings, SeriesLimit, check, check_settings, load, load_settings, occupied,
    occupied_of_settings, variables,
};
use aqueduct::node::telemetry::{check_filter, start};
use aqueduct::node::{
    AdapterAddresses, Announcement, ByteSize, Config, ConfigError, Finding, HANDSHAKE_TIME_MAX,
    HANDSHAKES_MAX, Level, Loaded, NodeError, Polling, Rejoin, Reloaded, Reloader, Server,
    Settings, run, run_until,
};
use aqueduct::storage::StorageError;
use aqueduct::tls::TlsMode;
use aqueduct::types::{ClusterId, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;

structs! {
    ByteSize { 0: u64 }
    Config {
        data_dir: PathBuf, listen: String, peer: String, admin: String, http: String,
        advertise_listen: Option<String>, advertise_peer: Option<String>,
        advertise_admin: Option<String>, bootstrap: bool, join: Vec<String>,
        cluster_token_file: Option<PathBuf>, client_token_file: Option<PathBuf>,
        insecure_bind: bool, snapshot_log_bytes: ByteSize, log_tail_bytes: ByteSize,
        free_space_floor: ByteSize, ballast: ByteSize, event_bytes_max: ByteSize,
        busy_poll: Polling, shutdown_grace_ms: u64, exit_if_quarantined: bool, rejoin: Rejoin,
        protocol_version_max: u16, log: String,
    }
    Finding { level: Level, key: String, message: String }
    Loaded { config: Config, warnings: Vec<String> }
    SeriesLimit { 0: u32 }
}

fields! {
    AdapterAddresses {
        quic_addr: Option<String>, rpc_addr: Option<String>, udp_addr: Option<String>,
    }
    Reloaded { changed: Vec<String>, needs_restart: Vec<String> }
    Settings {
        config: Config, cluster_token_also_file: Option<PathBuf>,
        client_token_also_file: Option<PathBuf>, tls_cert_file: Option<PathBuf>,
        tls_key_file: Option<PathBuf>, tls_ca_file: Option<PathBuf>, tls_mode: Option<TlsMode>,
        tls_peer_cert_file: Option<PathBuf>, tls_peer_key_file: Option<PathBuf>,
        tls_bridge_ca_file: Option<PathBuf>, quic: Option<String>, rpc: Option<String>,
        webhook_allow: Vec<String>, webhook_ca_file: Option<PathBuf>, udp: Option<String>,
        udp_channel: Option<String>, udp_allow: Vec<String>, udp_token_file: Option<PathBuf>,
        stay_if_overloaded: bool, metrics_proxies_max: SeriesLimit,
    }
    LoadedSettings { settings: Settings, warnings: Vec<String> }
}

variants! {
    Announcement {
        Ready { node_id: NodeId, cluster_id: ClusterId, client_addr: String, peer_addr: String, admin_addr: String, http_addr: String, pid: u32 },
        DiskFull { reason: String, admin_addr: String, http_addr: String, pid: u32 },
        Quarantined { reason: String, admin_addr: String, http_addr: String, pid: u32 },
        Cleared { node_id: NodeId, kept: String }, Removed { node_id: NodeId },
    }
    ConfigError {
        Unreadable { path: PathBuf, source: std::io::Error },
        Syntax { path: PathBuf, reason: String },
        UnknownKey { origin: String, key: String, hint: String },
        BadValue { origin: String, key: String, reason: String },
    }
    Level { Ok, Warn, Error }
    NodeError {
        Config { 0: Vec<Finding> }, Token, Storage { 0: StorageError },
        Listen { 0: std::io::Error, 1: &'static str }, Nowhere { dir: String },
        OtherCluster { dir: String, mine: ClusterId, through: String, other: ClusterId },
        Join { through: String, error: AdminError }, Start { 0: StartError },
        Quarantined { 0: String }, Removed { 0: NodeId }, Full { 0: StorageError },
        Damaged { 0: StorageError }, Failed { 0: String },
    }
    Polling { Auto, Always, Never }
    Rejoin { Manual, Auto }
}

traits! {
    AdapterAddresses { Clone, Debug, Default, Eq, PartialEq, Send, Serialize, Sync }
    Announcement { Clone, Debug, Eq, PartialEq, Send, Serialize, Sync }
    ByteSize {
        Clone, Copy, Debug, DeserializeOwned, Display, Eq, FromStr, Ord, PartialEq, Send, Serialize,
        Sync,
    }
    Config { Clone, Debug, Default, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    ConfigError { Debug, Display, Send, Sync }
    Finding { Clone, Debug, Display, Eq, PartialEq, Send, Serialize, Sync }
    Level { Clone, Copy, Debug, Eq, Ord, PartialEq, Send, Serialize, Sync }
    Loaded { Debug, Send, Sync }
    NodeError { Debug, Display, Send, Sync }
    Polling { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    Rejoin { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    Reloaded { Clone, Debug, Eq, PartialEq, Send, Sync }
    Reloader { Clone, Send, Sync }
    Server { Send, Sync }
    Settings { Clone, Debug, Default, DeserializeOwned, PartialEq, Send, Serialize, Sync }
    LoadedSettings { Debug, Send, Sync }
    SeriesLimit {
        Clone, Copy, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync,
    }
}

const _: usize = HANDSHAKES_MAX;
const _: Duration = HANDSHAKE_TIME_MAX;

#[rustfmt::skip]
mod announcement_functions {
    use super::*;

    fn print(this: &Announcement) { Announcement::print(this) }
    fn print_with(this: &Announcement, adapters: &AdapterAddresses) {
        Announcement::print_with(this, adapters)
    }
}

#[rustfmt::skip]
mod byte_size_functions {
    use super::*;

    fn mib(n: u64) -> ByteSize { ByteSize::mib(n) }
}

#[rustfmt::skip]
mod config_functions {
    use super::*;

    fn listeners(this: &Config) -> [(&'static str, &str); 4] { Config::listeners(this) }
}

#[rustfmt::skip]
mod config_error_functions {
    use super::*;

    fn key(this: &ConfigError) -> Option<&str> { ConfigError::key(this) }
}

#[rustfmt::skip]
mod node_error_functions {
    use super::*;

    fn full(this: &NodeError) -> Option<&StorageError> { NodeError::full(this) }
}

#[rustfmt::skip]
mod reloader_functions {
    use super::*;

    fn reload(this: &Reloader, wanted: &Settings) -> Result<Reloaded, NodeError> {
        Reloader::reload(this, wanted)
    }
}

#[rustfmt::skip]
mod server_functions {
    use super::*;

    fn new(settings: Settings) -> Result<Server, NodeError> { Server::new(settings) }
    fn adapter_addresses(this: &Server) -> impl Fn() -> AdapterAddresses + Send + Sync {
        Server::adapter_addresses(this)
    }
    fn reloader(this: &Server) -> Reloader { Server::reloader(this) }
    fn run(this: Server, reread: impl Fn() -> Result<Settings, ConfigError> + Send + Sync + 'static) -> impl Future<Output = Result<(), NodeError>> + Send {
        Server::run(this, reread)
    }
    fn run_until(this: Server, stopping: Watch<bool>, announce: impl Fn(Announcement)) -> impl Future<Output = Result<(), NodeError>> {
        Server::run_until(this, stopping, announce)
    }
}

#[rustfmt::skip]
mod settings_functions {
    use super::*;

    fn effective_tls_mode(this: &Settings) -> TlsMode { Settings::effective_tls_mode(this) }
}

#[rustfmt::skip]
mod functions {
    use super::*;

    fn run(config: Config) -> impl Future<Output = Result<(), NodeError>> + Send {
        super::run(config)
    }
    fn run_until(config: Config, stopping: Watch<bool>, announce: impl Fn(Announcement)) -> impl Future<Output = Result<(), NodeError>> {
        super::run_until(config, stopping, announce)
    }
    fn check(config: &Config) -> Vec<Finding> { super::check(config) }
    fn check_settings(settings: &Settings) -> Vec<Finding> { super::check_settings(settings) }
    fn load(file: Option<&Path>, env: impl IntoIterator<Item = (String, String)>, flags: &[(&str, String)]) -> Result<Loaded, ConfigError> {
        super::load(file, env, flags)
    }
    fn load_settings(file: Option<&Path>, env: impl IntoIterator<Item = (String, String)>, flags: &[(&str, String)]) -> Result<LoadedSettings, ConfigError> {
        super::load_settings(file, env, flags)
    }
    fn occupied(config: &Config) -> Vec<Finding> { super::occupied(config) }
    fn occupied_of_settings(settings: &Settings) -> Vec<Finding> {
        super::occupied_of_settings(settings)
    }
    fn variables() -> Vec<String> { super::variables() }
    fn check_filter(filter: &str) -> Result<(), String> { super::check_filter(filter) }
    fn start(filter: &str) -> Result<(), String> { super::start(filter) }
}
