//! The secret of a webhook, in the form of Standard Webhooks.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use serde::{Deserialize, Serialize};
use thiserror::Error;

const PREFIX: &str = "whsec_";

/// The key with which a webhook's requests are signed. Its text is `whsec_` and the key in base64.
///
/// `Debug` hides it, and there is no `Display`. It is serialized in full.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct WebhookSecret(Vec<u8>);

/// Why a text is not a [`WebhookSecret`]. The message never quotes the text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WebhookSecretError {
    #[error("the webhook secret is empty")]
    Empty,
    #[error("the webhook secret is not `whsec_` followed by base64, on one line")]
    Form,
    #[error("the webhook secret has a key of {0} bytes, and needs one of 24 to 64")]
    Length(usize),
}

impl WebhookSecret {
    /// The lengths of a key, in bytes.
    pub const KEY_BYTES: RangeInclusive<usize> = 24..=64;

    /// The secret with this key, which the caller takes from a secure random source.
    pub fn from_key(key: [u8; 32]) -> WebhookSecret {
        WebhookSecret(key.into())
    }

    /// The key for HMAC-SHA256.
    pub fn key(&self) -> &[u8] {
        &self.0
    }

    /// The text that a receiver's library takes.
    pub fn expose(&self) -> String {
        format!("{PREFIX}{}", STANDARD.encode(&self.0))
    }
}

/// Takes the content of a file as editors save it: a byte order mark and surrounding white space
/// are ignored. The prefix and the padding may be missing, as in the libraries of receivers.
impl FromStr for WebhookSecret {
    type Err = WebhookSecretError;

    fn from_str(text: &str) -> Result<WebhookSecret, WebhookSecretError> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.is_empty() {
            return Err(WebhookSecretError::Empty);
        }
        let encoded = text.strip_prefix(PREFIX).unwrap_or(text).trim_end_matches('=');
        let key = STANDARD_NO_PAD.decode(encoded).map_err(|_| WebhookSecretError::Form)?;
        match WebhookSecret::KEY_BYTES.contains(&key.len()) {
            true => Ok(WebhookSecret(key)),
            false => Err(WebhookSecretError::Length(key.len())),
        }
    }
}

impl TryFrom<String> for WebhookSecret {
    type Error = WebhookSecretError;

    fn try_from(text: String) -> Result<WebhookSecret, WebhookSecretError> {
        text.parse()
    }
}

impl From<WebhookSecret> for String {
    fn from(secret: WebhookSecret) -> String {
        secret.expose()
    }
}

impl fmt::Debug for WebhookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_taken_as_editors_save_it() {
        let secret = WebhookSecret::from_key([0xfb; 32]);
        let text = secret.expose();
        assert!(text.starts_with("whsec_+/") && text.ends_with('='), "{text}");
        for saved in [
            text.clone(),
            format!("{text}\n"),
            format!("\u{feff}{text}\r\n"),
            format!("  {text}\n\n"),
            text.trim_end_matches('=').into(),
            text.trim_start_matches(PREFIX).into(),
        ] {
            assert_eq!(saved.parse(), Ok(secret.clone()), "{saved:?}");
        }
        assert_eq!(format!("{secret:?}"), "<redacted>");
    }

    #[test]
    fn anything_else_is_refused_with_its_cause() {
        let of = |bytes: usize| format!("{PREFIX}{}", STANDARD.encode(vec![7; bytes]));
        for (text, result) in [
            ("\u{feff}\r\n".into(), Err(WebhookSecretError::Empty)),
            ("correct horse battery staple".into(), Err(WebhookSecretError::Form)),
            (format!("{}\n{}", of(24), of(24)), Err(WebhookSecretError::Form)),
            (of(0), Err(WebhookSecretError::Length(0))),
            (of(23), Err(WebhookSecretError::Length(23))),
            (of(24), Ok(24)),
            (of(64), Ok(64)),
            (of(65), Err(WebhookSecretError::Length(65))),
        ] {
            assert_eq!(text.parse().map(|secret: WebhookSecret| secret.key().len()), result);
        }
    }
}
