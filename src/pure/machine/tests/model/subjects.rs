//! The reference model of `on_same_subject`, `keep_last` and cancellations.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, ChannelModel, Model, ProxyModel, refuse};
use crate::machine::{Cancellation, Reply, Settle, SubjectKey, Target};
use crate::types::{
    ChannelId, Code, Outcome, ProxyId, QosKey, QosSetting, Rejection, Route, Seq, Timestamp,
};

pub const KEYS: [QosKey; 5] = [
    QosKey::ON_SAME_SUBJECT,
    QosKey::KEEP_LAST,
    QosKey::KEEP_LAST_AGE,
    QosKey::KEEP_LAST_BYTES,
    QosKey::MAX_SUBJECTS,
];
const KEEP_FIRST: u64 = 1;
const REPLACE: u64 = 2;
const KEEP_LATEST: u64 = 3;

#[derive(Debug, Clone, Default)]
pub struct SubjectModel {
    /// The retained events that are the latest of their subjects.
    pub latest: BTreeMap<Seq, SubjectKey>,
    /// Those of them that `keep_last` retains.
    pub kept: BTreeSet<Seq>,
    pub cancelled: BTreeSet<Seq>,
    /// Those that were cancelled before their start, and that the current command is to skip.
    withdrawn: Vec<Seq>,
    /// The other retained events whose subjects are known.
    pub earlier: BTreeMap<Seq, SubjectKey>,
    /// The sequences of bridged events at their source, which is the same for all that have subjects.
    remote: BTreeMap<Seq, Seq>,
    /// The events that crossed after a newer one.
    late: BTreeSet<Seq>,
}

impl ChannelModel {
    fn setting(&self, key: QosKey) -> u64 {
        key.resolve(&[&self.qos]) as u64
    }

    fn keeps_last(&self) -> bool {
        self.setting(QosKey::KEEP_LAST) == 1
    }

    fn uses_subjects(&self) -> bool {
        self.keeps_last() || self.setting(QosKey::ON_SAME_SUBJECT) > 0
    }

    fn keeps_latest(&self) -> bool {
        self.setting(QosKey::ON_SAME_SUBJECT) == KEEP_LATEST
    }

    fn events_of(&self, subject: SubjectKey) -> Vec<Seq> {
        let earlier = self.subjects.earlier.iter().filter(|(_, other)| **other == subject);
        earlier.map(|(seq, _)| *seq).chain(self.latest(subject)).collect()
    }

    fn can_supersede(&self, seq: Seq) -> bool {
        self.keeps_latest()
            && !self.subjects.cancelled.contains(&seq)
            && !self.subjects.late.contains(&seq)
    }

    fn is_wanted(&self, seq: Seq, proxy: &ProxyModel) -> bool {
        proxy.filter.selection.as_ref().unwrap().0.wants(self.types[seq as usize - 1].borrow())
    }

    /// Cancels an event if it has not started, and returns whether it did.
    fn withdraw(&mut self, seq: Seq, now: Timestamp) -> bool {
        let is_new = self.starts[&seq] > now && self.subjects.cancelled.insert(seq);
        self.subjects.withdrawn.extend(is_new.then_some(seq));
        is_new
    }

    fn latest(&self, subject: SubjectKey) -> Option<Seq> {
        self.subjects.latest.iter().find(|(_, other)| **other == subject).map(|(seq, _)| *seq)
    }
}

impl Model {
    /// Subjects need a persistent channel, in which nobody ignores start times.
    pub(super) fn check_subject_settings(
        &self,
        id: ChannelId,
        target: &Target,
        changes: &[QosSetting],
    ) -> Result<(), Rejection> {
        let mut channel = self.channels[&id].clone();
        if matches!(target, Target::Channel(_)) {
            channel.qos.apply(changes);
        }
        let asked = changes.iter().copied().collect();
        let admins = channel.admins.values().map(|(qos, _)| qos);
        let proxies =
            self.proxies.values().filter(|proxy| proxy.channel == id).map(|proxy| &proxy.qos);
        let mut levels = admins.chain(proxies).chain([&channel.qos, &asked]);
        let is_early = levels.any(|qos| qos.value(QosKey::START_TIME_SUPPORTED) == Some(0));
        if channel.uses_subjects() && (is_early || channel.is_best_effort()) {
            return Err(refuse(Code::InvalidQos));
        }
        Ok(())
    }

