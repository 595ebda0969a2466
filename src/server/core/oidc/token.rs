//! The checks of one JWT. No message has the token, or more of it than a short claim.

use std::time::Duration;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation, dangerous};
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::keys::Key;
use super::limits::LEEWAY;
use super::settings::IssuerSettings;
use super::{now, quoted, rules, signature, unauthorized};
use crate::types::limits::{IDENTITY_TEXT_BYTES_MAX, JWT_BYTES_MAX};
use crate::types::{Identity, Name, Rejection};

const WHOLE_TOKEN: &str = "send the token exactly as its issuer gave it";
const ALGORITHMS: &str = "have the issuer sign with RS256 or ES256";

/// The claims of a JWT.
pub(super) type Claims = Map<String, Value>;

/// A JWT that is well-formed. What it says counts only after [`Jwt::check_unexpired`] and
/// [`Jwt::check_signed`].
pub(super) struct Jwt<'a> {
    text: &'a str,
    pub header: Header,
    pub claims: Claims,
    /// The claim `exp`.
    pub exp: Duration,
}

impl<'a> Jwt<'a> {
    /// Makes the checks that need no key, so that most bad tokens cause no fetch.
    pub fn parse(text: &'a str) -> Result<Jwt<'a>, Rejection> {
        if text.len() > JWT_BYTES_MAX {
            let bytes = text.len();
            return Err(unauthorized(
                format!("the JWT has {bytes} bytes, and the limit is {JWT_BYTES_MAX}"),
                "have the issuer put fewer groups or other claims into it",
            ));
        }
        let claims: Claims = dangerous::insecure_decode_claims(text).map_err(|_| malformed())?;
        // The library takes a header with an algorithm that it does not know for malformed.
        let header = jsonwebtoken::decode_header(text).map_err(|_| {
            let message = "the JWT's header is malformed, or has `none` or an unknown algorithm";
            unauthorized(message, ALGORITHMS)
        })?;
        if !matches!(header.alg, Algorithm::RS256 | Algorithm::ES256) {
            let message = format!("the JWT's algorithm {:?} is not accepted", header.alg);
            return Err(unauthorized(message, ALGORITHMS));
        }
        let exp = claims.get("exp").and_then(Value::as_f64);
        let exp = exp.and_then(|exp| Duration::try_from_secs_f64(exp).ok());
        Ok(Jwt { text, header, claims, exp: exp.ok_or_else(|| lacks("exp"))? })
    }

    /// Fails if it has expired. That needs no key either.
    pub fn check_unexpired(&self, issuer: &IssuerSettings) -> Result<(), Rejection> {
        check_expiry(self.expires(), self.name(issuer)?)
    }

    /// The name of the person or service.
    fn name(&self, issuer: &IssuerSettings) -> Result<&str, Rejection> {
        let name = issuer.name_claim.as_deref().and_then(|claim| self.text_of(claim).ok());
        name.map_or_else(|| self.text_of("sub"), Ok)
    }

    /// When it stops being accepted.
    pub fn expires(&self) -> Duration {
        self.exp.saturating_add(LEEWAY)
    }

    /// A claim that must be a text.
    pub fn text_of(&self, claim: &str) -> Result<&str, Rejection> {
        let text = self.claims.get(claim).and_then(Value::as_str);
        text.filter(|text| !text.is_empty()).ok_or_else(|| lacks(claim))
    }

    /// Checks the signature, the issuer, the audience and `nbf`.
    pub fn check_signed(&self, key: &Key, issuer: &IssuerSettings) -> Result<(), Rejection> {
        let mut validation = Validation::new(key.algorithm);
        validation.set_required_spec_claims(&["iss", "aud"]);
        validation.set_issuer(&[&issuer.url]);
        validation.set_audience(&issuer.audiences);
        validation.leeway = LEEWAY.as_secs();
        validation.validate_nbf = true;
        // `check_expiry` decides that, for new tokens and for those in use alike.
        validation.validate_exp = false;
        signature::install_provider();
        let decoded = jsonwebtoken::decode::<IgnoredAny>(self.text, &key.decoding, &validation);
        decoded.map(drop).map_err(|error| self.explain(error.kind(), key, &issuer.name))
    }

    fn explain(&self, error: &ErrorKind, key: &Key, issuer: &str) -> Rejection {
        match error {
            ErrorKind::InvalidSignature => unauthorized(
                format!("the JWT's signature does not match the key of the issuer '{issuer}'"),
                WHOLE_TOKEN,
            ),
            ErrorKind::InvalidAlgorithm => {
                let (named, needed) = (self.header.alg, key.algorithm);
                let message =
                    format!("the JWT's algorithm is {named:?}, but its key's is {needed:?}");
                unauthorized(message, WHOLE_TOKEN)
            }
            ErrorKind::InvalidAudience => {
                let audience = match self.claims.get("aud") {
                    Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
                    one => Vec::from_iter(one.and_then(Value::as_str)),
                };
                let audience = quoted(&audience.join(", "));
                unauthorized(
                    format!(
                        "the JWT's audience {audience} is not listed for the issuer '{issuer}'"
                    ),
                    "ask for a token with one of the `audiences` in the nodes' oidc_file",
                )
            }
            ErrorKind::InvalidIssuer => unauthorized(
                format!("the JWT's claim `iss` is not the `url` of the issuer '{issuer}'"),
                "compare the issuer's settings with the nodes' oidc_file",
            ),
            ErrorKind::ImmatureSignature => unauthorized(
                "the JWT is not valid yet, by its claim `nbf`",
                "check the clocks of the issuer and of this node",
            ),
            ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => {
                lacks(claim)
            }
            _ => malformed(),
        }
    }

    /// Checks the lifetime, and finds whom the token stands for.
    pub fn holder(&self, issuer: &IssuerSettings) -> Result<(Name, Identity), Rejection> {
        let left = self.exp.saturating_sub(now());
        if left > issuer.max_lifetime.saturating_add(LEEWAY) {
            let (left, max) = (in_words(left), in_words(issuer.max_lifetime));
            return Err(unauthorized(
                format!("the JWT is valid for another {left}, and `max_lifetime` is {max}"),
                "ask for a token that expires sooner, or raise that in the nodes' oidc_file",
            ));
        }
        let sub = self.text_of("sub")?;
        // If it were cut, two subjects could become one.
        if sub.len() > IDENTITY_TEXT_BYTES_MAX {
            let message = format!("the JWT's `sub` is longer than {IDENTITY_TEXT_BYTES_MAX} bytes");
            return Err(unauthorized(message, "have the issuer use a shorter one"));
        }
        let Some(user) = rules::user_of(&issuer.rules, &self.claims) else {
            let (issuer, sub) = (&issuer.name, quoted(sub));
            return Err(unauthorized(
                format!("no rule of the issuer '{issuer}' matches the JWT of {sub}"),
                "add a rule to the nodes' oidc_file; `email` matches only with `email_verified`",
            ));
        };
        Ok((user.clone(), Identity::new(issuer.name.as_str(), sub, self.name(issuer)?)))
    }
}

/// Fails from the time `expires` on, which includes the leeway. `name` says whose JWT it is.
pub(super) fn check_expiry(expires: Duration, name: &str) -> Result<(), Rejection> {
    let Some(late) = now().checked_sub(expires) else { return Ok(()) };
    let ago = in_words(late.saturating_add(LEEWAY));
    let message = format!("the JWT of {} expired {ago} ago", quoted(name));
    Err(unauthorized(message, "get a new token from its issuer"))
}

fn in_words(duration: Duration) -> String {
    crate::types::parse::format_duration(Duration::from_secs(duration.as_secs()))
}

fn malformed() -> Rejection {
    unauthorized("the JWT is malformed", WHOLE_TOKEN)
}

fn lacks(claim: &str) -> Rejection {
    unauthorized(
        format!("the JWT has no valid claim `{claim}`"),
        "a token needs `iss`, `aud`, `sub` and `exp`",
    )
}
