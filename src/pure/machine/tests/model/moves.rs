//! The reference model of a `dead_letter_channel`, and of the tasks that move events out of it.

use super::{Answer, Model, refuse};
use crate::machine::{DeadLetter, Reply, Target};
use crate::types::{
    ChannelId, Code, MoveSpec, MoveState, MoveTask, Name, Outcome, ProxyId, QosSetting, QueueName,
    Seq,
};

impl Model {
    pub fn queue_name(&self, id: ProxyId) -> QueueName {
        let proxy = &self.proxies[&id];
        QueueName::new(self.channels[&proxy.channel].name.clone(), proxy.name.clone())
    }

    fn queue(&self, name: &QueueName) -> Option<ProxyId> {
        self.proxies.keys().copied().find(|id| self.queue_name(*id) == *name)
    }

    fn ordinary_channel(&self, name: &Name) -> Option<ChannelId> {
        self.channels
            .iter()
            .find(|(_, channel)| channel.name == *name && channel.is_ordinary())
            .map(|(id, _)| *id)
    }

    /// The pending events of a proxy.
    pub fn backlog(&self, id: ProxyId) -> Vec<Seq> {
        let proxy = &self.proxies[&id];
        (1..self.channels[&proxy.channel].next_seq()).filter(|seq| proxy.waits_for(*seq)).collect()
    }

    pub(super) fn set_dead_letter_channel(
        &mut self,
        id: ProxyId,
        name: &Name,
        settings: &[QosSetting],
    ) -> Answer {
        let source = self.find(&Target::Proxy(id))?.0;
        if !self.channels[&source].is_ordinary()
            || self.ordinary_channel(name).is_none_or(|target| target == source)
        {
            return Err(refuse(Code::InvalidQos));
        }
        let reply = self.set_qos(&Target::Proxy(id), settings)?;
        self.proxies.get_mut(&id).unwrap().qos.set_dead_letter_channel(Some(name.clone()));
        Ok(reply)
    }

    /// Offers a letter to its proxy's `dead_letter_channel`, and returns whether that took it.
    pub(super) fn forward(&mut self, letter: &DeadLetter) -> bool {
        let name = self.proxies[&letter.proxy].qos.dead_letter_channel();
        let target = name.and_then(|name| self.ordinary_channel(name));
        let Some(target) = target.filter(|id| self.interested(*id)) else { return false };
        let appended = self.append_copy(letter.channel, letter.seq, target);
        if self.has_version_15
            && let Ok(seq) = appended
        {
            let queue = self.queue_name(letter.proxy);
            self.channels.get_mut(&target).unwrap().failed_in.insert(seq, queue);
        }
        self.trim(target);
        appended.is_ok()
    }

    pub(super) fn start_move(&mut self, channel: ChannelId, end: Seq, spec: &MoveSpec) -> Answer {
        if self.moves.iter().any(|task| task.channel == channel && task.spec == *spec) {
            return Ok(Reply::Done);
        }
        self.channel(channel)?;
        let source = self.queue(&spec.source).ok_or(refuse(Code::UnknownProxy))?;
        let mut targets = self.proxies.values().filter_map(|proxy| proxy.qos.dead_letter_channel());
        let collides = |task: &MoveTask| {
            let is_busy = task.state == MoveState::Running && task.spec.source == spec.source;
            task.channel == channel && (is_busy || task.spec.id == spec.id)
        };
        if !targets.any(|name| *name == spec.source.channel) || self.moves.iter().any(collides) {
            return Err(refuse(Code::BadRequest));
        }
        let total = self.backlog(source).len() as u64;
        self.moves.push(MoveTask::new(spec.clone(), channel, end, self.stamp, total));
        Ok(Reply::Done)
    }

    fn running_move(&self, channel: ChannelId, id: u64) -> Option<usize> {
        self.moves.iter().position(|other| {
            (other.channel, other.spec.id) == (channel, id) && other.state == MoveState::Running
        })
    }

    pub(super) fn cancel_move(&mut self, channel: ChannelId, id: u64) -> Reply {
        if let Some(i) = self.running_move(channel, id) {
            self.moves[i].state = MoveState::Cancelled;
        }
        Reply::Done
    }

    pub(super) fn advance_move(&mut self, channel: ChannelId, id: u64) -> Reply {
        if let Some(i) = self.running_move(channel, id).filter(|i| self.moves[*i].due <= self.stamp)
        {
            let mut task = self.moves[i].clone();
            task.state = self.move_all(&mut task).err().unwrap_or(MoveState::Completed);
            if task.spec.rate.is_some() || task.moved == self.moves[i].moved {
                task.due = self.stamp.plus_millis(1000);
            }
            self.moves[i] = task;
        }
        Reply::Done
    }

    /// The error is the state of a task that has events left.
    fn move_all(&mut self, task: &mut MoveTask) -> Result<(), MoveState> {
        let failed = || MoveState::Failed(String::new());
        let channel = self.channels.get(&task.channel).ok_or(MoveState::NoQueue)?.clone();
        let source = self.queue(&task.spec.source).ok_or(MoveState::NoQueue)?;
        if self.stamp > task.started.plus_millis(36 * 3_600_000) {
            return Err(failed());
        }
        let mut due = self.backlog(source);
        due.retain(|seq| *seq < task.end && channel.starts.get(seq) <= Some(&self.stamp));
        due.truncate(task.spec.rate.unwrap_or(1000) as usize);
        for seq in due {
            let name = task.spec.destination.as_ref().or(channel.failed_in.get(&seq));
            let name = name.ok_or(MoveState::NoProvenance)?;
            let proxy = self.queue(name).ok_or(MoveState::NoQueue)?;
            let target = self.ordinary_channel(&name.channel).ok_or_else(failed)?;
            let new = self
                .append_copy(task.channel, seq, target)
                .map_err(|why| if why.code.retryable() { MoveState::Running } else { failed() })?;
            self.end_for_all(target, new, Outcome::Skipped, Some(proxy));
            self.trim(target);
            self.purge(source, &[seq].into_iter().collect()).unwrap();
            self.forget();
            task.moved += 1;
        }
        if self.backlog(source).iter().any(|seq| *seq < task.end) {
            Err(MoveState::Running)
        } else {
            Ok(())
        }
    }
}
