//! [`Identity`]: the person or service that an OIDC issuer vouches for.

use serde::{Deserialize, Serialize};

use super::limits::IDENTITY_TEXT_BYTES_MAX;
use super::shortened::shorten;

/// Who has presented a JWT. Several identities can act as one user.
///
/// The texts may contain any characters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Identity {
    /// The issuer of the JWT.
    pub issuer: String,
    /// The claim `sub`, by which the issuer knows the person or service.
    pub sub: String,
    /// The claim that the issuer's setting `name_claim` names.
    pub name: String,
}

impl Identity {
    /// Creates an identity. Each text is cut to [`IDENTITY_TEXT_BYTES_MAX`] bytes.
    pub fn new(
        issuer: impl Into<String>,
        sub: impl Into<String>,
        name: impl Into<String>,
    ) -> Identity {
        let cut = |text: String| shorten(&text, IDENTITY_TEXT_BYTES_MAX).into_owned();
        Identity { issuer: cut(issuer.into()), sub: cut(sub.into()), name: cut(name.into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_text_of_an_identity_is_cut() {
        let fitting = "x".repeat(IDENTITY_TEXT_BYTES_MAX);
        let identity = Identity::new("corp", &fitting, format!("{fitting}x"));
        assert_eq!((identity.issuer.as_str(), &identity.sub), ("corp", &fitting));
        assert!(identity.name.len() <= IDENTITY_TEXT_BYTES_MAX && identity.name.ends_with('…'));
    }
}
