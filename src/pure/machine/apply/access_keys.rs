//! Commands that add and remove access keys.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::lifetimes::check_validity;
use crate::machine::rejections::{unknown_access_key, unknown_user};
use crate::machine::{KeyRecord, Machine, Reply};
use crate::types::limits::ACCESS_KEYS_PER_USER_MAX;
use crate::types::{Code, Rejection, TokenDigest, Validity, advice};

crate::machine::commands! { |machine, place|
    AddAccessKey(record) => {
        run: machine.add_access_key(record, Validity::Unlimited),
        since: 14, size: Small, page: None, protection: Ok(()), removes: None,
        stores: [Credentials(record.key.secret_access_key, record.token)], best_effort: None,
    }
    AddExpiringAccessKey { record, expires_in_ms } => {
        run: machine.add_access_key(record, Validity::ExpiresInMs(*expires_in_ms)),
        since: 19, size: Small, page: None, protection: Ok(()), removes: None,
        stores: [Credentials(record.key.secret_access_key, record.token)], best_effort: None,
    }
    RemoveAccessKey { id } => {
        run: machine.remove_access_key(id),
        since: 14, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn add_access_key(&mut self, record: &KeyRecord, validity: Validity) -> Answer {
        let KeyRecord { user, key, token, .. } = record;
        self.user(user).ok_or_else(|| unknown_user(user))?;
        let known = self.access_key(&key.access_key_id);
        // The client repeats its request if the answer is lost.
        if known.is_some_and(|known| known.user == *user && known.key == *key) {
            return Ok(Reply::Done);
        }
        check_validity(validity)?;
        let token = TokenDigest::of_user(token).filter(|_| known.is_none() && key.is_well_formed());
        self.check_token_is_unused(&token.ok_or_else(|| {
            Rejection::new(Code::BadRequest, "the access key is malformed, or its id is taken")
                .hint(concat!("make a new one with ", advice!(user_key_add)))
        })?)?;
        if self.access_keys().filter(|key| key.user == *user).count() >= ACCESS_KEYS_PER_USER_MAX {
            let message = format!(
                "user '{user}' has {ACCESS_KEYS_PER_USER_MAX} access keys, which is the limit"
            );
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(concat!("remove one with ", advice!(user_key_rm))));
        }
        Arc::make_mut(&mut self.access_keys).put(record.clone());
        self.begin_key_lifetime(&key.access_key_id, validity);
        Ok(Reply::Done)
    }

    fn remove_access_key(&mut self, id: &str) -> Answer {
        self.access_key(id).ok_or_else(unknown_access_key)?;
        Arc::make_mut(&mut self.access_keys).remove(|record| record.key.access_key_id == id);
        self.prune_lifetimes();
        Ok(Reply::Done)
    }
}
