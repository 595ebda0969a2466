//! What `loss_protection` refuses: each loss in a forecast, and each stricter limit even if no event has reached
//! it yet.

use super::causes::Subject;
use super::proxies::Consumer;
use super::{Trial, is_stricter};
use crate::machine::{Channel, Lane, Machine, QuotaAccount};
use crate::types::{
    Code, ExpectedLoss, LossKind, Name, Qos, QosKey, Rejection, Side, advice, limits,
};

const PROTECTIONS: [QosKey; 2] = [QosKey::LOSS_PROTECTION, QosKey::DELETION_PROTECTION];

impl Trial {
    /// A loss for each protection that the changes lift.
    pub(super) fn lifted_protections(&self) -> Vec<ExpectedLoss> {
        let mut losses = Vec::new();
        for old in self.before.channels().filter(|old| self.causes.steps_in(old.id()) > 0) {
            let Some(new) = self.after.channel(old.id()) else { continue };
            let is_lifted = |key: &QosKey| key.resolve(&[old.qos()]) > key.resolve(&[new.qos()]);
            for key in PROTECTIONS.into_iter().filter(is_lifted) {
                let name = old.name();
                let message = format!(
                    "this lifts the {key} of channel '{name}', so that later commands can delete its events"
                );
                let step = self.causes.step(&[Subject::Channel(old.id())]);
                let place = (Some(name), None);
                losses.push(ExpectedLoss::described(LossKind::Protection, place, message, step));
            }
        }
        losses
    }

    /// The first step that a protected channel forbids, and the reason.
    pub(super) fn refusal_of_protection(&self) -> Option<(usize, Rejection)> {
        for (id, (step, is_alone)) in &self.unprotected {
            if !is_alone || self.causes.steps_in(*id) > 1 {
                let why = "turning that off takes a request of its own";
                return Some((*step, refusal(self.before.channel(*id)?, why)));
            }
        }
        let mut losses = self.effects.forecast.losses.iter();
        let mut protected = self.before.channels().filter(|channel| channel.has_loss_protection());
        losses.find_map(|loss| self.refusal_of_loss(loss)).or_else(|| {
            protected.find_map(|old| {
                let (step, limit) = self.stricter_limit(old)?;
                Some((step, refusal(old, &format!("{limit} would lose later events"))))
            })
        })
    }

    fn refusal_of_loss(&self, loss: &ExpectedLoss) -> Option<(usize, Rejection)> {
        let name = loss.channel.as_ref().filter(|_| loss.events != Some(0))?;
        let origin = name.as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX);
        let of_attempts = self.before.channel_by_name(name).and_then(Channel::attempts_origin);
        let names =
            [Some(name.clone()), origin.map(|origin| Name::made(origin.into())), of_attempts];
        let mut channels =
            names.iter().flatten().filter_map(|name| self.before.channel_by_name(name));
        let channel = channels.find(|channel| channel.has_loss_protection())?;
        // Without the protection, idle proxies expire again.
        if self.unprotected.get(&channel.id()).is_some_and(|(step, _)| *step == loss.step) {
            return None;
        }
        let is_named = self.causes.steps_in(channel.id()) > 0
            || self
                .before
                .channel_by_name(name)
                .is_some_and(|of| self.causes.steps_in(of.id()) > 0);
        if is_named || self.causes.has_cluster_wide_step() {
            return Some((loss.step, refusal(channel, &loss.message)));
        }
        // The author of a change in one channel may not be allowed to see the others.
        let message =
            "this would delete events of a channel that shares the quota, and has loss_protection";
        let hint = "ask an operator to raise the quota";
        Some((loss.step, Rejection::new(Code::NotAllowed, message).hint(hint)))
    }

    fn shortens_lane_timeout(&self, channel: &Channel) -> bool {
        let timeout = |lane: &Lane| QosKey::TIMEOUT.resolve(&[lane.qos()]).unsigned_abs();
        self.before.lanes_of(channel.id()).any(|old| {
            self.after.lane(old.id()).is_some_and(|new| is_stricter(timeout(old), timeout(new)))
        })
    }

    /// The step that makes a limit on a channel's events stricter, and that limit in words.
    fn stricter_limit(&self, old: &Channel) -> Option<(usize, String)> {
        let new = self.after.channel(old.id())?;
        if let Some(quota) =
            self.after.quotas_of(old.id()).find(|new| is_stricter_quota(&self.before, new))
        {
            let step = self.causes.step(&[Subject::Quota]);
            return Some((step, format!("the max_bytes of quota '{}'", quota.name)));
        }
        if self.causes.steps_in(old.id()) == 0 && !self.causes.has_cluster_wide_step() {
            return None;
        }
        let of_lanes = || self.shortens_lane_timeout(old).then_some(QosKey::TIMEOUT);
        if let Some(key) = stricter_property(old, new).or_else(of_lanes) {
            let step = self.causes.step(&[Subject::Channel(old.id())]);
            return Some((step, format!("a stricter {key}")));
        }
        self.before.proxies(old.id()).filter(|proxy| !proxy.name().is_own()).find_map(|proxy| {
            let successor = self.after.proxy(new.proxy(proxy.name())?)?;
            let was = Consumer { machine: &self.before, channel: old, proxy };
            let is = Consumer { machine: &self.after, channel: new, proxy: successor };
            let limit = is.stricter_limit(was)?;
            Some((self.causes.step_of_proxy(proxy), format!("{limit} at proxy '{}'", proxy.name())))
        })
    }
}

