//! The JWTs of requests: the last one of a connection, and the end of one during a poll or stream.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::Authenticator;
use crate::core::access::SignIn;
use crate::types::Rejection;

/// How often a waiting request checks that its JWT is still valid.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A poll ends by itself when its JWT expires, and has this long for it. One that is cut off would give up its
/// exclusive proxy.
const POLL_GRACE: Duration = Duration::from_millis(500);

/// The last JWT that was verified on a connection. Checking a signature takes longer than publishing an event.
#[derive(Default)]
pub struct LastJwt(Mutex<Option<(Box<str>, SignIn)>>);

impl LastJwt {
    pub fn remember(&self, jwt: &str, sign_in: &SignIn) {
        *self.0.lock() = Some((jwt.into(), sign_in.clone()));
    }

    fn text(&self) -> Option<Box<str>> {
        self.0.lock().as_ref().map(|(jwt, _)| jwt.clone())
    }

    /// The result of verifying `jwt`, if it is the last one and still valid.
    pub fn recall(&self, jwt: &str) -> Option<SignIn> {
        let last = self.0.lock();
        let (known, sign_in) = last.as_ref()?;
        (equal(known, jwt) && sign_in.check().is_ok()).then(|| sign_in.clone())
    }
}

/// Compares all bytes, because a load balancer sends the requests of several clients over one connection.
/// `subtle` would take microseconds for a JWT.
fn equal(a: &str, b: &str) -> bool {
    let difference = a.bytes().zip(b.bytes()).fold(0, |bits, (a, b)| bits | (a ^ b));
    a.len() == b.len() && std::hint::black_box(difference) == 0
}

/// Completes when the JWT of a waiting request has expired, or no longer stands for the same user.
/// `last` is that of its connection.
pub async fn ended(sign_in: &SignIn, last: &LastJwt, node: &dyn Authenticator) -> Rejection {
    let mut current = sign_in.clone();
    loop {
        let left = current.time_left();
        sleep(if left < 2 * CHECK_EVERY { left + POLL_GRACE } else { CHECK_EVERY }).await;
        let Err(reason) = current.check() else { continue };
        // Clients do not repeat a refused request with the same token, so a new rule for others must not end it.
        let Some(jwt) = last.text() else { return reason };
        match node.sign_in(&jwt).await {
            Ok((_, again)) if again.internal.digest == current.internal.digest => current = again,
            _ => return reason,
        }
    }
}
