//! Admin operations on access keys. The state machine checks their form and number.

use super::context::{AdminContext, after_change};
use crate::core::access::random_bytes;
use crate::core::machine::{Command, KeyRecord, Machine, unknown_access_key, unknown_user};
use crate::types::{AccessKey, Name, Rejection, Timestamp, TokenDigest};
use crate::wire::admin::{AccessKeyList, AccessKeyReport};

impl AdminContext {
    /// Gives a user an access key.
    pub(crate) async fn add_access_key(
        &self,
        user: Name,
        key: AccessKey,
        expires_in_ms: Option<u64>,
    ) -> Result<AccessKeyReport, Rejection> {
        let (id, created) = (key.access_key_id.clone(), self.replica().now());
        let (token, _) = TokenDigest::of_new_user(random_bytes()?);
        let record = Box::new(KeyRecord { user, key, token, created });
        let command = match expires_in_ms {
            None => Command::AddAccessKey(record),
            Some(expires_in_ms) => Command::AddExpiringAccessKey { record, expires_in_ms },
        };
        self.replica().check_level(command.since(), "an access key that expires")?;
        self.execute(command).await?;
        self.access_key(&id).map_err(after_change)
    }

    /// Lists the access keys of one user, or of all.
    pub(crate) fn access_keys(&self, user: Option<&Name>) -> Result<AccessKeyList, Rejection> {
        self.replica().read(|machine| {
            if let Some(unknown) = user.filter(|user| machine.user(user).is_none()) {
                return Err(unknown_user(unknown));
            }
            let mut list = AccessKeyList::default();
            let keys =
                machine.access_keys().filter(|key| user.is_none_or(|user| key.user == *user));
            list.keys.extend(keys.map(|key| report(machine, key)));
            list.keys.sort_by(|a, b| (&a.user, a.created_ms).cmp(&(&b.user, b.created_ms)));
            Ok(list)
        })
    }

    /// Revokes an access key, and returns its last report.
    pub(crate) async fn remove_access_key(
        &self,
        user: Option<&Name>,
        id: String,
    ) -> Result<AccessKeyReport, Rejection> {
        // A deposed leader must not answer that a key does not exist.
        self.linearize().await?;
        let report = self.access_key(&id)?;
        if user.is_some_and(|user| *user != report.user) {
            return Err(unknown_access_key());
        }
        self.execute(Command::RemoveAccessKey { id }).await.map(|_| report)
    }

    fn access_key(&self, id: &str) -> Result<AccessKeyReport, Rejection> {
        let found =
            self.replica().read(|machine| machine.access_key(id).map(|key| report(machine, key)));
        found.ok_or_else(unknown_access_key)
    }
}

fn report(machine: &Machine, record: &KeyRecord) -> AccessKeyReport {
    let (id, created) = (&record.key.access_key_id, machine.calendar().date(record.created));
    let mut report = AccessKeyReport::new(id.clone(), record.user.clone(), created);
    report.expires_ms = machine.key_expiry(id).map(|date| date.millis_since(Timestamp(0)));
    report
}
