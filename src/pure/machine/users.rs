//! The users, by name and by token, and their limits.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::{ChannelSet, Name, ProxySet, Rights, TokenDigest, User, UserRole};

/// Users per cluster. One more is refused with `not_allowed`.
pub const USERS_MAX: usize = 1024;
/// Channel, proxy and host patterns of one user, over all its rights. More are refused with `bad_request`.
pub const USER_PATTERNS_MAX: usize = 256;
/// The longest time for which a replaced token keeps working: 30 days. A longer one is refused with
/// `bad_request`.
pub const TOKEN_OVERLAP_MS_MAX: u64 = 30 * 24 * 3_600_000;

/// A change to a user's [`Rights`]. `None` leaves a part unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RightsChange {
    pub publish: Option<ChannelSet>,
    pub consume: Option<ChannelSet>,
    pub manage: Option<ChannelSet>,
    pub role: Option<Option<UserRole>>,
    pub max_connections: Option<Option<u32>>,
}

impl RightsChange {
    /// The rights that result from this change.
    pub(super) fn applied_to(&self, old: &Rights) -> Rights {
        let (change, mut rights) = (self.clone(), old.clone());
        rights.publish = change.publish.unwrap_or(rights.publish);
        rights.consume = change.consume.unwrap_or(rights.consume);
        rights.manage = change.manage.unwrap_or(rights.manage);
        rights.role = change.role.unwrap_or(rights.role);
        rights.max_connections = change.max_connections.unwrap_or(rights.max_connections);
        rights
    }
}

/// A change to the kinds of rights that [`RightsChange`] lacks, because its encoding cannot grow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterRightsChange {
    pub hosts: Option<ChannelSet>,
    pub proxies: Option<ProxySet>,
    pub read: Option<ChannelSet>,
    pub append: Option<ChannelSet>,
}

/// All users.
#[derive(Debug, Clone, Default)]
pub(super) struct Users {
    by_name: BTreeMap<Name, Arc<User>>,
    /// By current and by previous token; derived.
    by_token: BTreeMap<TokenDigest, Arc<User>>,
}

impl Users {
    pub fn get(&self, name: &Name) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    pub fn by_token(&self, token: &TokenDigest) -> Option<&Arc<User>> {
        self.by_token.get(token)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// Adds a user, or replaces the one of that name.
    pub fn put(&mut self, user: User) {
        self.remove(&user.name);
        let user = Arc::new(user);
        self.by_token.extend(tokens(&user).map(|token| (token, user.clone())));
        self.by_name.insert(user.name.clone(), user);
    }

    pub fn remove(&mut self, name: &Name) {
        if let Some(user) = self.by_name.remove(name) {
            for token in tokens(&user) {
                self.by_token.remove(&token);
            }
        }
    }
}

fn tokens(user: &User) -> impl Iterator<Item = TokenDigest> {
    std::iter::once(user.token).chain(user.previous.map(|(token, _)| token))
}
