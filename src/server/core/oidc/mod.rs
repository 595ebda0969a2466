//! Verifies the JWTs of OIDC issuers, and maps their claims to users.

use std::time::Duration;

use crate::types::{Code, Identity, Name, Rejection};

/// Whether a token has the form of a JWT: three parts, of which the first encodes a JSON object.
pub fn is_jwt(token: &str) -> bool {
    token.starts_with("ey") && token.bytes().filter(|byte| *byte == b'.').count() == 2
}

/// The issuers that a node trusts. Clones share their settings and keys.
#[derive(Clone)]
pub struct Issuers {}

/// What a valid JWT says.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The user of the first rule that matches. It need not exist.
    pub user: Name,
    /// Whom the issuer has vouched for.
    pub identity: Identity,
    /// When the token stops being accepted, since the Unix epoch. It includes the leeway.
    pub expires: Duration,
}

impl Issuers {
    /// Trusts no issuer.
    pub fn none() -> Issuers {
        Issuers {}
    }

    /// Checks a JWT. It may wait for a fetch of the issuer's keys.
    pub async fn verify(&self, _token: &str) -> Result<Verified, Rejection> {
        Err(Rejection::new(Code::Unauthorized, "this node trusts no issuer of JWTs"))
    }

    /// Fails once the token has expired, its issuer's settings have changed, or its key is withdrawn.
    pub fn check_trust(&self, _verified: &Verified) -> Result<(), Rejection> {
        Ok(())
    }
}
