//! Makes secrets from the system's secure random source.

use ring::rand::{SecureRandom, SystemRandom};

use crate::types::{Code, Rejection, WebhookSecret};

/// The secret of a webhook whose owner gives none.
///
/// # Errors
/// `overloaded`, if the system gives no random bytes.
pub fn new_webhook_secret() -> Result<WebhookSecret, Rejection> {
    random_bytes().map(WebhookSecret::from_key)
}

/// Bytes that nobody can guess.
pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], Rejection> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| {
        Rejection::new(Code::Overloaded, "the system gives no random bytes").hint("try again")
    })?;
    Ok(bytes)
}
