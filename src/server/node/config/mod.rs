//! A node's settings: one flat list of keys, read from a file, the environment and flags.
//!
//! Later sources override earlier ones: defaults < file < environment (`AQUEDUCT_` and the key in
//! capitals) < flags. `examples/node.toml` documents every key with its default, which a test
//! checks. An unknown key in the file or the flags is an error that suggests the nearest known key.
//! In the environment it is only a warning, because service managers add variables of their own.
//!
//! [`load_settings`] checks syntax and types ([`ConfigError`]); [`check_settings`] checks that the
//! settings work together and on this machine ([`Finding`]). A new key is a field of [`Settings`].

mod absent;
mod check;
mod check_adapters;
mod check_cluster;
mod check_tls;
mod compared;
mod consensus;
mod load;
mod occupied;
mod optional;
mod reload;
pub(super) mod settings;
mod size;

#[doc(hidden)]
pub use absent::wait_for_addresses;
pub use check::{Finding, Level, check_settings};
pub(super) use check::{check_for_start, is_loopback};
pub(super) use check_tls::tls_finding;
pub use consensus::ConsensusSettings;
pub use load::{ConfigError, LoadedSettings, load_settings, variables};
pub use occupied::occupied_of_settings;
pub(super) use reload::check_reload;
pub use settings::{Polling, Rejoin, Settings};
pub use size::ByteSize;
