//! Decides whether a client whose token is refused waits for another.

use std::time::Duration;

use crate::client::Options;
use crate::types::{Code, Rejection};

/// A client waits only if it has a token source and has been admitted before. A first refusal shows a
/// mistake that somebody must correct.
#[derive(Debug)]
pub struct TokenWait {
    /// The longest wait. `None` without a token source.
    limit: Option<Duration>,
    was_admitted: bool,
    /// When the token was first refused since the last connection.
    since: Option<Duration>,
}

impl TokenWait {
    pub fn new(options: &Options) -> TokenWait {
        let limit = options.token_source.as_ref().map(|_| options.token_wait);
        TokenWait { limit, was_admitted: false, since: None }
    }

    pub fn connected(&mut self) {
        (self.was_admitted, self.since) = (true, None);
    }

    /// Handles a refused handshake, and returns whether the client waits for another token.
    pub fn refused(&mut self, rejection: &Rejection, now: Duration) -> bool {
        if !self.was_admitted || rejection.code != Code::Unauthorized {
            return false;
        }
        let waited = now.saturating_sub(*self.since.get_or_insert(now));
        self.limit.is_some_and(|limit| waited < limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_admitted_client_with_a_source_waits_and_only_for_a_token() {
        let second = Duration::from_secs(1);
        let refusal = Rejection::new(Code::Unauthorized, "wrong token");
        let fixed = Options { token_wait: second * 5, ..Options::new(["a"]) };
        let mut wait = TokenWait::new(&fixed);
        wait.connected();
        assert!(!wait.refused(&refusal, second), "it has no source");

        let mut wait = TokenWait::new(&fixed.with_token_file("token"));
        assert!(!wait.refused(&refusal, second), "it was never admitted");
        wait.connected();
        assert!(!wait.refused(&Rejection::new(Code::WrongCluster, "another"), second));
        assert_eq!([10, 14, 15].map(|at| wait.refused(&refusal, second * at)), [true, true, false]);
        wait.connected();
        assert!(wait.refused(&refusal, second * 20), "each wait has the whole time");
    }
}
