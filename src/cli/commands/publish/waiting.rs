//! Says on stderr, in every output format, that the cluster keeps `pub` waiting.

use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use crate::cli::support::values::FOREVER_SECS;
use crate::client::{Client, ConnectionEvent, Publisher};

/// How often to call [`Waiting::remind`] or [`Waiting::idle`].
pub const TICK: Duration = Duration::from_millis(250);
/// The first note comes after this long without progress, …
const SILENCE: Duration = Duration::from_secs(1);
/// … and another one after this long.
const REMINDER: Duration = Duration::from_secs(30);

/// How long `pub` has waited, and why.
pub struct Waiting {
    patience: Duration,
    connection: mpsc::Receiver<ConnectionEvent>,
    outage: Option<String>,
    /// The last progress or note.
    since: Instant,
    told: bool,
}

impl Waiting {
    /// Watches a client whose requests are given up after `patience`.
    pub fn new(client: &Client, patience: Duration) -> Waiting {
        let connection = client.observe();
        Waiting { patience, connection, outage: None, since: Instant::now(), told: false }
    }

    /// Why there is no connection, while there is none.
    pub fn outage(&mut self) -> Option<&str> {
        while let Ok(event) = self.connection.try_recv() {
            match event {
                ConnectionEvent::Connected { .. } => self.outage = None,
                ConnectionEvent::Reconnecting { reason, .. } => self.outage = Some(reason),
                ConnectionEvent::Gap { .. } | ConnectionEvent::Closed { .. } => {}
            }
        }
        self.outage.as_deref()
    }

    /// Says what is waited for and why, if it is time to.
    pub fn remind(&mut self, what: &str, publisher: Option<&Publisher>) {
        let outage = self.outage().map(str::to_string);
        let pause = if self.told { REMINDER } else { SILENCE };
        if self.since.elapsed() < pause {
            return;
        }
        (self.since, self.told) = (Instant::now(), true);
        let refusal = || Some(publisher?.hindrance()?.to_string());
        let why = outage.or_else(refusal).unwrap_or_else(|| "no answer yet".into());
        let limit = match self.patience.as_secs_f64() < FOREVER_SECS {
            true => {
                format!("; the limit is {:?} (--timeout, which takes 'forever')", self.patience)
            }
            false => String::new(),
        };
        eprintln!("note: waiting for {what}: {why}{limit}");
    }

    /// Nothing is waited for.
    pub fn idle(&mut self) {
        // Keeps the queue of connection events from filling up.
        self.outage();
        self.since = Instant::now();
    }

    /// What was waited for has happened.
    pub fn progressed(&mut self) {
        self.since = Instant::now();
        if std::mem::take(&mut self.told) {
            eprintln!("note: publishing continues");
        }
    }
}
