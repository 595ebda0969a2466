//! Verifies the JWTs of OIDC issuers, and maps their claims to users.
//!
//! ```text
//! token ─► form, algorithm, expiry ─► issuer ─► key ─► signature, audience ─► lifetime, rules ─► user
//! ```
//!
//! | file | job |
//! |---|---|
//! | `settings`, `rules`, `files` | the contents of `oidc_file`, and the files that it names |
//! | `token`, `signature` | the checks of one JWT |
//! | `issuer` | an issuer's current keys, and when they are fetched |
//! | `fetch`, `keys`, `request` | discovery, key sets, and HTTP |
//! | `stored` | the keys in the data directory |
//! | `sign_in` | the console's sign-in |
//!
//! A token waits for its issuer only if it names an unknown key. This module uses tokio and the wall
//! clock directly, so the simulation runs with [`Issuers::none`].

mod fetch;
mod files;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod issuer;
mod keys;
pub mod limits;
mod request;
mod rules;
mod settings;
mod sign_in;
mod signature;
mod stored;
#[cfg(test)]
mod tests;
mod token;

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aqueduct_client::unstable::shorten;
use futures::future::join_all;
use tokio::sync::{Notify, Semaphore, watch};

use self::issuer::Issuer;
use self::keys::Key;
use self::settings::IssuerSettings;
pub use self::settings::OidcSettings;
pub use self::sign_in::{ConsoleIssuer, SignInCode, SignInStart, SignInToken};
use self::token::Jwt;
use crate::support::log::info;
use crate::support::metrics::Sample;
use crate::types::{Code, Identity, Name, Rejection};

/// How much of an outside text a message shows.
const QUOTED_BYTES_MAX: usize = 128;

/// Whether a token has the form of a JWT: three parts, of which the first encodes a JSON object.
pub fn is_jwt(token: &str) -> bool {
    (token.starts_with("ey") || token.starts_with("ew")) && token.matches('.').count() == 2
}

/// The issuers that a node trusts. Clones share their settings and keys.
#[derive(Clone)]
pub struct Issuers(Arc<Shared>);

struct Shared {
    list: watch::Sender<Vec<Arc<Issuer>>>,
    sign_ins: Semaphore,
}

/// What a valid JWT says.
#[derive(Clone)]
pub struct Verified {
    /// The user of the first rule that matches. It need not exist.
    pub user: Name,
    /// Whom the issuer has vouched for.
    pub identity: Identity,
    /// When the token stops being accepted, since the Unix epoch. It includes the leeway.
    pub expires: Duration,
    issuer: Arc<Issuer>,
    key: Arc<Key>,
}

impl fmt::Debug for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verified")
            .field("user", &self.user)
            .field("identity", &self.identity)
            .field("expires", &self.expires)
            .finish_non_exhaustive()
    }
}

impl Issuers {
    /// Trusts no issuer, until [`Issuers::set`] names some.
    pub fn none() -> Issuers {
        let (list, sign_ins) = (watch::Sender::default(), Semaphore::new(limits::SIGN_INS_MAX));
        Issuers(Arc::new(Shared { list, sign_ins }))
    }

    /// Puts settings in force. The tokens of an issuer whose settings differ must be verified again.
    pub fn set(&self, settings: OidcSettings) {
        let (names, old) = (settings.names().join(", "), self.list());
        if old.iter().map(|issuer| &issuer.settings).eq(&settings.issuers) {
            return;
        }
        let new = settings.issuers.into_iter().map(|settings| successor(&old, settings));
        self.0.list.send_replace(new.collect());
        info!(issuers = names, "new settings of OIDC issuers are in force");
    }

    /// Keeps the issuers' keys fresh, and a copy of them in the data directory `dir`. No key is
    /// fetched unless this runs. Never completes.
    pub async fn run(self, dir: PathBuf) {
        let fetched = Notify::new();
        let saving = async {
            loop {
                fetched.notified().await;
                stored::save(&self.list(), &dir).await;
            }
        };
        tokio::join!(saving, self.keep_fresh(&dir, &fetched));
    }

    async fn keep_fresh(&self, dir: &Path, fetched: &Notify) {
        let mut changes = self.0.list.subscribe();
        loop {
            let issuers = changes.borrow_and_update().clone();
            stored::restore(&issuers, dir).await;
            let fetching = async {
                join_all(issuers.iter().map(|issuer| issuer.keep_fresh(fetched))).await;
                // There is no issuer.
                std::future::pending::<()>().await;
            };
            tokio::select! { biased;
                _ = changes.changed() => {}
                () = fetching => {}
            }
        }
    }

