//! Turns a client's JWT into an internal token, and finds its user.

use super::router::Services;
use crate::core::access::{InternalTokens, Principal, SignIn};
use crate::core::oidc::Issuers;
use crate::types::{Code, Rejection};
use crate::wire::{ClientOrigin, Hello, Service, SignedIn};

/// Verifies a JWT. Its user need not exist.
pub async fn verify_jwt(
    issuers: &Issuers,
    tokens: &InternalTokens,
    jwt: &str,
) -> Result<SignIn, Rejection> {
    let verified = issuers.verify(jwt).await?;
    let signed_in = SignedIn { user: verified.user.clone(), identity: verified.identity.clone() };
    let (issuers, expires) = (issuers.clone(), verified.expires);
    Ok(SignIn::verified(tokens.issue(signed_in)?, expires, move || issuers.check_trust(&verified)))
}

impl Services {
    /// The user of a JWT that a client at `origin` has presented to this node.
    pub(super) async fn sign_in(
        &self,
        jwt: &str,
        origin: ClientOrigin,
    ) -> Result<(Principal, SignIn), Rejection> {
        let sign_in = verify_jwt(&self.issuers, &self.access.internal_tokens, jwt).await?;
        let internal = &sign_in.internal;
        let hello = Hello {
            token: internal.token.clone(),
            member: Some(internal.digest),
            origin: Some(origin),
            signed_in: Some(internal.signed_in.clone()),
            ..Hello::new(Service::Data, "sign-in")
        };
        let principal = match self.verify(&hello, &internal.digest).await {
            // The leader says only that it does not know the token. This node can tell why.
            Err(why) if why.code == Code::Unauthorized => {
                self.node.replica.read(|machine| internal.principal(machine))
            }
            verified => verified,
        };
        Ok((principal?, sign_in))
    }
}
