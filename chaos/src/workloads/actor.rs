//! State common to all actors of a load: name, environment, random numbers and the current phase.

use std::time::Duration;

use aqueduct::client::Client;
use aqueduct::transport::Net;
use aqueduct::unstable::env::{Runtime, Watch};

use super::{ClientTimeouts, World};
use crate::history::What;

/// The phase of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadPhase {
    Load,
    /// Suppliers finish.
    Quiet,
    /// Consumers settle everything.
    Drain,
    /// All actors exit.
    Stop,
}

/// State common to all actors of a load.
pub struct Actor<N, E> {
    pub world: World<N, E>,
    /// Its name in records.
    pub by: String,
    pub patience: ClientTimeouts,
    pub rng: fastrand::Rng,
    pub phase: Watch<LoadPhase>,
}

/// Delay before retrying to create a client.
const AGAIN: Duration = Duration::from_millis(200);

impl<N: Net, E: Runtime> Actor<N, E> {
    pub fn record(&self, what: What) {
        self.world.recorder.record(&self.by, what);
    }

    /// Records a coverage note.
    pub fn note(&self, key: &str, text: impl Into<String>) {
        self.record(What::Note { key: key.into(), count: 1, text: text.into() });
    }

    pub fn now(&self) -> Duration {
        self.world.env.monotonic()
    }

    /// Whether the load has reached this phase or was dropped.
    pub fn reached(&self, phase: LoadPhase) -> bool {
        self.phase.peek() >= phase
    }

    /// Waits until the load reaches this phase or is dropped.
    pub fn until(&self, phase: LoadPhase) -> impl Future<Output = ()> + Send + 'static {
        let mut news = self.phase.clone();
        async move {
            // `None` means that the load was dropped, which ends everything.
            news.wait_for(|now| *now >= phase).await;
        }
    }

    /// Sleeps for `time`. Returns false early if the load reaches the phase.
    pub async fn pause(&self, time: Duration, phase: LoadPhase) -> bool {
        tokio::select! {
            biased;
            () = self.until(phase) => false,
            () = self.world.env.sleep(time) => true,
        }
    }

    /// Creates a client, retrying until it succeeds. `None` if the load reaches the phase first.
    pub async fn client(&self, phase: LoadPhase) -> Option<Client> {
        let connecting = async {
            loop {
                match self.world.client(&self.by, &self.patience).await {
                    Ok(client) => return client,
                    Err(_) => self.world.env.sleep(AGAIN).await,
                }
            }
        };
        tokio::select! {
            biased;
            () = self.until(phase) => None,
            client = connecting => Some(client),
        }
    }

    /// Closes a client after its work. If that has failed, it notes the error under `key`, and pauses.
    pub async fn close(&self, client: &Client, key: &str, ended: anyhow::Result<()>) {
        client.close();
        if let Err(error) = ended {
            self.note(key, error.to_string());
            self.pause(AGAIN, LoadPhase::Stop).await;
        }
    }
}

/// Sleeps for `time`, or forever if it is `None`.
pub async fn after<E: Runtime>(env: &E, time: Option<Duration>) {
    match time {
        Some(time) => env.sleep(time).await,
        None => std::future::pending().await,
    }
}
