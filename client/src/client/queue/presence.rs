//! Notices that a queue was removed. Creating it again would strand jobs after a move.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Admin;
use super::setup::PROXY;
use crate::client::AdminError;
use crate::types::{Code, Name, Rejection};
use crate::wire::admin::Target;

/// A channel accepts events without its proxy, so a producer looks for that after this time.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// When a producer next looks for the queue. `None` until the queue was seen.
#[derive(Default)]
pub(super) struct Presence(Mutex<Option<Instant>>);

impl Presence {
    pub(super) fn note_seen(&self) {
        *self.0.lock() = Some(Instant::now() + LOOK_INTERVAL);
    }

    pub(super) fn is_seen(&self) -> bool {
        self.0.lock().is_some()
    }

    pub(super) fn is_look_due(&self) -> bool {
        self.0.lock().is_some_and(|due| due <= Instant::now())
    }

    /// Fails if the queue was seen, and its channel or its proxy is gone.
    pub(super) async fn look(&self, admin: &Admin, channel: &Name) -> Result<(), AdminError> {
        if !self.is_seen() {
            return Ok(());
        }
        // Concurrent calls need not look too.
        self.note_seen();
        let target = Target::Proxy { channel: channel.clone(), proxy: Name::made(PROXY.into()) };
        let error = match admin.qos_values(&target).await {
            Ok(_) => return Ok(()),
            // The user may still have the right for its own call.
            Err(AdminError::Refused(why)) if why.code == Code::NotAllowed => return Ok(()),
            Err(AdminError::Refused(why)) => AdminError::Refused(as_removal(why, channel)),
            Err(error) => error,
        };
        *self.0.lock() = Some(Instant::now());
        Err(error)
    }
}

/// Words the lack of a channel or a proxy as the removal of this queue. Any other refusal stays as it is.
fn as_removal(why: Rejection, channel: &Name) -> Rejection {
    let part = match why.code {
        Code::UnknownChannel => "channel".into(),
        Code::UnknownProxy => format!("proxy '{PROXY}'"),
        _ => return why,
    };
    Rejection::new(why.code, format!("the {part} of the queue '{channel}' was removed")).hint(
        "if it has moved, connect to its new cluster; to create it again, start the program again",
    )
}
