//! `user key`: manages access keys.

use serde_json::json;

use super::show::date;
use super::warn_if_open;
use crate::args::{Common, UserKey};
use crate::support::exit::Failure;
use crate::support::output::Extended;
use crate::support::{connect, output};
use crate::types::{AccessKey, Validity};
use crate::wire::admin::AccessKeyReport;

/// Runs a `user key` command.
pub async fn run(common: &Common, command: &UserKey) -> Result<(), Failure> {
    let admin = connect::admin(common)?;
    match command {
        UserKey::Add { name, expires_in } => {
            let expires_in_ms = match expires_in {
                Some(Validity::ExpiresInMs(ms)) => Some(*ms),
                _ => None,
            };
            let (key, report) = admin.add_access_key_with_expiry(name, expires_in_ms).await?;
            let AccessKey { access_key_id: id, secret_access_key: secret, .. } = key;
            let shown = Extended { report, added: json!({"secret_access_key": secret}) };
            output::result(common.output, &shown, |_| {
                format!("access_key_id = {id}\nsecret_access_key = {secret}")
            });
            warn_if_open(common);
        }
        UserKey::Ls { name } => {
            let answer = admin.access_keys(name.clone()).await?;
            output::result(common.output, &answer, |answer| table(&answer.value.keys));
        }
        UserKey::Rm { name, id } => {
            let answer = admin.remove_access_key(name.clone(), id.trim().into()).await?;
            output::result(common.output, &answer, |answer| {
                let AccessKeyReport { access_key_id, user, .. } = &answer.value;
                format!("revoked access key {access_key_id} of {user}")
            });
        }
    }
    Ok(())
}

fn table(keys: &[AccessKeyReport]) -> String {
    let mut table = output::table(&["access key id", "user", "created"]);
    for key in keys {
        table.add_row([key.access_key_id.clone(), key.user.to_string(), date(key.created_ms)]);
    }
    let ends: Vec<_> = keys.iter().map(|key| key.expires_ms.map(date)).collect();
    table.add_optional_column("expires", &ends.iter().map(Option::as_deref).collect::<Vec<_>>());
    table.to_string()
}
