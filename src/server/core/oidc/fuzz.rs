//! The entry point for fuzzing all that this module parses. It reads no file and sends no request.

use super::fetch::{Discovery, KeySet};
use super::keys::Keys;
use super::settings::OidcSettings;
use super::stored::Entry;
use super::token::Jwt;

const SETTINGS: &str = r#"
    [[issuer]]
    name = "corp"
    url = "https://issuer.test"
    audiences = ["aqueduct"]
    name_claim = "email"
    rules = [{ when = { email = "a@b" }, user = "a" }, { when = { a.b = 1, c = true }, user = "b" }]
    console = { client_id = "aqueduct", redirect_url = "https://console.test/" }
"#;

/// Reads the first line of `input` as a JWT, and the rest as each kind of document.
///
/// # Panics
/// If a token passes whose key the input chooses, if a refusal is long or has control characters,
/// or if keys do not survive being stored.
pub fn check_oidc(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let (token, document) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let settings = OidcSettings::parse(SETTINGS.as_bytes()).expect("valid settings");
    let issuer = &settings.issuers[0];
    let _ = OidcSettings::parse(document);
    let _ = serde_json::from_slice::<Vec<Entry>>(document);
    if let Ok(discovery) = serde_json::from_slice::<Discovery>(document)
        && let Ok((keys_url, _)) = discovery.urls(issuer)
    {
        assert!(keys_url.is_https());
    }
    let keys = serde_json::from_slice::<KeySet>(document).ok().map(|set| set.keys);
    if let Some(keys) = &keys {
        let stored = serde_json::to_vec(keys).expect("keys are JSON");
        let again: Keys = serde_json::from_slice(&stored).expect("stored keys parse");
        assert_eq!(again.count(), keys.count());
    }
    let token = String::from_utf8_lossy(token);
    let refusals = match Jwt::parse(&token) {
        Err(refusal) => vec![refusal],
        Ok(jwt) => {
            let key = keys.and_then(|keys| keys.find(&jwt.header));
            let forged =
                key.map(|key| jwt.check_signed(&key, issuer).expect_err("nobody signed it"));
            let expired = jwt.check_unexpired(issuer).err();
            forged.into_iter().chain(expired).chain(jwt.holder(issuer).err()).collect()
        }
    };
    for refusal in refusals {
        let text = refusal.message;
        assert!(text.len() < 2048 && !text.chars().any(char::is_control));
    }
}
