//! The JWTs of requests: the last one of a connection, and the end of one during a poll or stream.

use std::time::Duration;

use parking_lot::Mutex;

use crate::core::access::SignIn;
use crate::types::Rejection;

/// How often a waiting request checks that its JWT is still valid.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The last JWT that was verified on a connection. Checking a signature takes longer than publishing an event.
#[derive(Default)]
pub struct LastJwt(Mutex<Option<(Box<str>, SignIn)>>);

impl LastJwt {
    pub fn remember(&self, jwt: &str, sign_in: &SignIn) {
        *self.0.lock() = Some((jwt.into(), sign_in.clone()));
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

/// Completes when the JWT has expired, or the node no longer trusts it.
pub async fn ended(sign_in: &SignIn) -> Rejection {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        if let Err(reason) = sign_in.check() {
            return reason;
        }
    }
}
