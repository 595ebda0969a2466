//! Estimates losses from the reports of a leader before protocol 17, which makes no forecast. It judges each
//! request against the present state, and goes when no such leader is supported any more.

use crate::client::{AdminClient, AdminError};
use crate::support::reports::{DroppedEvents, details_of_bridges};
use crate::transport::Network;
use crate::types::{
    BridgeUpdate, Code, Direction, ExpectedLoss, Forecast, Level, LossKind, Name, Qos, QosKey,
    QosSetting, QuotaSpec, Side, Start,
};
use crate::wire::admin::{
    AdminServiceRequest as Request, ChannelReport, ProxyReport, QosValidation, Target,
};

type Admin = AdminClient<Network>;

pub(crate) async fn estimate(admin: &Admin, requests: &[Request]) -> Result<Forecast, AdminError> {
    let mut forecast = Forecast::default();
    for (step, request) in requests.iter().enumerate() {
        let mut estimate = Estimate { admin, step, losses: &mut forecast.losses };
        match estimate.request(request).await {
            // What does not exist yet has nothing to lose.
            Err(AdminError::Refused(why)) if why.code == Code::UnknownChannel => {}
            result => result?,
        }
    }
    Ok(forecast)
}

struct Estimate<'a> {
    admin: &'a Admin,
    step: usize,
    losses: &'a mut Vec<ExpectedLoss>,
}

impl Estimate<'_> {
    async fn request(&mut self, request: &Request) -> Result<(), AdminError> {
        let of_proxy = |channel: &Name, proxy: &Name| Target::Proxy {
            channel: channel.clone(),
            proxy: proxy.clone(),
        };
        let target = match request {
            Request::RemoveChannel { name } => Target::Channel { channel: name.clone() },
            Request::RemoveAdmin { channel, side, name } => {
                Target::Admin { channel: channel.clone(), side: *side, admin: name.clone() }
            }
            Request::Seek { start: Start::All, .. } => return Ok(()),
            Request::RemoveProxy { channel, proxy }
            | Request::DeleteProxy { channel, proxy }
            | Request::Purge { channel, proxy, .. }
            | Request::Seek { channel, proxy, .. } => of_proxy(channel, proxy),
            Request::SetQos { target, .. }
            | Request::Subscribe { target, .. }
            | Request::SetFilter { target, filter: Some(_) } => target.clone(),
            Request::SetQuota { name, spec } => return self.quota(name, spec).await,
            Request::RemoveBridge { name } => return self.bridge(name, None).await,
            Request::UpdateBridge { name, update } => return self.bridge(name, Some(update)).await,
            _ => return Ok(()),
        };
        let channel = self.admin.channel(target.channel()).await?.value;
        let mut settings: Vec<QosSetting> = Vec::new();
        if let Request::SetQos { wish, .. } = request {
            let entries = QosValidation::entries(target.level(), wish).unwrap_or_default();
            settings.extend(entries.iter().map(|entry| entry.setting()));
        }
        for proxy in channel.proxies.iter().filter(|proxy| is_below(&target, proxy)) {
            let is_affected = match request {
                Request::SetQos { .. } => {
                    tightens_limit(&channel, proxy, target.level(), &settings)
                }
                Request::Subscribe { add, remove, .. } => {
                    let of_admin =
                        channel.admin(Side::Consumer, &proxy.admin).map(|admin| &admin.types);
                    let old =
                        of_admin.filter(|_| target.level() == Level::Admin).unwrap_or(&proxy.types);
                    let mut new = old.clone();
                    new.change(add, remove);
                    // Without patterns, every type matches.
                    new.has_patterns() && !(old.has_patterns() && remove.is_empty())
                }
                _ => true,
            };
            if is_affected {
                self.add(LossKind::Pending, &channel.name, Some(&proxy.name), proxy.pending);
            }
        }
        if target.level() == Level::Channel {
            let is_removal = matches!(request, Request::RemoveChannel { .. });
            self.channel(&channel, (!is_removal).then_some(&settings)).await?;
        }
        Ok(())
    }

    /// What a channel loses by these settings, or without any by its removal.
    async fn channel(
        &mut self,
        channel: &ChannelReport,
        settings: Option<&Vec<QosSetting>>,
    ) -> Result<(), AdminError> {
        let mut new = channel.qos.clone();
        new.apply(settings.map(Vec::as_slice).unwrap_or_default());
        let value = |key: QosKey| key.resolve(&[&new]).unsigned_abs();
        let falls_below = |key: QosKey, used: u64| {
            value(key) < used.min(key.resolve(&[&channel.qos]).unsigned_abs())
        };
        let is_shorter = |key: QosKey| limit(key, &[&new]) < limit(key, &[&channel.qos]);
        if settings.is_none()
            || falls_below(QosKey::HISTORY_EVENTS, channel.retained)
            || falls_below(QosKey::HISTORY_BYTES, channel.retained_bytes)
            || is_shorter(QosKey::HISTORY_AGE)
        {
            self.add(LossKind::History, &channel.name, None, channel.retained);
        }
        if let Some(letters) = &channel.dead_letters
            && (falls_below(QosKey::MAX_DEAD_LETTERS, letters.kept)
                || falls_below(QosKey::MAX_DEAD_LETTER_BYTES, letters.kept_bytes))
        {
            self.add(LossKind::DeadLetters, &channel.name, None, letters.kept);
        }
        if QosKey::KEEP_LAST.resolve(&[&channel.qos]) != 0
            && (settings.is_none()
                || value(QosKey::KEEP_LAST) == 0
                || is_shorter(QosKey::KEEP_LAST_AGE))
        {
            let values = match self.admin.count_last_values(&channel.name).await {
                Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {
                    channel.retained
                }
                count => count?,
            };
            self.add(LossKind::LastValues, &channel.name, None, values);
        }
        Ok(())
    }

    async fn quota(&mut self, name: &Name, spec: &QuotaSpec) -> Result<(), AdminError> {
        let Some(max) = spec.max_bytes else { return Ok(()) };
        let quotas = self.admin.quotas().await?.value.quotas;
        if quotas.iter().any(|old| {
            old.name == *name
                && old.spec.channels == spec.channels
                && old.spec.max_bytes.is_some_and(|old| old <= max)
        }) {
            return Ok(());
        }
        let mut covered = Vec::new();
        for entry in self.admin.channels().await?.value.channels {
            if entry.retained > 0 && spec.covers(&entry.name) {
                covered.push(self.admin.channel(&entry.name).await?.value);
            }
        }
        if covered.iter().map(|channel| channel.retained_bytes).sum::<u64>() > max {
            covered.iter().for_each(|channel| {
                self.add(LossKind::History, &channel.name, None, channel.retained)
            });
        }
        Ok(())
    }

    /// What a bridge loses by an update, or without one by its removal.
    async fn bridge(
        &mut self,
        name: &Name,
        update: Option<&BridgeUpdate>,
    ) -> Result<(), AdminError> {
        let bridges = self.admin.bridges().await?.value.bridges;
        let Some(bridge) = bridges.iter().find(|bridge| bridge.name == *name) else {
            return Ok(());
        };
        let mut qos = bridge.qos.clone();
        qos.apply(update.map(|update| update.qos.as_slice()).unwrap_or_default());
        let keys = [QosKey::TIMEOUT, QosKey::MAX_EVENTS_PER_CONSUMER];
        let tightens = keys.iter().any(|key| limit(*key, &[&qos]) < limit(*key, &[&bridge.qos]));
        let is_affected = |way: Direction, source: &Name| {
            update.is_none_or(|update| {
                let mut legs =
                    update.legs.iter().filter(|leg| leg.way == way && leg.source == *source);
                tightens
                    || update.removed.contains(&(way, source.clone()))
                    || legs.any(|leg| {
                        leg.filter.as_ref().is_some_and(|filter| !filter.trim().is_empty())
                            || leg.patterns.as_ref().is_some_and(|patterns| !patterns.is_empty())
                    })
            })
        };
        let details = details_of_bridges(self.admin).await?;
        for DroppedEvents { channel, events, .. } in
            DroppedEvents::of(bridge, &details, &is_affected)
        {
            let Some(events) = events else {
                let message =
                    format!("this drops an unknown number of events that wait for bridge '{name}'");
                let place = (Some(&channel), Some(name));
                self.losses.push(ExpectedLoss::described(
                    LossKind::Pending,
                    place,
                    message,
                    self.step,
                ));
                continue;
            };
            self.add(LossKind::Pending, &channel, None, events);
        }
        Ok(())
    }

    fn add(&mut self, kind: LossKind, channel: &Name, proxy: Option<&Name>, events: u64) {
        if events > 0 {
            self.losses.push(ExpectedLoss::of_events(
                kind,
                (channel, proxy),
                (events, events),
                false,
                self.step,
            ));
        }
    }
}

