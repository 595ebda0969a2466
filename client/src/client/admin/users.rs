//! The admin client's operations on users.

use std::fs::File;
use std::io::Read;
use std::time::Duration;

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{
    AccessKey, Code, Name, Rejection, Rights, TokenDigest, Validity, debug_without_token,
};
use crate::wire::admin::{AccessKeyReport, Answer, UserReport};

/// The operating system's source of random bytes.
const RANDOM_SOURCE: &str = "/dev/urandom";

/// A user's new token. The cluster has only its digest, so it cannot be shown again.
#[derive(Clone)]
#[non_exhaustive]
pub struct IssuedToken {
    /// The token, for the user's clients.
    pub token: String,
    /// The user after the change.
    pub user: Answer<UserReport>,
}

debug_without_token!(IssuedToken { user });

impl<N: Net> AdminClient<N> {
    /// Adds a user with a new random token. Only the token's digest is sent. If the result is
    /// [`AdminError::Unknown`] and the user exists, [`Self::rotate_user`] gives it a known token.
    pub async fn add_user(&self, name: &Name, rights: &Rights) -> Result<IssuedToken, AdminError> {
        self.add_user_with_expiry(name, rights, None).await
    }

    /// Like [`Self::add_user`], with a token that expires in so many milliseconds, or never.
    pub async fn add_user_with_expiry(
        &self,
        name: &Name,
        rights: &Rights,
        expires_in_ms: Option<u64>,
    ) -> Result<IssuedToken, AdminError> {
        let ((token, digest), validity) = (new_token()?, expires_in_ms.map(Validity::ExpiresInMs));
        let user = self.add_user_with_validity(name, rights, digest, validity).await?;
        Ok(IssuedToken { token, user })
    }

    /// Adds a user that only sign-in rules and access keys lead to.
    pub async fn add_user_without_token(
        &self,
        name: &Name,
        rights: &Rights,
    ) -> Result<Answer<UserReport>, AdminError> {
        self.add_user_with_validity(name, rights, new_token()?.1, Some(Validity::NoToken)).await
    }

    /// Adds a user whose token the caller has made with [`TokenDigest::of_new_user`]. A repeat with
    /// the same digest succeeds and changes nothing.
    pub async fn add_user_with_digest(
        &self,
        name: &Name,
        rights: &Rights,
        token: TokenDigest,
    ) -> Result<Answer<UserReport>, AdminError> {
        self.add_user_with_validity(name, rights, token, None).await
    }

    /// What all ways to add a user send.
    #[doc(hidden)]
    pub async fn add_user_with_validity(
        &self,
        name: &Name,
        rights: &Rights,
        token: TokenDigest,
        validity: Option<Validity>,
    ) -> Result<Answer<UserReport>, AdminError> {
        request!(self, AddUser { name: name.clone(), rights: rights.clone(), token, validity })
    }

    /// Gives a user a new random token, with the lifetime of its current one. That keeps working for
    /// `overlap`, unless it expires sooner, and the one before it stops at once.
    pub async fn rotate_user(
        &self,
        name: &Name,
        overlap: Duration,
    ) -> Result<IssuedToken, AdminError> {
        let (token, digest) = new_token()?;
        Ok(IssuedToken { token, user: self.rotate_user_with_digest(name, overlap, digest).await? })
    }

    /// Like [`Self::rotate_user`], with a token that expires in so many milliseconds, or never.
    pub async fn rotate_user_with_expiry(
        &self,
        name: &Name,
        overlap: Duration,
        expires_in_ms: Option<u64>,
    ) -> Result<IssuedToken, AdminError> {
        let ((token, digest), validity) = (new_token()?, Some(Validity::of(expires_in_ms)));
        let user = self.rotate_user_with_validity(name, overlap, digest, validity).await?;
        Ok(IssuedToken { token, user })
    }

    /// Takes a user's token away after `overlap`, and gives it no other.
    pub async fn remove_user_token(
        &self,
        name: &Name,
        overlap: Duration,
    ) -> Result<Answer<UserReport>, AdminError> {
        self.rotate_user_with_validity(name, overlap, new_token()?.1, Some(Validity::NoToken)).await
    }

    /// Like [`Self::rotate_user`], with a token that the caller has made with
    /// [`TokenDigest::of_new_user`]. A repeat with the same digest succeeds and changes nothing.
    pub async fn rotate_user_with_digest(
        &self,
        name: &Name,
        overlap: Duration,
        token: TokenDigest,
    ) -> Result<Answer<UserReport>, AdminError> {
        self.rotate_user_with_validity(name, overlap, token, None).await
    }

    /// What all ways to replace a token send.
    #[doc(hidden)]
    pub async fn rotate_user_with_validity(
        &self,
        name: &Name,
        overlap: Duration,
        token: TokenDigest,
        validity: Option<Validity>,
    ) -> Result<Answer<UserReport>, AdminError> {
        let overlap_ms = u64::try_from(overlap.as_millis()).unwrap_or(u64::MAX);
        request!(self, RotateUser { name: name.clone(), token, overlap_ms, validity })
    }

    /// Gives a user a new random access key, for the clients of Amazon SQS. No operation shows its secret
    /// again. The request has the secret, so use TLS on a network that others can read.
    pub async fn add_access_key(
        &self,
        name: &Name,
    ) -> Result<(AccessKey, Answer<AccessKeyReport>), AdminError> {
        self.add_access_key_with_expiry(name, None).await
    }

    /// Like [`Self::add_access_key`], with a key that expires in so many milliseconds, or never.
    pub async fn add_access_key_with_expiry(
        &self,
        name: &Name,
        expires_in_ms: Option<u64>,
    ) -> Result<(AccessKey, Answer<AccessKeyReport>), AdminError> {
        let key = AccessKey::of_random(random_bytes()?);
        let report =
            request!(self, AddAccessKey { name: name.clone(), key: key.clone(), expires_in_ms })?;
        Ok((key, report))
    }
}

fn new_token() -> Result<(String, TokenDigest), AdminError> {
    random_bytes().map(TokenDigest::of_new_user)
}

fn random_bytes<const N: usize>() -> Result<[u8; N], AdminError> {
    let mut random = [0; N];
    let read = File::open(RANDOM_SOURCE).and_then(|mut source| source.read_exact(&mut random));
    read.map(|()| random).map_err(|error| {
        let message =
            format!("no secret was made, because {RANDOM_SOURCE} cannot be read: {error}");
        let rejection = Rejection::new(Code::BadRequest, message);
        AdminError::Refused(rejection.hint("make that device available to this program"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_is_new_and_matches_its_digest() {
        let [(first, digest), (second, _)] = [(); 2].map(|()| new_token().unwrap());
        assert_ne!(first, second);
        assert_eq!((TokenDigest::of_user(&first), first.len()), (Some(digest), 68));
    }
}
