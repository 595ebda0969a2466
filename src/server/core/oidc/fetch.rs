//! Fetches what an issuer publishes: its discovery document and its keys.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::files::{in_background, read_secret};
use super::keys::Keys;
use super::limits::KEYS_AGE_MAX;
use super::request::{Request, Url};
use super::settings::IssuerSettings;
use super::{now, quoted};

/// The result of a fetch.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Published {
    /// When the fetch began, in seconds since the Unix epoch.
    pub fetched_s: u64,
    pub keys: Keys,
    /// Fetched only for an issuer with a console.
    pub endpoints: Option<Endpoints>,
}

impl Published {
    pub fn age(&self) -> Duration {
        now().saturating_sub(Duration::from_secs(self.fetched_s))
    }

    pub fn is_usable(&self) -> bool {
        self.age() < KEYS_AGE_MAX
    }
}

/// Where people sign in, and where their codes are redeemed.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Endpoints {
    pub authorization: Url,
    pub token: Url,
}

/// What nodes use of a discovery document. Kubernetes has no endpoints, and other issuers may have
/// some that a node would refuse, so a URL is checked only if it is needed.
#[derive(Deserialize)]
pub(super) struct Discovery {
    issuer: String,
    jwks_uri: Option<String>,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct KeySet {
    pub keys: Keys,
}

/// Fetches the keys. An error says what has failed, and has no secret.
pub(super) async fn fetch(settings: &IssuerSettings) -> Result<Published, String> {
    let fetched_s = now().as_secs();
    let ca_file = settings.ca_file.as_deref();
    let (keys_url, endpoints) = match (&settings.jwks_url, &settings.console) {
        (Some(url), None) => (url.clone(), None),
        _ => {
            let url = &settings.discovery_url()?;
            let request = Request { url, ca_file, authorization: None, form: None };
            let discovery: Discovery = request.json().await?;
            discovery.urls(settings).map_err(|why| format!("{url}: {why}"))?
        }
    };
    // The settings have a `bearer_file` only with a `jwks_url`, so no discovered address gets it.
    let bearer_file = settings.bearer_file.as_deref();
    let bearer = in_background(bearer_file, |path| read_secret("bearer_file", path)).await?;
    let authorization = bearer.map(|token| format!("Bearer {token}"));
    let request = Request { url: &keys_url, ca_file, authorization, form: None };
    let KeySet { keys } = request.json().await?;
    // Taken for a withdrawal, such a mishap of the issuer would end all tokens.
    if keys.count() == 0 {
        return Err(format!("{keys_url}: it has no key for RS256 or ES256"));
    }
    Ok(Published { fetched_s, keys, endpoints })
}

impl Discovery {
    /// The address of the keys, and the endpoints if the console needs them.
    pub fn urls(self, settings: &IssuerSettings) -> Result<(Url, Option<Endpoints>), String> {
        if self.issuer != settings.url {
            let found = quoted(&self.issuer);
            return Err(format!("it names the issuer {found}, which `url` must equal exactly"));
        }
        let is_https = settings.discovery_url()?.is_https();
        let checked = |field: &str, text: Option<String>| {
            let text = text.ok_or_else(|| format!("it has no `{field}`"))?;
            match Url::try_from(text) {
                // Otherwise a remote issuer could direct requests at plain ports of this machine.
                Ok(url) if is_https && !url.is_https() => {
                    Err(format!("its `{field}` is not HTTPS"))
                }
                url => url.map_err(|why| format!("its `{field}` is not usable: {why}")),
            }
        };
        let keys_url = match &settings.jwks_url {
            Some(url) => url.clone(),
            None => checked("jwks_uri", self.jwks_uri)?,
        };
        if settings.console.is_none() {
            return Ok((keys_url, None));
        }
        let authorization = checked("authorization_endpoint", self.authorization_endpoint)?;
        let token = checked("token_endpoint", self.token_endpoint)?;
        Ok((keys_url, Some(Endpoints { authorization, token })))
    }
}
