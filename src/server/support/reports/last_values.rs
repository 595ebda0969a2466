//! Finds out, before a request is made, whether it will forget last values.

use std::time::Duration;

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{Code, Name, Qos, QosKey, QosSetting};
use crate::wire::admin::Target;

/// The warning and its hint, if the removal of a channel forgets last values.
pub async fn last_values_lost_by_removal(
    admin: &AdminClient<Network>,
    channel: &Name,
) -> Result<Option<(String, String)>, AdminError> {
    let Some((qos, values)) = kept(admin, channel).await? else { return Ok(None) };
    let is_removable = QosKey::DELETION_PROTECTION.resolve(&[&qos]) == 0;
    let hint = "deletion_protection=true refuses the removal of a channel";
    Ok(is_removable.then(|| (format!("the removal forgets {values}"), hint.into())))
}

/// The warning and its hint, if settings turn `keep_last` off or shorten `keep_last_age`.
pub async fn last_values_lost_by_change(
    admin: &AdminClient<Network>,
    target: &Target,
    settings: &[QosSetting],
) -> Result<Option<(String, String)>, AdminError> {
    if !settings.iter().any(|(key, _)| [QosKey::KEEP_LAST, QosKey::KEEP_LAST_AGE].contains(key)) {
        return Ok(None);
    }
    let Some((old, values)) = kept(admin, target.channel()).await? else { return Ok(None) };
    let mut new = old.clone();
    new.apply(settings);
    let message = if QosKey::KEEP_LAST.resolve(&[&new]) == 0 {
        format!("turning keep_last off forgets {values}")
    } else if age_max(&new) < age_max(&old) {
        let age = humantime::format_duration(age_max(&new));
        format!("the new keep_last_age forgets {values} from an age of {age}")
    } else {
        return Ok(None);
    };
    Ok(Some((message, "setting the property back does not restore a forgotten value".into())))
}

fn age_max(qos: &Qos) -> Duration {
    match QosKey::KEEP_LAST_AGE.resolve(&[qos]) {
        0 => Duration::MAX,
        millis => Duration::from_millis(millis.unsigned_abs()),
    }
}

/// The QoS of a channel that has last values, and their number in words.
async fn kept(
    admin: &AdminClient<Network>,
    channel: &Name,
) -> Result<Option<(Qos, String)>, AdminError> {
    let qos = match admin.qos_values(&Target::Channel { channel: channel.clone() }).await {
        // A missing channel or right is left for the request to report.
        Err(AdminError::Refused(why)) if !why.code.retryable() => return Ok(None),
        answer => answer?.value.qos,
    };
    if QosKey::KEEP_LAST.resolve(&[&qos]) == 0 {
        return Ok(None);
    }
    let values = match admin.count_last_values(channel).await {
        Ok(0) => return Ok(None),
        Ok(1) => "1 last value".to_string(),
        Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {
            "any last values".to_string()
        }
        count => format!("{} last values", count?),
    };
    Ok(Some((qos, format!("{values} of channel '{channel}'"))))
}
