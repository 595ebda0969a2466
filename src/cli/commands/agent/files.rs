//! The agent's token and CAs, which follow their files.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{info, warn};

use crate::server::agent::TokenSource;
use crate::server::env::secret_files::{Changes, LOOK_EVERY, Look, is_pipe};
use crate::support::exit::Failure;
use crate::support::interrupt::Interrupts;
use crate::support::token;
use crate::transport::{Dialer, Dialing, Net, Network};

/// Log filters name the public crate, and not this one.
const LOG_TARGET: &str = "aqueduct::cli::commands::agent::files";

/// Reads a file and puts it in force, or says why not.
type Take = Box<dyn Fn(&Path) -> Result<(), String> + Send>;

/// The files that an agent follows, each by itself.
#[derive(Default)]
pub struct Files(Vec<(Changes, Take)>);

impl Files {
    /// The token that `first` reads, and later the one in `path`.
    pub fn token(
        &mut self,
        path: Option<&Path>,
        first: impl FnOnce() -> Result<String, Failure>,
    ) -> Result<TokenSource, Failure> {
        let again = |path: &Path| match token::read(path) {
            Ok(token) if token.is_empty() => Err("it is empty".into()),
            read => read.map_err(|failure| failure.message),
        };
        let token = self.add(path, first, again)?;
        Ok(Box::new(move || token.lock().clone()))
    }

    /// The network that `first` makes, which later trusts the CAs in `path`.
    pub fn network(
        &mut self,
        path: Option<&Path>,
        first: impl FnOnce() -> Result<Network, Failure>,
    ) -> Result<Network, Failure> {
        let again = |path: &Path| Network::with_ca_file(path).map_err(|error| error.to_string());
        Ok(Network::with_dialer(Arc::new(Latest(self.add(path, first, again)?))))
    }

    fn add<T: Send + 'static>(
        &mut self,
        path: Option<&Path>,
        first: impl FnOnce() -> Result<T, Failure>,
        again: fn(&Path) -> Result<T, String>,
    ) -> Result<Arc<Mutex<T>>, Failure> {
        let changes = path.map(|path| Changes::new(vec![path.into()]));
        let value = Arc::new(Mutex::new(first()?));
        let shared = value.clone();
        let take: Take = Box::new(move |path| again(path).map(|new| *shared.lock() = new));
        self.0.extend(changes.map(|changes| (changes, take)));
        Ok(value)
    }

    /// Reads each file again when it has changed, and all of them at a signal.
    pub async fn follow(mut self, mut hangups: Interrupts) {
        loop {
            let is_told = tokio::time::timeout(LOOK_EVERY, hangups.any()).await.is_ok();
            if is_told {
                info!(target: LOG_TARGET, "SIGHUP received; reading the token and CA files again");
            }
            match tokio::task::spawn_blocking(move || self.look(is_told)).await {
                Ok(files) => self = files,
                Err(_) => return,
            }
        }
    }

    fn look(mut self, is_told: bool) -> Files {
        for (changes, take) in &mut self.0 {
            let is_due = is_told || changes.look() == Look::Changed;
            // A pipe has given all that it has at the start.
            for path in changes.paths().iter().filter(|path| is_due && !is_pipe(path)) {
                match take(path) {
                    Ok(()) => info!(target: LOG_TARGET, ?path, "read a file again"),
                    Err(error) => {
                        warn!(target: LOG_TARGET, ?path, error, "the agent keeps what this file held before")
                    }
                }
            }
        }
        self
    }
}

/// Dials with the network of that moment.
#[derive(Debug)]
struct Latest(Arc<Mutex<Network>>);

impl Dialer for Latest {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        let network = self.0.lock().clone();
        Box::pin(async move { network.dial(addr).await })
    }
}
