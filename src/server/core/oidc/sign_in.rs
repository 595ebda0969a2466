//! The node's part in the console's sign-in, which is the authorization code flow with PKCE.
//!
//! The page keeps `state`, the nonce and the verifier, so any node can complete a sign-in. A node
//! redeems the code because the page's CSP lets it call only its own origin.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::files::{in_background, read_secret};
use super::issuer::Issuer;
use super::limits::SIGN_INS_MAX;
use super::request::{Answer, Request};
use super::settings::ConsoleSettings;
use super::token::Jwt;
use super::{Issuers, quoted, unauthorized};
use crate::types::{Code, Rejection};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Where the console sends a person to sign in.
#[derive(Debug, Serialize, ToSchema)]
pub struct SignInStart {
    /// The name of the issuer.
    pub issuer: String,
    /// The issuer's page for signing in.
    pub authorization_endpoint: String,
    /// The console's id at the issuer.
    pub client_id: String,
    /// Where the issuer sends the person back to.
    pub redirect_url: String,
    /// The scopes to ask for.
    pub scopes: Vec<String>,
}

/// What the console has when the person comes back.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignInCode {
    /// The authorization code from the issuer.
    pub code: String,
    /// The secret whose hash was the `code_challenge`.
    pub code_verifier: String,
    /// The `nonce` with which the sign-in began.
    pub nonce: String,
}

/// The result of a sign-in.
#[derive(Serialize, ToSchema)]
pub struct SignInToken {
    /// The JWT to send as the bearer token.
    pub id_token: String,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: u64,
}

/// The issuer at which people sign in to the console.
pub struct ConsoleIssuer {
    issuers: Issuers,
    issuer: Arc<Issuer>,
    console: ConsoleSettings,
}

impl Issuers {
    /// `None` if no issuer has a table `[issuer.console]`.
    pub fn sign_in(&self) -> Option<ConsoleIssuer> {
        self.list().into_iter().find_map(|issuer| {
            let console = issuer.settings.console.clone()?;
            Some(ConsoleIssuer { issuers: self.clone(), issuer, console })
        })
    }
}

impl ConsoleIssuer {
    /// Says how a sign-in begins.
    pub async fn start(self) -> Result<SignInStart, Rejection> {
        Ok(SignInStart {
            issuer: self.issuer.settings.name.clone(),
            authorization_endpoint: self.issuer.endpoints().await?.authorization.into(),
            client_id: self.console.client_id,
            redirect_url: self.console.redirect_url.into(),
            scopes: self.console.scopes,
        })
    }

    /// Exchanges a code for an ID token, and checks that it is valid and belongs to this sign-in.
    pub async fn finish(&self, code: &SignInCode) -> Result<SignInToken, Rejection> {
        let Ok(_turn) = self.issuers.0.sign_ins.try_acquire() else {
            let message = format!("this node is completing {SIGN_INS_MAX} other sign-ins");
            return Err(Rejection::new(Code::Overloaded, message).hint("try again"));
        };
        let id_token = self.id_token(&self.redeem(code).await?)?;
        let jwt = Jwt::parse(&id_token)?;
        self.issuers.verify_at(self.issuer.clone(), &jwt).await?;
        let client_id = &self.console.client_id;
        let audiences = [json!(client_id), json!([client_id])];
        if !jwt.claims.get("aud").is_some_and(|audience| audiences.contains(audience)) {
            let message = "the ID token has another audience than the console's `client_id`";
            return Err(unauthorized(message, "have the issuer name only that in its ID tokens"));
        }
        if jwt.text_of("nonce").ok() != Some(code.nonce.as_str()) {
            let message = "the ID token does not have the nonce of this sign-in";
            return Err(unauthorized(message, "sign in again"));
        }
        let expires_ms = u64::try_from(jwt.exp.as_millis()).unwrap_or(u64::MAX);
        Ok(SignInToken { id_token, expires_ms })
    }

    async fn redeem(&self, code: &SignInCode) -> Result<Answer, Rejection> {
        let ConsoleSettings { client_id, client_secret_file, redirect_url, .. } = &self.console;
        let url = &self.issuer.endpoints().await?.token;
        let secret_file = client_secret_file.as_deref();
        let secret = in_background(secret_file, |path| read_secret("client_secret_file", path));
        let secret = secret.await.map_err(|why| self.failed(&why))?;
        let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code.code.as_str()),
            ("code_verifier", code.code_verifier.as_str()),
            ("redirect_uri", redirect_url.as_str()),
        ];
        // Some issuers refuse a client that names itself in both the header and the form.
        if secret.is_none() {
            fields.push(("client_id", client_id));
        }
        let authorization = secret.map(|secret| {
            let credentials = format!("{}:{}", escaped(client_id), escaped(&secret));
            format!("Basic {}", BASE64_STANDARD.encode(credentials))
        });
        let fields = fields.into_iter().map(|(name, value)| format!("{name}={}", escaped(value)));
        let form = Some(Vec::from_iter(fields).join("&"));
        let ca_file = self.issuer.settings.ca_file.as_deref();
        Request { url, ca_file, authorization, form }.send().await.map_err(|why| self.failed(&why))
    }

    /// Takes only the code of an error from the answer, because its other texts may have tokens.
    fn id_token(&self, answer: &Answer) -> Result<String, Rejection> {
        #[derive(Default, Deserialize)]
        struct Redeemed {
            id_token: Option<String>,
            error: Option<String>,
        }
        let Redeemed { id_token, error } = serde_json::from_slice(&answer.body).unwrap_or_default();
        match (id_token, error) {
            (Some(id_token), None) if answer.status.is_success() => Ok(id_token),
            (_, Some(error)) if answer.status.is_client_error() => {
                let (issuer, error) = (&self.issuer.settings.name, quoted(&error));
                Err(unauthorized(
                    format!("the issuer '{issuer}' has refused the code with {error}"),
                    "sign in again; if this recurs, compare [issuer.console] with the issuer's settings",
                ))
            }
            _ => Err(self.failed(&format!("the answer is {}, without an ID token", answer.status))),
        }
    }

    fn failed(&self, why: &str) -> Rejection {
        let issuer = &self.issuer.settings.name;
        let message = format!("cannot redeem the code at the issuer '{issuer}': {why}");
        Rejection::new(Code::Overloaded, message).hint("sign in again later")
    }
}
