//! Prints notes on stderr, in every output format, while `pub` waits for the cluster.

use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use crate::client::{Client, ConnectionEvent, Publisher};
use crate::support::values::FOREVER_SECS;

/// How often to call [`WaitNotes::remind`] or [`WaitNotes::idle`].
pub const TICK: Duration = Duration::from_millis(250);
/// Time without progress before the first note.
const FIRST_NOTE_AFTER: Duration = Duration::from_secs(1);
/// Time between later notes.
const REMINDER: Duration = Duration::from_secs(30);

/// How long `pub` has waited, and why.
pub struct WaitNotes {
    timeout: Duration,
    connection: mpsc::Receiver<ConnectionEvent>,
    outage: Option<String>,
    /// The time of the last progress or note.
    since: Instant,
    noted: bool,
    has_named_quota: bool,
}

impl WaitNotes {
    /// Watches a client whose requests time out after `timeout`.
    pub fn new(client: &Client, timeout: Duration) -> WaitNotes {
        let connection = client.observe();
        WaitNotes {
            timeout,
            connection,
            outage: None,
            since: Instant::now(),
            noted: false,
            has_named_quota: false,
        }
    }

    /// The reason for the current outage, if there is one.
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

    /// Prints what `pub` is waiting for and why, if a note is due.
    pub fn remind(&mut self, what: &str, publisher: Option<&Publisher>) {
        // Under a quota's rate there is always some progress, so no other note would name it.
        if !self.has_named_quota
            && let Some(refusal) = publisher.and_then(Publisher::hindrance)
            && refusal.quota().is_some()
        {
            self.has_named_quota = true;
            eprintln!("note: publishing waits: {refusal}");
        }
        let outage = self.outage().map(str::to_string);
        let pause = if self.noted { REMINDER } else { FIRST_NOTE_AFTER };
        if self.since.elapsed() < pause {
            return;
        }
        (self.since, self.noted) = (Instant::now(), true);
        let refusal = || Some(publisher?.hindrance()?.to_string());
        let why = outage.or_else(refusal).unwrap_or_else(|| "no answer yet".into());
        let limit = match self.timeout.as_secs_f64() < FOREVER_SECS {
            true => {
                format!("; the limit is {:?} (--timeout, which takes 'forever')", self.timeout)
            }
            false => String::new(),
        };
        eprintln!("note: waiting for {what}: {why}{limit}");
    }

    /// Records that nothing is outstanding.
    pub fn idle(&mut self) {
        // Keeps the queue of connection events from filling up.
        self.outage();
        self.since = Instant::now();
    }

    /// Records progress, and says so if a note was printed before.
    pub fn progressed(&mut self) {
        self.since = Instant::now();
        if std::mem::take(&mut self.noted) {
            eprintln!("note: publishing continues");
        }
    }
}
