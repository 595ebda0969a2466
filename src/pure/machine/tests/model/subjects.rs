//! The reference model of `on_same_subject`, `keep_last` and cancellations.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, ChannelModel, Model, refuse};
use crate::machine::{Cancellation, Reply, SubjectKey, Target};
use crate::types::{ChannelId, Code, Outcome, QosKey, QosSetting, Rejection, Seq, Timestamp};

pub const KEYS: [QosKey; 5] = [
    QosKey::ON_SAME_SUBJECT,
    QosKey::KEEP_LAST,
    QosKey::KEEP_LAST_AGE,
    QosKey::KEEP_LAST_BYTES,
    QosKey::MAX_SUBJECTS,
];
const KEEP_FIRST: u64 = 1;
const REPLACE: u64 = 2;

#[derive(Debug, Clone, Default)]
pub struct SubjectModel {
    /// The retained events that are the latest of their subjects.
    pub latest: BTreeMap<Seq, SubjectKey>,
    /// Those of them that `keep_last` retains.
    pub kept: BTreeSet<Seq>,
    pub cancelled: BTreeSet<Seq>,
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

    fn latest(&self, subject: SubjectKey) -> Option<Seq> {
        self.subjects.latest.iter().find(|(_, of)| **of == subject).map(|(seq, _)| *seq)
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
        let proxies = self.proxies.values().filter(|of| of.channel == id).map(|of| &of.qos);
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
        let seq = channel.latest(SubjectKey::read(event)?)?;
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
        let channel = self.channels.get_mut(&id).unwrap();
        if let Some(earlier) = channel.latest(subject) {
            if channel.setting(QosKey::ON_SAME_SUBJECT) == REPLACE
                && channel.starts[&earlier] > self.stamp
            {
                channel.subjects.cancelled.insert(earlier);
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
        for seq in self.channels[&id].subjects.cancelled.clone() {
            self.end_for_all(id, seq, Outcome::Skipped, None);
        }
        self.forget_in(id);
    }

    pub(super) fn cancel_subject(&mut self, id: ChannelId, subject: SubjectKey) -> Answer {
        let now = self.stamp;
        let channel = self.channel(id)?;
        if !channel.uses_subjects() {
            return Err(refuse(Code::BadRequest));
        }
        let latest = channel.latest(subject);
        let cancelled = latest
            .filter(|seq| channel.starts[seq] > now && channel.subjects.cancelled.insert(*seq));
        let forgotten = latest.filter(|seq| channel.subjects.kept.remove(seq));
        let deliverable_from = cancelled.map_or(Timestamp(0), |seq| channel.starts[&seq]);
        self.skip_cancelled(id);
        Ok(Reply::Cancelled(Cancellation { cancelled, forgotten, deliverable_from }))
    }
}
