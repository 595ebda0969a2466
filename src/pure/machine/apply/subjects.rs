//! Cancels the event of a subject, and refuses the settings that contradict subjects.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::channel::subjects::uses_subjects;
use crate::machine::rejections::unknown_channel;
use crate::machine::{Cancellation, Channel, Machine, Reply, SubjectKey, Target, is_of_bridge};
use crate::types::{
    ChannelId, ChannelQos, Code, Name, Outcome, Qos, QosKey, QosSetting, Rejection, Side, Timestamp,
};

impl Machine {
    pub(super) fn cancel_subject(&mut self, id: ChannelId, subject: SubjectKey) -> Answer {
        let has_early_proxy = self.proxies(id).any(|proxy| !proxy.service().start_time_supported);
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        if !uses_subjects(channel.qos()) {
            let message = format!("channel '{}' does not record subjects", channel.name());
            return Err(Rejection::new(Code::BadRequest, message).hint(
                "set its on_same_subject or keep_last; `aqueduct proxy purge --filter` removes earlier events",
            ));
        }
        let channel = Arc::make_mut(channel);
        let latest = channel.slots.subjects.latest(subject);
        let start = latest.and_then(|seq| channel.cancel_if_delayed(seq, self.stamp));
        let forgotten = latest.filter(|seq| channel.forget_last(*seq));
        self.skip_cancelled(id);
        Ok(Reply::Cancelled(Cancellation {
            cancelled: start.and(latest),
            forgotten,
            deliverable_from: start.filter(|_| !has_early_proxy).unwrap_or(Timestamp(0)),
        }))
    }

    /// Settles the events that this command has cancelled or replaced as `skipped`. Every command that
    /// appends events calls it.
    pub(super) fn skip_cancelled(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let cancelled = Arc::make_mut(channel).take_cancelled();
        if !cancelled.is_empty() {
            self.skip(id, &cancelled, Outcome::Skipped, |_| true);
            self.touched.insert(id);
        }
    }

    /// Refuses a change in channel `id` after which it has subjects, and a setting that contradicts them.
    pub(super) fn check_subject_settings(
        &self,
        id: ChannelId,
        target: &Target,
        changes: &[QosSetting],
    ) -> Result<(), Rejection> {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        match target {
            Target::Channel(_) => {
                let mut qos = channel.qos().clone();
                qos.apply(changes);
                check_channel_qos(channel.name(), &qos)?;
                for (name, admin) in channel.admins.iter(Side::Consumer) {
                    check_start_times(&qos, "admin", &name, &admin.qos)?;
                }
                self.proxies(id)
                    .try_for_each(|proxy| check_proxy_qos(&qos, proxy.name(), proxy.qos()))
            }
            Target::Admin(_, _, name) => {
                check_start_times(channel.qos(), "admin", name, &changes.iter().copied().collect())
            }
            Target::Proxy(proxy) => self.proxy(*proxy).map_or(Ok(()), |proxy| {
                check_proxy_qos(channel.qos(), proxy.name(), &changes.iter().copied().collect())
            }),
            Target::Lane(_) => Ok(()),
        }
    }
}

/// Refuses a channel's own QoS if it has subjects, and a setting that contradicts them.
pub(super) fn check_channel_qos(name: &Name, qos: &Qos) -> Result<(), Rejection> {
    if uses_subjects(qos) && ChannelQos::new(qos).best_effort {
        let message =
            format!("best-effort channel '{name}' cannot have on_same_subject or keep_last");
        return Err(Rejection::new(Code::InvalidQos, message).hint("use a persistent channel"));
    }
    check_start_times(qos, "channel", name, qos)
}

/// A bridge may take events early, because the other cluster keeps their start times.
pub(super) fn check_proxy_qos(channel: &Qos, name: &Name, qos: &Qos) -> Result<(), Rejection> {
    if is_of_bridge(name) { Ok(()) } else { check_start_times(channel, "proxy", name, qos) }
}

/// Refuses `start_time_supported=false` in a channel with subjects: a cancellation would come too late.
pub(super) fn check_start_times(
    channel: &Qos,
    kind: &str,
    name: &Name,
    qos: &Qos,
) -> Result<(), Rejection> {
    if !uses_subjects(channel) || qos.value(QosKey::START_TIME_SUPPORTED) != Some(0) {
        return Ok(());
    }
    let message = format!(
        "start_time_supported=false of {kind} '{name}' contradicts on_same_subject and keep_last: a \
         delayed event would be delivered before it can be cancelled"
    );
    Err(Rejection::new(Code::InvalidQos, message).hint("leave start_time_supported unset"))
}

/// The rejection for a channel whose `property` has reached its value `max`.
pub(super) fn subjects_full(channel: &Channel, property: QosKey, max: u64) -> Rejection {
    let message = format!("channel '{}' has reached its {property} of {max}", channel.name());
    let other = if channel.keeps_last() { "set keep_last_age" } else { "wait for the consumers" };
    Rejection::new(Code::ChannelFull, message)
        .hint(format!("raise {property}, cancel subjects, or {other}"))
}
