//! Cancels and supersedes the events of a subject, and refuses the settings that contradict subjects.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::step::Answer;
use crate::machine::channel::subjects::{LateEvent, uses_subjects};
use crate::machine::rejections::unknown_channel;
use crate::machine::{
    Cancellation, Channel, Machine, Proxy, Reply, SubjectKey, Target, is_of_bridge,
};
use crate::types::{
    ChannelId, ChannelQos, Code, Name, Outcome, ProxyId, Qos, QosKey, QosSetting, Rejection, Seq,
    SeqRange, SeqRanges, Side, Timestamp, advice,
};

crate::machine::commands! { |machine, place|
    CancelSubject { channel, subject } => {
        run: machine.cancel_subject(*channel, *subject, false),
        since: 15, size: Small, page: None, protection: Ok(()),
        removes: Some(("subjects cancel", Removed::Events(*channel))), stores: [Hashes], best_effort: None,
    }
    CancelPending { channel, subject } => {
        run: machine.cancel_subject(*channel, *subject, true),
        since: 16, size: Small, page: None, protection: Ok(()),
        removes: Some(("subjects cancel", Removed::Events(*channel))), stores: [Hashes], best_effort: None,
    }
}

impl Machine {
    /// With `pending`, it also cancels the events that are due.
    fn cancel_subject(&mut self, id: ChannelId, subject: SubjectKey, pending: bool) -> Answer {
        let has_early_proxy = self.proxies(id).any(|proxy| !proxy.service().start_time_supported);
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        if !uses_subjects(channel.qos()) {
            let message = format!("channel '{}' does not record subjects", channel.name());
            return Err(Rejection::new(Code::BadRequest, message).hint(concat!(
                "set its on_same_subject or keep_last; for the events that it has already, run ",
                advice!(proxy_purge_some)
            )));
        }
        let channel = Arc::make_mut(channel);
        let latest = channel.slots.subjects.latest(subject);
        // The leader may not have skipped a superseded event yet, which must not take the place of the latest.
        let events: Vec<Seq> = if pending || channel.keeps_latest() {
            channel.slots.subjects.events(subject).collect()
        } else {
            latest.into_iter().collect()
        };
        let delayed = |seq| Some((seq, channel.cancel_if_delayed(seq, self.stamp)?));
        let mut cancelled: Vec<(Seq, Timestamp)> = events.into_iter().filter_map(delayed).collect();
        let forgotten = latest.filter(|seq| channel.forget_last(*seq));
        self.count_bytes(id);
        self.skip_cancelled(id);
        if pending {
            cancelled.extend(self.cancel_due(id, subject).map(|seq| (seq, Timestamp(0))));
        }
        if let Some(channel) = self.channels.get_mut(&id) {
            Arc::make_mut(channel).free_ids(cancelled.iter().map(|(seq, _)| SeqRange::one(*seq)));
        }
        let start = cancelled.iter().map(|(_, start)| *start).min();
        Ok(Reply::Cancelled(Cancellation {
            cancelled: cancelled.iter().map(|(seq, _)| *seq).max(),
            forgotten,
            deliverable_from: start.filter(|_| !has_early_proxy).unwrap_or(Timestamp(0)),
        }))
    }

    /// Cancels the pending events of a subject, which may be in flight, and those that wait for a first proxy.
    /// Returns the last of them.
    fn cancel_due(&mut self, id: ChannelId, subject: SubjectKey) -> Option<Seq> {
        let mut events: Vec<Seq> = self.pending_events(id, subject).collect();
        let channel = Arc::make_mut(self.channels.get_mut(&id)?);
        events.extend(
            channel.slots.subjects.events(subject).filter(|seq| channel.is_unclaimed(*seq)),
        );
        events.sort_unstable();
        events.dedup();
        events.retain(|seq| !channel.is_cancelled(*seq));
        events.iter().for_each(|seq| channel.slots.subjects.cancel(*seq));
        channel.free_ids(events.iter().map(|seq| SeqRange::one(*seq)));
        let proxies: Vec<ProxyId> = self.proxies(id).map(Proxy::id).collect();
        for proxy in proxies {
            events.iter().for_each(|seq| self.make_obsolete(proxy, *seq));
            self.skip_spent(proxy, &events);
        }
        events.pop()
    }

    /// Skips the spent jobs among cancelled events. The leader would not, because it takes them for settled.
    fn skip_spent(&mut self, id: ProxyId, cancelled: &[Seq]) {
        let Some(proxy) = self.proxy(id) else { return };
        let spent: SeqRanges =
            cancelled.iter().copied().filter(|seq| proxy.spent.contains(*seq)).collect();
        if !spent.is_empty() {
            // The proxy exists, so this cannot be refused.
            let _ = self.purge(id, &spent);
        }
    }

    fn make_obsolete(&mut self, id: ProxyId, seq: Seq) {
        if self.is_live(id, seq)
            && let Some(proxy) = self.proxies.get_mut(&id)
        {
            Arc::make_mut(proxy).obsolete.insert(seq);
            self.touched.insert(proxy.channel());
        }
    }

    /// Marks the events that are superseded by those which a consumer is about to settle.
    pub(super) fn supersede(&mut self, id: ProxyId, settled: &SeqRanges) {
        let channel = self.proxy(id).and_then(|proxy| self.channel(proxy.channel()));
        if !channel.is_some_and(Channel::keeps_latest) {
            return;
        }
        let mut superseded = BTreeSet::new();
        for range in settled.iter() {
            let mut from = range.first;
            while let Some(newer) = self.next_live(id, from).filter(|seq| *seq <= range.last) {
                for seq in self.superseded_by(id, newer) {
                    if !superseded.insert(seq) {
                        break;
                    }
                }
                from = newer + 1;
            }
        }
        superseded.into_iter().for_each(|seq| self.make_obsolete(id, seq));
    }

    /// Marks a superseded event at the proxies that are known to select the newer one.
    fn supersede_late(&mut self, id: ChannelId, late: &LateEvent) {
        let selects = |proxy: &&Proxy| match proxy.content_filter() {
            Some(filter) => late.newer < filter.watermark && self.is_live(proxy.id(), late.newer),
            None => {
                proxy.start_seq() <= late.newer
                    && proxy.selection.interest.wants(late.newer_type.borrow())
            }
        };
        let consumers = self.proxies(id).filter(|proxy| !is_of_bridge(proxy.name()));
        let proxies: Vec<ProxyId> = consumers.filter(selects).map(Proxy::id).collect();
        proxies.into_iter().for_each(|proxy| self.make_obsolete(proxy, late.seq));
    }

    /// Settles the events that this command has cancelled or replaced as `skipped`. Every command that
    /// appends events calls it.
    pub(super) fn skip_cancelled(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let channel = Arc::make_mut(channel);
        let cancelled = channel.take_cancelled();
        channel.take_late().iter().for_each(|late| self.supersede_late(id, late));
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
