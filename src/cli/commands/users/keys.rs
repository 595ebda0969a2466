//! `user key`: manages access keys.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use super::warn_if_open;
use crate::args::{Common, UserKey};
use crate::support::exit::Failure;
use crate::support::output::Extended;
use crate::support::{connect, output};
use crate::types::AccessKey;
use crate::wire::admin::AccessKeyReport;

/// Runs a `user key` command.
pub async fn run(common: &Common, command: &UserKey) -> Result<(), Failure> {
    let admin = connect::admin(common)?;
    match command {
        UserKey::Add { name } => {
            let (key, report) = admin.add_access_key(name).await?;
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
        let created =
            humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(key.created_ms));
        table.add_row([key.access_key_id.clone(), key.user.to_string(), created.to_string()]);
    }
    table.to_string()
}
