//! Asks at a terminal before a change drops the pending events of proxies.

use crate::args::Common;
use crate::server::reports::filters_of;
use crate::support::exit::Failure;
use crate::support::{confirm, connect, output};
use crate::types::{Level, Qos, QosKey, QosSetting, Side, TypePattern};
use crate::wire::admin::{ChannelReport, ProxyReport, Target};

/// The most proxies that a question names.
const NAMED_MAX: usize = 10;

/// What a command does to a channel, an admin or a proxy.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    Remove,
    Filter(&'a str),
    Types { add: &'a [TypePattern], remove: &'a [TypePattern] },
    Qos(&'a [QosSetting]),
}

/// Asks if the change can drop pending events. A target that does not exist is left for the request
/// to report.
pub async fn ask(
    common: &Common,
    target: &Target,
    change: Change<'_>,
    yes: bool,
) -> Result<(), Failure> {
    if !confirm::is_wanted(yes) {
        return Ok(());
    }
    let admin = connect::admin(common)?;
    let channel = admin.channel(target.channel()).await?.value;
    let name = target.name();
    let level = target.level();
    let is_concerned = |proxy: &&ProxyReport| match level {
        Level::Channel => true,
        Level::Admin => proxy.admin == *name,
        Level::Proxy => proxy.name == *name,
        _ => false,
    };
    let mut proxies: Vec<_> =
        channel.proxies.iter().filter(is_concerned).filter(|proxy| proxy.pending > 0).collect();
    let question = match change {
        Change::Remove if is_protected(&channel) => return Ok(()),
        Change::Remove => format!("Remove {level} {name}, and drop them?"),
        Change::Filter(new) => {
            let filters = filters_of(&admin, &channel.name).await?;
            let old = match level {
                Level::Proxy => filters.proxy(name).and_then(|proxy| proxy.filter.as_deref()),
                _ => filters.admin(Side::Consumer, name).and_then(|admin| admin.filter.as_deref()),
            };
            if old == Some(new) {
                return Ok(());
            }
            "Drop those that do not pass the new filter?".into()
        }
        Change::Types { add, remove } => {
            let old = match level {
                Level::Proxy => proxies.first().map(|proxy| &proxy.types),
                _ => channel.admin(Side::Consumer, name).map(|admin| &admin.types),
            };
            let Some(old) = old else { return Ok(()) };
            let mut new = old.clone();
            new.change(add, remove);
            // Without patterns, every type matches.
            if !new.has_patterns() || (old.has_patterns() && new.len() >= old.len()) {
                return Ok(());
            }
            format!("Drop those whose type does not match {}?", output::escape(&new.to_string()))
        }
        Change::Qos(settings) => {
            proxies.retain(|proxy| tightens_limit(&channel, proxy, level, settings));
            if settings.iter().any(|(key, _)| *key == QosKey::INACTIVITY_EXPIRY) {
                "Drop those that exceed a new limit, and all of a proxy that expires?".into()
            } else {
                "Drop those that exceed the new limit?".into()
            }
        }
    };
    if proxies.is_empty() {
        return Ok(());
    }
    confirm::ask(&format!("{}{question}", backlogs(&proxies)), "nothing was changed").await
}

/// Whether a removal or a purge will be refused, so that a question would be in vain.
pub fn is_protected(channel: &ChannelReport) -> bool {
    QosKey::DELETION_PROTECTION.resolve(&[&channel.qos]) != 0
}

fn backlogs(proxies: &[&ProxyReport]) -> String {
    let (named, others) = proxies.split_at(proxies.len().min(NAMED_MAX));
    let mut text = String::new();
    for proxy in named {
        text.push_str(&format!(
            "proxy {} has {} pending.\n",
            proxy.name,
            output::events(proxy.pending)
        ));
    }
    if !others.is_empty() {
        let events = output::events(others.iter().map(|proxy| proxy.pending).sum());
        text.push_str(&format!("other proxies have {events} pending.\n"));
    }
    text
}

/// Whether settings at `level` shorten the proxy's timeout or expiry, or lower a limit that discards
/// below its backlog.
pub fn tightens_limit(
    channel: &ChannelReport,
    proxy: &ProxyReport,
    level: Level,
    settings: &[QosSetting],
) -> bool {
    let admin = channel.admin(Side::Consumer, &proxy.admin).map(|admin| admin.qos.clone());
    let old = [proxy.qos.clone(), admin.unwrap_or_default(), channel.qos.clone()];
    let mut new = old.clone();
    match level {
        Level::Proxy => new[0].apply(settings),
        Level::Admin => new[1].apply(settings),
        _ => new[2].apply(settings),
    }
    let limit = |key: QosKey, levels: &[Qos; 3]| {
        let levels = levels.each_ref();
        let refuses =
            key == QosKey::MAX_QUEUE_LENGTH && QosKey::REJECT_NEW_EVENTS.resolve(&levels) != 0;
        let value = key.resolve(&levels).unsigned_abs();
        if value == 0 || refuses { u64::MAX } else { value }
    };
    let falls_below = |key, amount: u64| limit(key, &new) < limit(key, &old).min(amount);
    // The proxies may wait for different events.
    let in_channel = channel.proxies.iter().map(|proxy| proxy.pending).sum::<u64>();
    falls_below(QosKey::TIMEOUT, u64::MAX)
        || falls_below(QosKey::INACTIVITY_EXPIRY, u64::MAX)
        || falls_below(QosKey::MAX_EVENTS_PER_CONSUMER, proxy.pending)
        || falls_below(QosKey::MAX_QUEUE_LENGTH, in_channel.min(channel.retained))
}
