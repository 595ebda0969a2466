//! Makes the secret of a webhook whose owner gives none.

use ring::rand::{SecureRandom, SystemRandom};

use crate::types::{Code, Rejection, WebhookSecret};

/// A new secret from the system's secure random source.
///
/// # Errors
/// `overloaded`, if the system gives no random bytes.
pub fn new_webhook_secret() -> Result<WebhookSecret, Rejection> {
    let mut key = [0; 32];
    SystemRandom::new().fill(&mut key).map_err(|_| {
        Rejection::new(Code::Overloaded, "the system gives no random bytes for a webhook secret")
            .hint("try again, or give a secret of your own")
    })?;
    Ok(WebhookSecret::from_key(key))
}
