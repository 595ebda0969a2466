//! The users' access keys, by id and by token.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Machine;
use crate::types::{AccessKey, Name, Timestamp, TokenDigest, User};

/// An access key as the cluster stores it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    pub user: Name,
    pub key: AccessKey,
    /// The token with which a node acts for a request that the key has signed. No client learns it.
    pub token: String,
    pub created: Timestamp,
}

impl fmt::Debug for KeyRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {}", self.key, self.user)
    }
}

/// All access keys.
#[derive(Debug, Clone, Default)]
pub(super) struct AccessKeys {
    by_id: BTreeMap<String, Arc<KeyRecord>>,
    /// Derived.
    by_token: BTreeMap<TokenDigest, Arc<KeyRecord>>,
}

impl AccessKeys {
    pub fn has(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub fn put(&mut self, record: KeyRecord) {
        let record = Arc::new(record);
        self.by_token.extend(TokenDigest::of_user(&record.token).zip(Some(record.clone())));
        self.by_id.insert(record.key.access_key_id.clone(), record);
    }

    /// Removes the keys that the predicate selects.
    pub fn remove(&mut self, selects: impl Fn(&KeyRecord) -> bool) {
        for (_, record) in self.by_id.extract_if(.., |_, record| selects(record)) {
            TokenDigest::of_user(&record.token).and_then(|token| self.by_token.remove(&token));
        }
    }
}

impl Machine {
    /// The access key of this id.
    pub fn access_key(&self, id: &str) -> Option<&Arc<KeyRecord>> {
        self.access_keys.by_id.get(id)
    }

    /// All access keys, by id.
    pub fn access_keys(&self) -> impl Iterator<Item = &KeyRecord> {
        self.access_keys.by_id.values().map(|record| &**record)
    }

    /// The user of the access key whose token has this digest.
    pub fn user_by_key_token(&self, token: &TokenDigest) -> Option<&Arc<User>> {
        self.user(&self.key_by_token(token)?.user)
    }

    pub(super) fn key_by_token(&self, token: &TokenDigest) -> Option<&Arc<KeyRecord>> {
        self.access_keys.by_token.get(token)
    }
}