fn is_below(target: &Target, proxy: &ProxyReport) -> bool {
    match target.level() {
        Level::Channel => true,
        Level::Admin => proxy.admin == *target.name(),
        Level::Proxy => proxy.name == *target.name(),
        _ => false,
    }
}

/// The value of a limit for which 0 means none.
fn limit(key: QosKey, levels: &[&Qos]) -> u64 {
    let refuses = key == QosKey::MAX_QUEUE_LENGTH && QosKey::REJECT_NEW_EVENTS.resolve(levels) != 0;
    let value = key.resolve(levels).unsigned_abs();
    if value == 0 || refuses { u64::MAX } else { value }
}

/// Whether settings at `level` shorten the proxy's timeout or expiry, or lower a limit that discards
/// below its backlog.
fn tightens_limit(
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
    let falls_below =
        |key, amount: u64| limit(key, &new.each_ref()) < limit(key, &old.each_ref()).min(amount);
    // The proxies may wait for different events.
    let in_channel = channel.proxies.iter().map(|proxy| proxy.pending).sum::<u64>();
    falls_below(QosKey::TIMEOUT, u64::MAX)
        || falls_below(QosKey::INACTIVITY_EXPIRY, u64::MAX)
        || falls_below(QosKey::MAX_EVENTS_PER_CONSUMER, proxy.pending)
        || falls_below(QosKey::MAX_QUEUE_LENGTH, in_channel.min(channel.retained))
}