/// Whether a quota limits the bytes of its channels more than it did in `before`.
pub(super) fn is_stricter_quota(before: &Machine, quota: &QuotaAccount) -> bool {
    let Some(new) = quota.spec.max_bytes else { return false };
    before.quota(&quota.name).is_none_or(|old| {
        !old.channels.includes(&quota.spec.channels) || old.max_bytes.is_none_or(|old| new < old)
    })
}

/// A property of the channel or of an admin that lets fewer events stay than before.
fn stricter_property(old: &Channel, new: &Channel) -> Option<QosKey> {
    let tightens = |key: QosKey, old: &[&Qos], new: &[&Qos]| {
        is_stricter(key.resolve(old).unsigned_abs(), key.resolve(new).unsigned_abs())
    };
    let of_channel = |key| (key, tightens(key, &[old.qos()], &[new.qos()]));
    let of_admins = |side, key| {
        let is_stricter = old.admins().iter(side).any(|(name, was)| {
            let is = new.admins().get(side, &name);
            is.is_some_and(|is| tightens(key, &[&was.qos, old.qos()], &[&is.qos, new.qos()]))
        });
        (key, is_stricter)
    };
    let retention = |channel: &Channel| QosKey::RETENTION.resolve(&[channel.qos()]);
    let of_history = |key| if retention(old) == retention(new) { key } else { QosKey::RETENTION };
    let (was, is) = (old.admission().history, new.admission().history);
    let replaces_more = new.replaces_subjects()
        && (!old.replaces_subjects() || new.keeps_latest() != old.keeps_latest());
    let (old_letters, letters) = (old.pushing_letter_limit(), new.pushing_letter_limit());
    let changes = [
        (of_history(QosKey::HISTORY_EVENTS), is.events < was.events),
        (of_history(QosKey::HISTORY_BYTES), is.bytes < was.bytes),
        (of_history(QosKey::HISTORY_AGE), is_stricter(was.age_ms, is.age_ms)),
        (QosKey::MAX_QUEUE_LENGTH, is_stricter(old.discard_limit(), new.discard_limit())),
        (QosKey::KEEP_LAST, old.keeps_last() && !new.keeps_last()),
        (QosKey::KEEP_LAST_AGE, old.keeps_last() && of_channel(QosKey::KEEP_LAST_AGE).1),
        (QosKey::ON_SAME_SUBJECT, replaces_more),
        (QosKey::EVENT_RELIABILITY, new.admission().best_effort && !old.admission().best_effort),
        of_admins(Side::Supplier, QosKey::TIMEOUT),
        of_admins(Side::Consumer, QosKey::TIMEOUT),
        of_admins(Side::Consumer, QosKey::MAX_EVENTS_PER_CONSUMER),
        of_channel(QosKey::TIMEOUT),
        of_channel(QosKey::MAX_EVENTS_PER_CONSUMER),
        (QosKey::MAX_DEAD_LETTERS, letters.events < old_letters.events),
        (QosKey::MAX_DEAD_LETTER_BYTES, letters.bytes < old_letters.bytes),
    ];
    changes.into_iter().find(|(_, is_stricter)| *is_stricter).map(|(key, _)| key)
}

fn refusal(channel: &Channel, why: &str) -> Rejection {
    let name = channel.name();
    let message = format!("channel '{name}' has loss_protection, and {why}");
    let lift = advice!(unprotect, name, QosKey::LOSS_PROTECTION);
    Rejection::new(Code::NotAllowed, message).hint(format!("if you mean it, first run {lift}"))
}
