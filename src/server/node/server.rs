//! The entry points for running a node.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::mpsc;

use super::config::{ConfigError, Settings};
use super::context::NodeContext;
use super::credentials::{Credentials, Reloader};
use super::error::NodeError;
use super::notify::Notifier;
use super::ready::Announcement;
use super::signals::Signals;
use super::sockets::Addresses;
use super::{listeners, supervisor};
use crate::support::env::{Watch, WatchSender, watch};

/// Reads the settings again.
type Reread = Box<dyn Fn() -> Result<Settings, ConfigError> + Send + Sync>;

/// A node whose settings have been checked, and that does not run yet.
pub struct Server {
    settings: Settings,
    credentials: Credentials,
    addresses: (WatchSender<Addresses>, Watch<Addresses>),
    listening: (WatchSender<bool>, Watch<bool>),
}

impl Server {
    /// Checks `settings`, logs the warnings about them, and reads the tokens and certificates.
    pub fn new(settings: Settings) -> Result<Server, NodeError> {
        let addresses =
            listeners::enabled(&settings).map(|(listener, at)| (listener.key, at.into()));
        let addresses = watch(addresses.collect());
        let credentials = Credentials::new(settings.clone())?;
        Ok(Server { credentials, settings, addresses, listening: watch(false) })
    }

    /// The listeners' addresses, which have the actual ports once the node is ready.
    pub(super) fn addresses(&self) -> Watch<Addresses> {
        self.addresses.1.clone()
    }

    /// The handle for changing tokens, certificates and the log level while the node runs.
    pub fn reloader(&self) -> Reloader {
        self.credentials.reloader()
    }

    /// Runs the node until SIGTERM or SIGINT, and prints its [`Announcement`]s on standard output. A
    /// second signal exits the process immediately, and so does a shutdown that hangs. SIGHUP reloads the
    /// settings that `reread` returns.
    /// With `NOTIFY_SOCKET` in the environment, it tells systemd when it is ready and when it stops.
    pub async fn run(
        self,
        reread: impl Fn() -> Result<Settings, ConfigError> + Send + Sync + 'static,
    ) -> Result<(), NodeError> {
        self.run_with(Signals::catch(), Box::new(reread)).await
    }

    /// Catches signals before there is a server, whose creation may wait for files and names. Until
    /// [`Server::run_with`] has them, SIGTERM and SIGINT exit the process.
    #[doc(hidden)]
    pub fn catch_signals() -> Signals {
        Signals::catch()
    }

    /// [`Server::run`], which also handles the SIGHUPs that came before.
    #[doc(hidden)]
    pub async fn run_with(self, mut signals: Signals, reread: Reread) -> Result<(), NodeError> {
        let reloader = self.reloader();
        let reload = move || match reread() {
            // The reloader logs the outcome.
            Ok(settings) => drop(reloader.reload(&settings)),
            Err(error) => reloader.failed(&error),
        };
        let stopping = signals.stopping(Duration::from_millis(self.settings.shutdown_grace_ms));
        let addresses = self.addresses();
        let notifier = Notifier::default();
        let joining = notifier.ready_while_joining(self.listening.1.clone());
        let running = self.run_until(stopping, |line| {
            line.print_line(Some(&addresses.peek()));
            notifier.announce(&line);
        });
        tokio::select! { biased;
            never = joining => match never {},
            never = signals.reload_at_hangups(Arc::new(reload)) => match never {},
            ended = running => ended,
        }
    }

    /// Runs the node until `stopping` turns true or the node has left its cluster. Several nodes may
    /// run in one process. Changed contents of the token and certificate files take effect meanwhile.
    pub async fn run_until(
        self,
        stopping: Watch<bool>,
        announce: impl Fn(Announcement),
    ) -> Result<(), NodeError> {
        let (sender, mut lines) = mpsc::unbounded_channel();
        let mut running = self.supervise(stopping, sender);
        let ended = loop {
            tokio::select! { biased;
                Some(line) = lines.recv() => announce(line),
                ended = &mut running => break ended,
            }
        };
        std::iter::from_fn(|| lines.try_recv().ok()).for_each(announce);
        ended
    }

    /// Boxed and not generic, or each crate that runs a node would compile all of it again. The lines
    /// pass through a channel because a caller's closure need not be `Send`; a run has only a few.
    #[inline(never)]
    fn supervise(
        self,
        stopping: Watch<bool>,
        lines: mpsc::UnboundedSender<Announcement>,
    ) -> BoxFuture<'static, Result<(), NodeError>> {
        let Server { settings, credentials, addresses: (addresses, _read), listening } = self;
        Box::pin(async move {
            let renewing = credentials.clone().renew();
            let context =
                NodeContext::new(settings, credentials, addresses, listening.0, stopping)?;
            let announce = move |line| drop(lines.send(line));
            tokio::select! { biased;
                never = renewing => match never {},
                ended = supervisor::supervise(context, announce) => ended,
            }
        })
    }
}
