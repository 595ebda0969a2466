//! Reads and checks the file that the setting `oidc_file` names.

use std::fmt;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aqueduct_client::unstable::text;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::files::{read_secret, read_trust};
use super::limits::ISSUERS_MAX;
use super::request::Url;
use super::rules::Rule;
use crate::support::env::secret_files;
use crate::types::limits::SETTINGS_BYTES_MAX;
use crate::types::{Name, parse};

/// The checked contents of `oidc_file`. The default has no issuer.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcSettings {
    #[serde(default, rename = "issuer", deserialize_with = "list")]
    pub(super) issuers: Vec<IssuerSettings>,
}

/// One table `[[issuer]]`.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table that begins with [[issuer]]")]
pub(super) struct IssuerSettings {
    pub name: String,
    /// What `iss` must be. It need not be a URL unless it is used for discovery.
    pub url: String,
    #[serde(deserialize_with = "list")]
    pub audiences: Vec<String>,
    #[serde(default, deserialize_with = "list")]
    pub rules: Vec<Rule>,
    pub name_claim: Option<String>,
    #[serde(default = "one_day", deserialize_with = "duration")]
    pub max_lifetime: Duration,
    pub jwks_url: Option<Url>,
    pub ca_file: Option<PathBuf>,
    pub bearer_file: Option<PathBuf>,
    pub console: Option<ConsoleSettings>,
}

/// The table `[issuer.console]`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table that begins with [issuer.console]")]
pub(super) struct ConsoleSettings {
    pub client_id: String,
    pub client_secret_file: Option<PathBuf>,
    pub redirect_url: Url,
    #[serde(default = "usual_scopes", deserialize_with = "list")]
    pub scopes: Vec<String>,
}

fn one_day() -> Duration {
    Duration::from_secs(24 * 60 * 60)
}

fn usual_scopes() -> Vec<String> {
    ["openid", "profile", "email"].map(String::from).into()
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) => parse::duration(&text).map_err(D::Error::custom),
        _ => Err(D::Error::custom("write a duration with a unit and in quotes, such as \"12h\"")),
    }
}

/// Reads a list. For another value, serde's own error would not say how to write one.
fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    struct List<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for List<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list: put values in [ ], and the name of a table in [[ ]]")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Vec<T>, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(items))
        }
    }
    from.deserialize_seq(List(PhantomData))
}

impl OidcSettings {
    /// Reads the file, and checks that the files which it names are usable. Blocks meanwhile.
    ///
    /// # Errors
    /// The file, the place in it, and what to do.
    pub fn read(path: &Path) -> Result<OidcSettings, String> {
        let shown = path.display();
        let bytes =
            secret_files::read(path).map_err(|why| format!("cannot read {shown}: {why}"))?;
        let checked = OidcSettings::parse(&bytes).and_then(|settings| {
            settings.check_each(IssuerSettings::check_files)?;
            Ok(settings)
        });
        checked.map_err(|why| format!("{shown}: {why}"))
    }

    /// The names of the issuers.
    pub fn names(&self) -> Vec<&str> {
        self.issuers.iter().map(|issuer| issuer.name.as_str()).collect()
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<OidcSettings, String> {
        if bytes.len() > SETTINGS_BYTES_MAX {
            let kib = SETTINGS_BYTES_MAX >> 10;
            return Err(format!("it is larger than {kib} KiB: match groups, not single people"));
        }
        let text = text::decode(bytes).map_err(|why| format!("{why}: {}", text::NotText::HINT))?;
        let settings: OidcSettings = toml::from_str(&text).map_err(|why| explain(&why, &text))?;
        settings.check_each(IssuerSettings::check)?;
        settings.check_together()?;
        Ok(settings)
    }

    fn check_each(&self, check: fn(&IssuerSettings) -> Result<(), String>) -> Result<(), String> {
        self.issuers.iter().try_for_each(|issuer| {
            check(issuer).map_err(|why| format!("issuer '{}': {why}", issuer.name.escape_debug()))
        })
    }

    fn check_together(&self) -> Result<(), String> {
        if self.issuers.len() > ISSUERS_MAX {
            return Err(format!("it has more than {ISSUERS_MAX} issuers: remove some"));
        }
        for (at, second) in self.issuers.iter().enumerate() {
            for first in &self.issuers[..at] {
                let fault = if first.name == second.name {
                    "have the same name: rename one"
                } else if first.url == second.url {
                    "have the same url: put their audiences and rules into one table"
                } else if first.console.is_some() && second.console.is_some() {
                    "both have [issuer.console]: keep one"
                } else {
                    continue;
                };
                return Err(format!("the issuers '{}' and '{}' {fault}", first.name, second.name));
            }
        }
        Ok(())
    }
}

/// Names the line and does not quote it, because somebody may have written a secret there.
fn explain(error: &toml::de::Error, text: &str) -> String {
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return error.message().into();
    };
    format!("line {}: {}", before.matches('\n').count() + 1, error.message())
}

impl IssuerSettings {
    /// The address of the issuer's discovery document.
    pub fn discovery_url(&self) -> Result<Url, String> {
        let base = self.url.trim_end_matches('/');
        Url::try_from(format!("{base}/.well-known/openid-configuration"))
    }

    fn check(&self) -> Result<(), String> {
        Name::new(self.name.as_str()).map_err(|why| why.to_string())?;
        let is_word = |text: &String| !text.is_empty() && text.trim() == text;
        if !is_word(&self.url) || self.url.contains("/.well-known/") {
            return Err("`url` must be exactly the claim `iss` of its tokens".into());
        }
        if self.jwks_url.is_none() || self.console.is_some() {
            self.discovery_url().map_err(|why| format!("`url` is not usable: {why}"))?;
        }
        if self.audiences.is_empty() || !self.audiences.iter().all(is_word) {
            return Err(
                "`audiences` needs the claim `aud` of its tokens, as in [\"aqueduct\"]".into()
            );
        }
        if self.max_lifetime.is_zero() {
            return Err("`max_lifetime` is zero, which refuses every token: raise it".into());
        }
        if self.bearer_file.is_some() && self.jwks_url.is_none() {
            return Err("the token of `bearer_file` is sent only to `jwks_url`: set that".into());
        }
        let Some(console) = &self.console else { return Ok(()) };
        if !self.audiences.contains(&console.client_id) {
            return Err(
                "the console's tokens are for its `client_id`: add it to `audiences`".into()
            );
        }
        if !console.scopes.iter().any(|scope| scope == "openid") {
            return Err("the console needs an ID token: add \"openid\" to `scopes`".into());
        }
        Ok(())
    }

    fn check_files(&self) -> Result<(), String> {
        read_trust(self.ca_file.as_deref())?;
        read_secret("bearer_file", self.bearer_file.as_deref())?;
        let secret = self.console.as_ref().and_then(|it| it.client_secret_file.as_deref());
        read_secret("client_secret_file", secret).map(drop)
    }
}