    /// With `keep_first`, the pending event that has the subject of this one.
    pub(super) fn holder_of_subject(&self, id: ChannelId, event: &[u8]) -> Option<Seq> {
        let channel = &self.channels[&id];
        let seq = channel
            .latest(SubjectKey::read(event)?)
            .filter(|seq| !channel.subjects.cancelled.contains(seq))?;
        (channel.setting(QosKey::ON_SAME_SUBJECT) == KEEP_FIRST && self.waiting(id, seq) > 0)
            .then_some(seq)
    }

    /// Whether the event would make the subjects or their bytes grow beyond a limit.
    pub(super) fn exceeds_subjects(&self, id: ChannelId, event: &[u8]) -> bool {
        let channel = &self.channels[&id];
        let Some(subject) = SubjectKey::read(event).filter(|_| channel.uses_subjects()) else {
            return false;
        };
        let SubjectModel { latest, kept, .. } = &channel.subjects;
        let most = channel.setting(QosKey::MAX_SUBJECTS) as usize;
        if !channel.keeps_last() {
            return channel.latest(subject).is_none()
                && latest.len().min(self.waited(id).len()) >= most;
        }
        let size = |seq: &Seq| u64::from(channel.events[*seq as usize - 1].1);
        let others = || kept.iter().filter(|seq| latest[seq] != subject);
        let bytes = others().map(size).sum::<u64>() + event.len() as u64;
        others().count() >= most.max(kept.len())
            || bytes > channel.setting(QosKey::KEEP_LAST_BYTES).max(kept.iter().map(size).sum())
    }

    pub(super) fn record_subject(&mut self, id: ChannelId, seq: Seq, event: &[u8]) {
        let Some(subject) = SubjectKey::read(event) else { return };
        let waited = self.waited(id);
        let channel = self.channels.get_mut(&id).unwrap();
        let has_order = self.has_version_16 && channel.uses_subjects();
        if has_order && (channel.keeps_last() || channel.keeps_latest()) {
            channel.subjects.remote.extend(Route::read(event).map(|route| (seq, route.seq)));
        }
        if let Some(earlier) = channel.latest(subject) {
            let remote = |seq| channel.subjects.remote.get(&seq);
            if remote(seq).is_some() && remote(seq) < remote(earlier) {
                return self.record_late(id, (seq, subject), earlier);
            }
            if channel.setting(QosKey::ON_SAME_SUBJECT) == REPLACE {
                channel.withdraw(earlier, self.stamp);
            }
            let matters = channel.keeps_latest() || waited.contains(&earlier);
            if has_order && matters && !channel.subjects.cancelled.contains(&earlier) {
                channel.subjects.earlier.insert(earlier, subject);
            }
            channel.subjects.latest.remove(&earlier);
            channel.subjects.kept.remove(&earlier);
        }
        if channel.uses_subjects() {
            channel.subjects.latest.insert(seq, subject);
        }
        if channel.keeps_last() {
            channel.subjects.kept.insert(seq);
        }
        self.expire_last(id, 4);
    }

