//! The model of channels, admins and proxies, and of changes to them.

use std::collections::{BTreeMap, BTreeSet};

use super::filters::FilterModel;
use super::{Answer, Model, ProxyModel, refuse, subjects};
use crate::machine::{Reply, Target};
use crate::types::{
    ChannelId, Code, ConsumerIdentity, Level, Name, Outcome, ProxyId, Qos, QosKey, QosSetting,
    Rejection, Seq, Side, Start, Subscription, TypePattern,
};

impl Model {
    pub(super) fn create_channel(&mut self, name: &Name, qos: &Qos) -> Answer {
        if !qos.errors(Level::Channel).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }
        if name.as_str().ends_with(".dead") {
            return Err(refuse(Code::NotAllowed));
        }
        if self.channels.values().any(|channel| channel.name == *name) {
            return Err(refuse(Code::ChannelExists));
        }
        Ok(Reply::ChannelCreated { channel: self.add_channel(name.clone(), qos.clone()) })
    }

    pub(super) fn delete_channel(&mut self, id: ChannelId) -> Answer {
        if self.channel(id)?.name == Name::default_channel() {
            return Err(refuse(Code::NotAllowed));
        }
        self.channels.remove(&id);
        self.proxies.retain(|_, proxy| proxy.channel != id);
        self.lanes.retain(|_, lane| lane.channel != id);
        self.schedules.retain(|(channel, _), _| *channel != id);
        Ok(Reply::Done)
    }

    pub(super) fn create_proxy(
        &mut self,
        channel: ChannelId,
        (name, start): (&Name, Start),
        admin: Option<&Name>,
        (qos, types): (&Qos, &Subscription),
    ) -> Answer {
        if !qos.errors(Level::Proxy).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }
        if types.len() > 256 {
            return Err(refuse(Code::BadRequest));
        }
        let retained: BTreeSet<Seq> = self.channel(channel)?.retained().into_keys().collect();
        let next = self.channel(channel)?.next_seq();
        let mut here = self.proxies.iter().filter(|(_, proxy)| proxy.channel == channel);
        if let Some((id, proxy)) = here.find(|(_, proxy)| proxy.name == *name) {
            let host = &self.channels[&channel];
            let (set, _) = &host.admins[&(Side::Consumer, proxy.admin.clone())];
            let levels = [&proxy.qos, set, &host.qos, &super::old_defaults()];
            let unlike = |(key, value): (QosKey, i64)| key.resolve(&levels) != value;
            if admin.is_some_and(|admin| *admin != proxy.admin)
                || qos.implied_entries().any(unlike)
                || types.has_patterns() && types.without_filter() != proxy.types.without_filter()
                || types.filter().is_some() && types.filter() != proxy.types.filter()
            {
                return Err(refuse(Code::ProxyExists));
            }
            let (revision, start_seq) = (proxy.revision, proxy.start);
            return Ok(Reply::ProxyReady { proxy: *id, revision, start_seq, created: false });
        }
        let members = self.proxies.values().filter(|proxy| proxy.channel == channel).count();
        let admin = admin.cloned().unwrap_or(Name::default_admin());
        let host = self.channel(channel)?;
        if !host.admins.contains_key(&(Side::Consumer, admin.clone())) {
            return Err(refuse(Code::UnknownAdmin));
        }
        let max = QosKey::MAX_CONSUMERS.resolve(&[&host.qos]) as usize;
        if max > 0 && members >= max {
            return Err(refuse(Code::TooManyProxies));
        }
        let from = match start {
            Start::New => next,
            Start::All => 0,
            Start::Seq(seq) => seq,
            Start::Time(_) => unreachable!("scripts have it"),
        };
        let start_seq = retained.range(from..).next().copied().unwrap_or(next);
        let holes = (start_seq..next).filter(|seq| !retained.contains(seq));
        let proxy = ProxyModel {
            channel,
            name: name.clone(),
            admin,
            qos: qos.clone(),
            suspended: false,
            types: types.clone(),
            holder: None,
            fencing: 0,
            last_active: self.stamp,
            rate_used: None,
            revision: 1,
            start: start_seq,
            outcomes: holes.map(|seq| (seq, Outcome::Skipped)).collect(),
            attempts: BTreeMap::new(),
            delays: BTreeMap::new(),
            jobs: Vec::new(),
            former_ids: Vec::new(),
            obsolete: BTreeSet::new(),
            filter: FilterModel::default(),
            webhook: None,
        };
        let id = ProxyId(self.next_id());
        self.add_proxy(id, proxy, &self.waited(channel));
        Ok(Reply::ProxyReady { proxy: id, revision: 1, start_seq, created: true })
    }

    /// `waited` has the events that were pending before.
    pub(super) fn add_proxy(&mut self, id: ProxyId, mut proxy: ProxyModel, waited: &BTreeSet<Seq>) {
        let channel = self.channels.get_mut(&proxy.channel).unwrap();
        let cancelled = channel.subjects.cancelled.range(proxy.start..);
        proxy.outcomes.extend(cancelled.map(|seq| (*seq, Outcome::Skipped)));
        if self.has_version_15 {
            let history = (1..channel.next_seq()).filter(|seq| !waited.contains(seq));
            channel.allowance.extend(history.filter(|seq| proxy.waits_for(*seq)));
        }
        self.proxies.insert(id, proxy);
    }

    pub(super) fn create_admin(
        &mut self,
        id: ChannelId,
        key: (Side, Name),
        qos: &Qos,
        types: &Subscription,
    ) -> Answer {
        let level = if key.0 == Side::Consumer { Level::Admin } else { Level::SupplierAdmin };
        if !qos.errors(level).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }
        if key.0 == Side::Supplier && types.has_patterns() {
            return Err(refuse(Code::NotAllowed));
        }
        let channel = self.channel(id)?;
        if channel.admins.contains_key(&key) {
            return Err(refuse(Code::AdminExists));
        }
        let side = key.0;
        channel.admin_types.insert(key.clone(), types.clone());
        channel.admins.insert(key, (qos.clone(), false));
        Ok(self.changed(id, side))
    }

    pub(super) fn delete_admin(&mut self, id: ChannelId, key: (Side, Name)) -> Answer {
        let channel = self.channel(id)?;
        if key.1 == Name::default_admin() {
            return Err(refuse(Code::NotAllowed));
        }
        channel.admins.remove(&key).ok_or(refuse(Code::UnknownAdmin))?;
        channel.admin_types.remove(&key);
        let (side, name) = key;
        match side {
            Side::Consumer => self.proxies.retain(|_, p| p.channel != id || p.admin != name),
            Side::Supplier => self.lanes.retain(|_, l| l.channel != id || l.admin != name),
        }
        Ok(self.changed(id, side))
    }

    pub(super) fn set_qos(&mut self, target: &Target, changes: &[QosSetting]) -> Answer {
        let (id, side, level) = self.find(target)?;
        let mut asked = Qos::default();
        asked.apply(changes);
        if !asked.errors(level).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }

        let before = self.inactivities(id);
        let channel = self.channels.get_mut(&id).unwrap();
        let of_suppliers = |(key, _): &QosSetting| {
            matches!(
                *key,
                QosKey::HISTORY_EVENTS
                    | QosKey::HISTORY_BYTES
                    | QosKey::HISTORY_AGE
                    | QosKey::PRIORITY
                    | QosKey::TIMEOUT
                    | QosKey::MAX_QUEUE_LENGTH
                    | QosKey::MAX_QUEUE_BYTES
                    | QosKey::REJECT_NEW_EVENTS
                    | QosKey::MAX_SUPPLIERS
                    | QosKey::POLL_INTERVAL
                    | QosKey::DEDUP_WINDOW
                    | QosKey::SUPPLIER_SCHEDULING_POLICY
                    | QosKey::SUPPLIER_SCHEDULING_AGING
                    | QosKey::EVENT_RELIABILITY
            )
        };
        let touches =
            changes.iter().any(|change| of_suppliers(change) || subjects::KEYS.contains(&change.0));
        if level == Level::Channel && channel.is_dead_letters() && touches {
            return Err(refuse(Code::InvalidQos));
        }
        if level == Level::Channel {
            let (mut wanted, is) = (channel.qos.clone(), channel.is_best_effort());
            wanted.apply(changes);
            let proxies = self.proxies.values().any(|proxy| proxy.channel == id);
            let lanes = self.lanes.values().any(|lane| lane.channel == id);
            let will = QosKey::EVENT_RELIABILITY.resolve(&[&wanted]) == 1;
            let schedules = self.schedules.keys().any(|(channel, _)| *channel == id);
            if will != is && (channel.next_seq() > 1 || proxies || lanes || schedules) {
                return Err(refuse(Code::NotAllowed));
            }
        }
        self.check_subject_settings(id, target, changes)?;
        let channel = self.channels.get_mut(&id).unwrap();
        let qos = match target {
            Target::Channel(_) => &mut channel.qos,
            Target::Admin(_, side, name) => {
                &mut channel.admins.get_mut(&(*side, name.clone())).unwrap().0
            }
            Target::Proxy(id) => &mut self.proxies.get_mut(id).unwrap().qos,
            Target::Lane(id) => &mut self.lanes.get_mut(id).unwrap().qos,
        };
        qos.apply(changes);
        for (proxy, patience) in self.inactivities(id) {
            if patience > 0 && before[&proxy] == 0 {
                self.proxies.get_mut(&proxy).unwrap().last_active = self.stamp;
            }
        }
        Ok(self.target_changed(target, id, side))
    }

    pub(super) fn subscribe(
        &mut self,
        target: &Target,
        add: &[TypePattern],
        remove: &[TypePattern],
    ) -> Answer {
        let id = self.find(target)?.0;
        let types = match target {
            Target::Channel(_) | Target::Lane(_) | Target::Admin(_, Side::Supplier, _) => {
                return Err(refuse(Code::NotAllowed));
            }
            Target::Admin(id, Side::Consumer, name) => {
                let channel = self.channels.get_mut(id).unwrap();
                channel.admin_types.entry((Side::Consumer, name.clone())).or_default()
            }
            Target::Proxy(id) => &mut self.proxies.get_mut(id).unwrap().types,
        };
        let kept = types.iter().filter(|pattern| !remove.contains(pattern));
        let changed: Subscription = kept.chain(add).cloned().collect();
        if changed.len() > 256 {
            return Err(refuse(Code::BadRequest));
        }
        *types = changed.with_filter(types.filter());
        Ok(self.target_changed(target, id, Side::Consumer))
    }

    pub(super) fn suspend(&mut self, target: &Target, suspended: bool) -> Answer {
        let (id, side, _) = self.find(target)?;
        match target {
            Target::Channel(_) => return Err(refuse(Code::NotAllowed)),
            Target::Admin(id, side, name) => {
                let channel = self.channels.get_mut(id).unwrap();
                channel.admins.get_mut(&(*side, name.clone())).unwrap().1 = suspended;
            }
            Target::Proxy(id) => self.proxies.get_mut(id).unwrap().suspended = suspended,
            Target::Lane(id) => self.lanes.get_mut(id).unwrap().suspended = suspended,
        }
        Ok(self.target_changed(target, id, side))
    }

    pub(super) fn find(&mut self, target: &Target) -> Result<(ChannelId, Side, Level), Rejection> {
        match target {
            Target::Channel(id) => self.channel(*id).map(|_| (*id, Side::Consumer, Level::Channel)),
            Target::Admin(id, side, name) => {
                let known = self.channel(*id)?.admins.contains_key(&(*side, name.clone()));
                match (known, side) {
                    (true, Side::Consumer) => Ok((*id, *side, Level::Admin)),
                    (true, Side::Supplier) => Ok((*id, *side, Level::SupplierAdmin)),
                    (false, _) => Err(refuse(Code::UnknownAdmin)),
                }
            }
            Target::Proxy(id) => match self.proxies.get(id) {
                Some(proxy) => Ok((proxy.channel, Side::Consumer, Level::Proxy)),
                None => Err(refuse(Code::UnknownProxy)),
            },
            Target::Lane(id) => match self.lanes.get(id) {
                Some(lane) => Ok((lane.channel, Side::Supplier, Level::Lane)),
                None => Err(refuse(Code::UnknownLane)),
            },
        }
    }

    pub(super) fn trim(&mut self, id: ChannelId) {
        let now = self.stamp;
        if let Some(channel) = self.channels.get_mut(&id) {
            channel.trim(now);
        }
    }

    fn inactivity(&self, id: ProxyId) -> u64 {
        let proxy = &self.proxies[&id];
        let channel = &self.channels[&proxy.channel];
        let admin = &channel.admins[&(Side::Consumer, proxy.admin.clone())].0;
        QosKey::INACTIVITY_EXPIRY.resolve(&[&proxy.qos, admin, &channel.qos]) as u64
    }

    fn inactivities(&self, channel: ChannelId) -> BTreeMap<ProxyId, u64> {
        let here = self.proxies.iter().filter(|(_, proxy)| proxy.channel == channel);
        here.map(|(id, _)| (*id, self.inactivity(*id))).collect()
    }

    pub(super) fn expire_proxies(&mut self, named: &[ProxyId]) -> Reply {
        let mut expired = Vec::new();
        for id in named {
            let Some(proxy) = self.proxies.get(id) else { continue };
            let (channel, name) = (proxy.channel, proxy.name.clone());
            let patience = self.inactivity(*id);
            if patience > 0 && proxy.last_active.0 + patience * 1000 <= self.stamp.0 {
                self.proxies.remove(id);
                self.channels.get_mut(&channel).unwrap().expired_proxies += 1;
                expired.push((*id, channel, name));
            }
        }
        Reply::Expired(expired)
    }

    pub(super) fn is_exclusive(&self, id: ProxyId) -> bool {
        let proxy = &self.proxies[&id];
        let admin = &self.channels[&proxy.channel].admins[&(Side::Consumer, proxy.admin.clone())].0;
        QosKey::EXCLUSIVE_CONSUMER.resolve(&[&proxy.qos, admin]) == 1
    }

    pub(super) fn hold(&mut self, id: ProxyId, holder: Option<ConsumerIdentity>) -> Answer {
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        if !self.is_exclusive(id) {
            return Err(refuse(Code::NotAllowed));
        }
        let applied = self.applied;
        let proxy = self.proxies.get_mut(&id).unwrap();
        proxy.holder = holder;
        if holder.is_some() {
            proxy.fencing = applied.max(proxy.fencing + 1);
        }
        Ok(Reply::Held { fencing: proxy.fencing })
    }

    fn changed(&mut self, id: ChannelId, side: Side) -> Reply {
        self.target_changed(&Target::Channel(id), id, side)
    }

    pub(super) fn target_changed(&mut self, target: &Target, id: ChannelId, side: Side) -> Reply {
        for (member, proxy) in &mut self.proxies {
            let is_concerned = match target {
                Target::Proxy(changed) if self.has_version_14 => member == changed,
                _ => proxy.channel == id && side == Side::Consumer,
            };
            proxy.revision += u64::from(is_concerned);
        }
        let members = self.proxies.iter().filter(|(_, proxy)| proxy.channel == id);
        let members: Vec<ProxyId> = members.map(|(id, _)| *id).collect();
        for member in members {
            if self.is_exclusive(member) {
                continue;
            }
            let applied = self.applied;
            let proxy = self.proxies.get_mut(&member).unwrap();
            if proxy.holder.take().is_some() {
                proxy.fencing = applied.max(proxy.fencing + 1);
            }
        }
        self.trim(id);
        Reply::Changed { index: self.applied, next_seq: self.channels[&id].next_seq() }
    }
}
