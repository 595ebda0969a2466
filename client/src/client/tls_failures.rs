//! Decides when a failure of TLS ends a client's attempts to connect.

use crate::transport::TlsError;

/// The result of one attempt to connect to one server.
pub(super) enum Attempt {
    /// The server accepted the client.
    Connected,
    /// The server refused in words, or had less than the full time to answer. It may yet work.
    Undecided,
    Unreachable,
    Tls(TlsError),
}

/// Follows the attempts of a client that tries its servers in turn.
///
/// A failure of TLS recurs until somebody acts, so a new client gives up after one round in which
/// no server answered. A client that has been connected keeps trying: its certificates were right
/// once, and the server's may be in the middle of a renewal.
#[derive(Debug, Default)]
pub(super) struct TlsFailures {
    ever_connected: bool,
    /// Attempts in a row that failed for certain, and the last failure of TLS among them.
    failed: usize,
    last: Option<TlsError>,
}

impl TlsFailures {
    /// Records an attempt at one of `servers` servers, and returns the error to give up with.
    pub fn record(&mut self, attempt: Attempt, servers: usize) -> Option<TlsError> {
        self.failed = self.failed.saturating_add(1);
        match attempt {
            Attempt::Connected => self.ever_connected = true,
            Attempt::Undecided => (self.failed, self.last) = (0, None),
            Attempt::Unreachable => {}
            Attempt::Tls(error) => self.last = Some(error),
        }
        self.last.take_if(|_| !self.ever_connected && self.failed >= servers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_client_gives_up_and_only_after_a_round_without_an_answer() {
        for (servers, attempts, gives_up_at) in [
            (1, "t", Some(0)),
            (3, "ttt", Some(2)),
            (3, "tdd", Some(2)),
            (2, "dddddt", Some(5)),
            (2, "dddddd", None),
            (2, "t?t?t?", None),
            (2, "t?td", Some(3)),
            (2, "tctttt", None),
        ] {
            let mut failures = TlsFailures::default();
            let end = attempts.chars().position(|letter| {
                let attempt = match letter {
                    'c' => Attempt::Connected,
                    '?' => Attempt::Undecided,
                    'd' => Attempt::Unreachable,
                    _ => Attempt::Tls(TlsError::new("expired", "renew it")),
                };
                failures.record(attempt, servers).is_some()
            });
            assert_eq!(end, gives_up_at, "{attempts}");
        }
    }
}