    /// Stops keeping up to `most` last events that are too old, or no longer wanted.
    pub(super) fn expire_last(&mut self, id: ChannelId, most: usize) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let age = channel.setting(QosKey::KEEP_LAST_AGE);
        for seq in channel.subjects.kept.clone().into_iter().take(most) {
            let is_old =
                age > 0 && channel.accepted[seq as usize - 1].plus_millis(age) <= self.stamp;
            if is_old || !channel.keeps_last() {
                channel.subjects.kept.remove(&seq);
            }
        }
    }

    pub(super) fn skip_cancelled(&mut self, id: ChannelId) {
        for seq in std::mem::take(&mut self.channel(id).unwrap().subjects.withdrawn) {
            self.end_for_all(id, seq, Outcome::Skipped, None);
        }
        self.forget_in(id);
    }

    /// A late event is obsolete wherever the newer one is known to be selected.
    fn record_late(&mut self, id: ChannelId, (seq, subject): (Seq, SubjectKey), newer: Seq) {
        let channel = self.channels.get_mut(&id).unwrap();
        channel.subjects.earlier.insert(seq, subject);
        channel.subjects.late.insert(seq);
        for proxy in self.proxies.values_mut().filter(|proxy| proxy.channel == id) {
            let selects = if proxy.filter.is_set() {
                newer < proxy.filter.watermark && proxy.waits_for(newer)
            } else {
                proxy.start <= newer && channel.is_wanted(newer, proxy)
            };
            if selects && channel.can_supersede(newer) {
                proxy.obsolete.insert(seq);
            }
        }
    }

    /// The events that become obsolete when a consumer of the proxy settles `newer`.
    pub(super) fn superseded(&self, id: ProxyId, newer: Seq) -> Vec<Seq> {
        let proxy = &self.proxies[&id];
        let channel = &self.channels[&proxy.channel];
        let subject = channel.subjects.latest.get(&newer).or(channel.subjects.earlier.get(&newer));
        let subject = subject.filter(|_| proxy.waits_for(newer) && channel.can_supersede(newer));
        subject
            .into_iter()
            .flat_map(|subject| channel.events_of(*subject))
            .filter(|seq| *seq < newer)
            .collect()
    }

    pub(super) fn settle_by_consumer(&mut self, settle: &Settle) -> Answer {
        let id = settle.proxy;
        self.find(&Target::Proxy(id))?;
        let done = settle
            .parts
            .iter()
            .filter(|part| matches!(part.outcome, Outcome::Acked | Outcome::DeadLettered));
        let done = done.flat_map(|part| self.offered(id, &part.sequences));
        let superseded: Vec<Seq> = done.flat_map(|seq| self.superseded(id, seq)).collect();
        let reply = self.settle(settle)?;
        self.proxies.get_mut(&id).unwrap().obsolete.extend(superseded);
        Ok(reply)
    }

    pub(super) fn cancel_subject(
        &mut self,
        id: ChannelId,
        subject: SubjectKey,
        pending: bool,
    ) -> Answer {
        let channel = self.channels.get_mut(&id).ok_or(refuse(Code::UnknownChannel))?;
        if !channel.uses_subjects() {
            return Err(refuse(Code::BadRequest));
        }
        let latest = channel.latest(subject);
        let mut proxies: Vec<_> =
            self.proxies.values_mut().filter(|proxy| proxy.channel == id).collect();
        let mut starts = BTreeMap::new();
        for seq in channel.events_of(subject) {
            let is_meant = pending || channel.keeps_latest() || Some(seq) == latest;
            let is_awaited =
                proxies.iter().any(|proxy| proxy.waits_for(seq) && channel.is_wanted(seq, proxy));
            if is_meant && channel.withdraw(seq, self.stamp) {
                starts.insert(seq, channel.starts[&seq]);
            } else if pending && is_awaited && channel.subjects.cancelled.insert(seq) {
                starts.insert(seq, Timestamp(0));
                proxies.iter_mut().for_each(|proxy| proxy.obsolete.extend([seq]));
            }
        }
        let forgotten = latest.filter(|seq| channel.subjects.kept.remove(seq));
        self.skip_cancelled(id);
        Ok(Reply::Cancelled(Cancellation {
            cancelled: starts.keys().max().copied(),
            forgotten,
            deliverable_from: starts.into_values().min().unwrap_or_default(),
        }))
    }
}
