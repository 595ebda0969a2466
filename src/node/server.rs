//! The entry points for running a node.

use super::config::{Config, ConfigError, Settings};
use super::credentials::{Credentials, Reloader};
use super::error::NodeError;
use super::ready::Announcement;
use super::{signals, supervisor};
use crate::env::{Watch, watch};

/// A node whose settings have been checked, and that does not run yet.
pub struct Server {
    settings: Settings,
    credentials: Credentials,
}

impl Server {
    /// Checks `settings`, logs the warnings about them, and reads the tokens and certificates.
    pub fn new(settings: Settings) -> Result<Server, NodeError> {
        Ok(Server { credentials: Credentials::new(settings.clone())?, settings })
    }

    /// The handle for changing tokens, certificates and the log level while the node runs.
    pub fn reloader(&self) -> Reloader {
        self.credentials.reloader()
    }

    /// Runs the node until SIGTERM or SIGINT, and prints its [`Announcement`]s on standard output. A
    /// second signal exits the process immediately. SIGHUP reloads the settings that `reread` returns.
    pub async fn run(
        self,
        reread: impl Fn() -> Result<Settings, ConfigError> + Send + Sync + 'static,
    ) -> Result<(), NodeError> {
        let (stop, stopping) = watch(false);
        let reloader = self.reloader();
        let reload = move || match reread() {
            // The reloader logs the outcome.
            Ok(settings) => drop(reloader.reload(&settings)),
            Err(error) => reloader.failed(&error),
        };
        let signals = tokio::spawn(signals::handle(stop, std::sync::Arc::new(reload)));
        let ended = self.run_until(stopping, |announcement| announcement.print()).await;
        signals.abort();
        ended
    }

    /// Runs the node until `stopping` turns true or the node has left its cluster. Several nodes may
    /// run in one process.
    pub async fn run_until(
        self,
        stopping: Watch<bool>,
        announce: impl Fn(Announcement),
    ) -> Result<(), NodeError> {
        supervisor::supervise(self.settings, self.credentials, stopping, announce).await
    }
}

/// [`Server::run`] with only the basic settings. SIGHUP reads the token files again.
pub async fn run(config: Config) -> Result<(), NodeError> {
    let settings = Settings::from(config);
    Server::new(settings.clone())?.run(move || Ok(settings.clone())).await
}

/// [`Server::run_until`] with only the basic settings.
pub async fn run_until(
    config: Config,
    stopping: Watch<bool>,
    announce: impl Fn(Announcement),
) -> Result<(), NodeError> {
    Server::new(config.into())?.run_until(stopping, announce).await
}
