//! What remains after a member cluster is removed or loses a channel, or a host is drained.

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{ChannelSet, Name, advice};
use crate::wire::admin::HostEntry;

/// The proxies that one warning names. Further ones are counted.
const NAMED_MAX: usize = 20;

/// Names the proxies of a member cluster outside the channels that it may still `consume`, because nobody reads
/// them. Returns a message with its hint.
pub async fn member_proxies_warning(
    admin: &AdminClient<Network>,
    member: &Name,
    consume: &ChannelSet,
) -> Option<(String, String)> {
    let group = format!("cluster.{member}");
    let message = match proxies_of(admin, &group, consume).await {
        Ok(proxies) if proxies.is_empty() => return None,
        Ok(mut proxies) => {
            let more = proxies.len().saturating_sub(NAMED_MAX);
            proxies.truncate(NAMED_MAX);
            proxies.extend((more > 0).then(|| format!("and {more} more")));
            format!(
                "the proxies of {member} stay, and go on collecting events: {}",
                proxies.join(", ")
            )
        }
        Err(error) => {
            format!("any proxies of {member} stay, but they could not be listed: {error}")
        }
    };
    let removal = advice!(admin_rm, "CHANNEL", group);
    Some((
        message,
        format!(
            "if it is not to come back to them, run this for each of their channels: {removal}"
        ),
    ))
}

/// The proxies of the consumer admins of this name, in all channels but `except`.
async fn proxies_of(
    admin: &AdminClient<Network>,
    group: &str,
    except: &ChannelSet,
) -> Result<Vec<String>, AdminError> {
    let mut found = Vec::new();
    let channels = admin.channels().await?.value.channels;
    for channel in
        channels.into_iter().filter(|channel| channel.proxies > 0 && !except.has(&channel.name))
    {
        let proxies = admin.channel(&channel.name).await?.value.proxies;
        for proxy in proxies.into_iter().filter(|proxy| proxy.admin.as_str() == group) {
            found.push(format!("{}/{} ({} pending)", channel.name, proxy.name, proxy.pending));
        }
    }
    Ok(found)
}

/// Warns if no other host of its pool takes requests. Returns a message with its hint.
pub fn last_host_warning(hosts: &[HostEntry], name: &Name) -> Option<(String, String)> {
    let pool = hosts.iter().find(|host| host.name == *name)?.pool.as_ref()?;
    let mut others =
        hosts.iter().filter(|host| host.name != *name && host.pool.as_ref() == Some(pool));
    if others.any(|host| host.weight > 0 || host.held_weight.is_some()) {
        return None;
    }
    let message = format!("without {name}, pool '{pool}' has no host that takes requests");
    Some((message, "start or resume another host of the pool".into()))
}
