//! When tokens and access keys expire, and which users have no token.
//!
//! Snapshots store users and access keys by position, so this is kept apart from them.
//!
//! An expiry is a date: that of the issue, plus the lifetime. If the log's time has jumped ahead and is set back, the
//! tokens from before the jump have their dates again, and the later ones keep what is left of their lifetimes.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Machine;
use super::state_hash::{self, HashKind};
use crate::types::limits::{TOKEN_LIFETIME_MS_MAX, TOKEN_LIFETIME_MS_MIN};
use crate::types::{Code, Name, Rejection, Timestamp, TokenDigest, User, Validity};

/// The section of snapshot version 47. It lacks the tokens and keys that never expire.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Lifetimes {
    /// Of the current tokens, by user.
    tokens: BTreeMap<Name, Lifetime>,
    /// Of the access keys, by id.
    keys: BTreeMap<String, Lifetime>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Lifetime {
    /// In the log's time.
    issued: Timestamp,
    validity: Validity,
}

impl Lifetimes {
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty() && self.keys.is_empty()
    }

    /// Its terms in the state hash.
    pub fn terms(&self) -> impl Iterator<Item = u64> {
        let tokens =
            self.tokens.iter().map(|it| state_hash::of_value(HashKind::TokenLifetime, &it));
        tokens.chain(self.keys.iter().map(|it| state_hash::of_value(HashKind::KeyLifetime, &it)))
    }
}

/// The end of a token or an access key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry<'a> {
    pub user: &'a Name,
    /// The id of the access key; `None` for the user's token.
    pub access_key: Option<&'a str>,
    pub date: Timestamp,
}

impl Machine {
    /// The validity that a user's current token was given.
    pub fn token_validity(&self, user: &Name) -> Validity {
        self.lifetimes.tokens.get(user).map_or(Validity::Unlimited, |lifetime| lifetime.validity)
    }

    /// The date at which a user's current token expires.
    pub fn token_expiry(&self, user: &Name) -> Option<Timestamp> {
        self.end_of(self.lifetimes.tokens.get(user)?)
    }

    /// The date at which an access key expires.
    pub fn key_expiry(&self, id: &str) -> Option<Timestamp> {
        self.end_of(self.lifetimes.keys.get(id)?)
    }

    /// The ends of all current tokens and access keys that have one, also those in the past.
    pub fn expiries(&self) -> impl Iterator<Item = Expiry<'_>> {
        let tokens = self.lifetimes.tokens.keys().filter_map(|user| self.expiry_of_user(user));
        tokens.chain(self.lifetimes.keys.keys().filter_map(|id| self.expiry_of_key(id)))
    }

    /// The end of the current token or the access key with this digest, if that has passed at the log's time `now`.
    pub fn expired(&self, token: &TokenDigest, now: Timestamp) -> Option<Expiry<'_>> {
        if self.lifetimes.is_empty() {
            return None;
        }
        let expiry = match self.user_by_token(token).filter(|user| user.token == *token) {
            Some(user) => self.expiry_of_user(&user.name),
            None => self.expiry_of_key(&self.key_by_token(token)?.key.access_key_id),
        };
        expiry.filter(|expiry| expiry.date <= self.time_offset().shifted(now))
    }

    /// The user for whom the token or the access key with this digest works at the log's time `now`.
    pub fn user_of_valid_token(&self, token: &TokenDigest, now: Timestamp) -> Option<&Arc<User>> {
        let is_void = |user: &User| {
            user.token == *token && self.token_validity(&user.name) == Validity::NoToken
        };
        let user =
            self.user_by_token(token).filter(|user| user.has_token(token, now) && !is_void(user));
        user.or_else(|| self.user_by_key_token(token))
            .filter(|_| self.expired(token, now).is_none())
    }

    /// The log's time until which a user's current token works if it is replaced now; `None` if it ends at once.
    pub(super) fn overlap_end(&self, user: &Name, overlap_ms: u64) -> Option<Timestamp> {
        if overlap_ms == 0 || self.token_validity(user) == Validity::NoToken {
            return None;
        }
        let until = self.stamp.plus_millis(overlap_ms);
        let Some(expiry) = self.token_expiry(user) else { return Some(until) };
        Some(until.min(self.time_offset().log_time(expiry))).filter(|until| *until > self.stamp)
    }

    /// Begins the lifetime of a user's new token.
    pub(super) fn begin_token_lifetime(&mut self, user: &Name, validity: Validity) {
        let (issued, tokens) = (self.stamp, &mut Arc::make_mut(&mut self.lifetimes).tokens);
        match validity {
            Validity::Unlimited => tokens.remove(user),
            _ => tokens.insert(user.clone(), Lifetime { issued, validity }),
        };
    }

    /// Begins the lifetime of a new access key.
    pub(super) fn begin_key_lifetime(&mut self, id: &str, validity: Validity) {
        if validity != Validity::Unlimited {
            let lifetime = Lifetime { issued: self.stamp, validity };
            Arc::make_mut(&mut self.lifetimes).keys.insert(id.into(), lifetime);
        }
    }

    /// Forgets the lifetimes of removed users and access keys.
    pub(super) fn prune_lifetimes(&mut self) {
        let lifetimes = Arc::make_mut(&mut self.lifetimes);
        lifetimes.tokens.retain(|user, _| self.users.get(user).is_some());
        lifetimes.keys.retain(|id, _| self.access_keys.has(id));
    }

    fn expiry_of_user<'a>(&self, user: &'a Name) -> Option<Expiry<'a>> {
        Some(Expiry { user, access_key: None, date: self.token_expiry(user)? })
    }

    fn expiry_of_key<'a>(&'a self, id: &'a str) -> Option<Expiry<'a>> {
        let date = self.key_expiry(id)?;
        Some(Expiry { user: &self.access_key(id)?.user, access_key: Some(id), date })
    }

    fn end_of(&self, lifetime: &Lifetime) -> Option<Timestamp> {
        let Validity::ExpiresInMs(ms) = lifetime.validity else { return None };
        Some(self.calendar().date(lifetime.issued).plus_millis(ms))
    }
}

/// Refuses a lifetime that is too short or too long.
pub(super) fn check_validity(validity: Validity) -> Result<(), Rejection> {
    let Validity::ExpiresInMs(ms) = validity else { return Ok(()) };
    if (TOKEN_LIFETIME_MS_MIN..=TOKEN_LIFETIME_MS_MAX).contains(&ms) {
        return Ok(());
    }
    let (seconds, days) = (TOKEN_LIFETIME_MS_MIN / 1000, TOKEN_LIFETIME_MS_MAX / (24 * 3_600_000));
    let message = format!("a token or an access key can expire in {seconds} s to {days} days");
    Err(Rejection::new(Code::BadRequest, message).hint("choose a lifetime in that range"))
}