    /// Checks a JWT. For an unknown key, it may wait briefly for a fetch.
    ///
    /// # Errors
    /// `overloaded` if the token may be valid but its key is not at hand, and otherwise `unauthorized`.
    pub async fn verify(&self, token: &str) -> Result<Verified, Rejection> {
        let jwt = Jwt::parse(token)?;
        let url = jwt.text_of("iss")?;
        let Some(issuer) = self.list().into_iter().find(|issuer| issuer.settings.url == url) else {
            return Err(unauthorized(
                format!("this node does not trust the JWT's issuer {}", quoted(url)),
                "the `url` of an issuer in the node's oidc_file must equal that exactly, also in \
                 a slash at its end",
            ));
        };
        self.verify_at(issuer, &jwt).await
    }

    async fn verify_at(&self, issuer: Arc<Issuer>, jwt: &Jwt<'_>) -> Result<Verified, Rejection> {
        jwt.check_unexpired(&issuer.settings)?;
        let key = issuer.key(&jwt.header).await?;
        jwt.check_signed(&key, &issuer.settings)?;
        let (user, identity) = jwt.holder(&issuer.settings)?;
        if !self.is_in_force(&issuer) {
            let message = "the settings of the JWT's issuer have changed while it was checked";
            return Err(Rejection::new(Code::Overloaded, message).hint("try again"));
        }
        Ok(Verified { user, identity, expires: jwt.expires(), issuer, key })
    }

    /// Fails once the token has expired, its issuer's settings have changed, or its key is withdrawn.
    /// It checks no signature, so it is cheap.
    pub fn check_trust(&self, verified: &Verified) -> Result<(), Rejection> {
        token::check_expiry(verified.expires, &verified.identity.name)?;
        let issuer = &verified.issuer;
        if !self.is_in_force(issuer) {
            let message =
                format!("the settings of the issuer '{}' have changed", issuer.settings.name);
            return Err(unauthorized(message, "present the token again"));
        }
        issuer.check_key(&verified.key)
    }

    /// The names of the issuers whose latest fetch has failed, each with the cause.
    pub fn failures(&self) -> Vec<(String, String)> {
        let failure = |issuer: Arc<Issuer>| {
            let why = issuer.state.borrow().failure.clone()?;
            Some((issuer.settings.name.clone(), why))
        };
        self.list().into_iter().filter_map(failure).collect()
    }

    /// The users that the rules name.
    pub fn users(&self) -> BTreeSet<Name> {
        let issuers = self.list();
        let rules = issuers.iter().flat_map(|issuer| &issuer.settings.rules);
        rules.map(|rule| rule.user.clone()).collect()
    }

    /// Adds the age of each issuer's keys.
    pub fn metrics(&self, sample: &mut Sample) {
        let help =
            "The time since an issuer's keys were fetched, or without any since it was set up.";
        for issuer in self.list() {
            let (labels, age) = ([("issuer", issuer.settings.name.as_str())], issuer.keys_age());
            sample.gauge_of("oidc_keys_age_seconds", help, &labels, age.as_secs() as f64);
        }
    }

    fn list(&self) -> Vec<Arc<Issuer>> {
        self.0.list.borrow().clone()
    }

    fn is_in_force(&self, issuer: &Arc<Issuer>) -> bool {
        self.0.list.borrow().iter().any(|listed| Arc::ptr_eq(listed, issuer))
    }
}

/// The issuer with these settings. It keeps its keys, so that a rule can change while it is down.
fn successor(old: &[Arc<Issuer>], settings: IssuerSettings) -> Arc<Issuer> {
    let before = old.iter().find(|it| it.has_source(&settings.url, settings.jwks_url.as_ref()));
    if let Some(same) = before.filter(|before| before.settings == settings) {
        return same.clone();
    }
    let issuer = Issuer::new(settings);
    if let Some(published) = before.and_then(|before| before.published()) {
        issuer.start_with(published);
    }
    Arc::new(issuer)
}

/// The time since the Unix epoch. Issuers know nothing of the cluster's adjustable time.
fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

fn unauthorized(message: impl Into<String>, hint: &str) -> Rejection {
    Rejection::new(Code::Unauthorized, message).hint(hint)
}

/// An outside text for a message: short, in quotes, and without control characters.
fn quoted(text: &str) -> String {
    format!("'{}'", shorten(text, QUOTED_BYTES_MAX).escape_debug())
}
