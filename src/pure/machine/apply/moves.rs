//! Move tasks, which replay the events of a `dead_letter_channel`.
//!
//! A step appends events to their destinations, settles them at the source and counts them, all in one
//! command. So a change of leader neither loses nor repeats an event.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::publish::limit_rejection;
use super::step::Answer;
use crate::machine::capacity::{MOVE_TASKS_RUNNING_MAX, commonest_prefix};
use crate::machine::rejections::{unknown_channel, unknown_proxy};
use crate::machine::state_hash::{self, HashKind};
use crate::machine::{Channel, Machine, Proxy, Reply};
use crate::types::limits::DEAD_LETTERS_PER_COMMAND_MAX;
use crate::types::{
    ChannelId, Code, MoveSpec, MoveState, MoveTask, Name, Provenance, ProxyId, QueueName,
    Rejection, Seq, SeqRanges, Timestamp,
};

crate::machine::commands! { |machine, place|
    StartMove { channel, end, spec } => {
        run: machine.start_move(*channel, *end, spec),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    AdvanceMove { channel, id } => {
        run: machine.advance_move(*channel, *id),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [Copies], best_effort: None,
    }
    CancelMove { channel, id } => {
        run: machine.cancel_move(*channel, *id),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// Move tasks that a cluster remembers. Beyond that it forgets the oldest that has ended.
const MOVE_TASKS_MAX: usize = 1000;
/// Hours after which a move task fails.
const MOVE_TASK_HOURS_MAX: u64 = 36;
/// The most events that a step looks at: more than an SQS queue can have in flight.
pub(super) const VISITS_MAX: usize = 70_000;

fn is_running(task: &MoveTask) -> bool {
    task.state == MoveState::Running
}

impl Machine {
    /// The move tasks of a proxy, newest first.
    pub fn move_tasks_of(&self, channel: ChannelId, proxy: &Name) -> Vec<MoveTask> {
        let is_own = |task: &&MoveTask| task.channel == channel && task.spec.source.proxy == *proxy;
        self.move_tasks.iter().rev().filter(is_own).cloned().collect()
    }

    /// The tasks whose next step is due.
    pub fn due_move_tasks(&self, now: Timestamp) -> Vec<MoveTask> {
        let due = self.move_tasks.iter().filter(|task| is_running(task) && task.due <= now);
        due.cloned().collect()
    }

    /// The source and the end of each task that runs.
    pub(super) fn running_moves(&self) -> impl Iterator<Item = (ProxyId, Seq)> {
        let running = self.move_tasks.iter().filter(|task| is_running(task));
        running.filter_map(|task| Some((self.queue(&task.spec.source)?.1.id(), task.end)))
    }

    /// Their part of the state hash; 0 while there are none.
    pub(in crate::machine) fn move_tasks_hash(&self) -> u64 {
        let tasks = self.move_tasks.iter().enumerate();
        tasks.map(|task| state_hash::of_value(HashKind::MoveTask, &task)).fold(0, u64::wrapping_add)
    }

    fn start_move(&mut self, channel: ChannelId, end: Seq, spec: &MoveSpec) -> Answer {
        let own = self.move_tasks_of(channel, &spec.source.proxy);
        if own.iter().any(|task| task.spec == *spec) {
            return Ok(Reply::Done);
        }
        self.channel(channel).ok_or_else(unknown_channel)?;
        let (_, proxy) = self.queue(&spec.source).ok_or_else(unknown_proxy)?;
        let refuse =
            |message: &str, hint: &str| Err(Rejection::new(Code::BadRequest, message).hint(hint));
        if !self
            .all_proxies()
            .any(|proxy| proxy.qos.dead_letter_channel() == Some(&spec.source.channel))
        {
            return refuse(
                "the source is no dead-letter queue",
                "name the target of a redrive policy",
            );
        }
        if own.iter().any(is_running) {
            return refuse("the source has a running move task", "wait for its end, or cancel it");
        }
        if self.move_tasks.iter().filter(|task| is_running(task)).count() >= MOVE_TASKS_RUNNING_MAX
        {
            let most = commonest_prefix(self.moving_channels());
            let message = format!(
                "{MOVE_TASKS_RUNNING_MAX} move tasks are running, which is the limit{most}"
            );
            return refuse(&message, "wait for the end of one");
        }
        if self.move_task_index(channel, spec.id).is_some() {
            return refuse("another move task has this id", "give each request an id of its own");
        }
        let task = MoveTask::new(spec.clone(), channel, end, self.stamp, self.pending(proxy));
        let tasks = Arc::make_mut(&mut self.move_tasks);
        if tasks.len() >= MOVE_TASKS_MAX
            && let Some(oldest) = tasks.iter().position(|task| !is_running(task))
        {
            tasks.remove(oldest);
        }
        tasks.push(task);
        Ok(Reply::Done)
    }

    fn cancel_move(&mut self, channel: ChannelId, id: u64) -> Answer {
        let index = self.move_task_index(channel, id);
        if let Some(index) = index.filter(|index| is_running(&self.move_tasks[*index])) {
            Arc::make_mut(&mut self.move_tasks)[index].state = MoveState::Cancelled;
        }
        Ok(Reply::Done)
    }

    fn advance_move(&mut self, channel: ChannelId, id: u64) -> Answer {
        let Some(index) = self.move_task_index(channel, id) else { return Ok(Reply::Done) };
        let mut task = self.move_tasks[index].clone();
        if is_running(&task) && task.due <= self.stamp {
            let before = task.moved;
            task.state = self.move_some(&mut task);
            if task.spec.rate.is_some() || task.moved == before {
                task.due = self.stamp.plus_millis(1000);
            }
            Arc::make_mut(&mut self.move_tasks)[index] = task;
        }
        Ok(Reply::Done)
    }

    fn move_task_index(&self, channel: ChannelId, id: u64) -> Option<usize> {
        self.move_tasks.iter().position(|task| task.channel == channel && task.spec.id == id)
    }

    fn queue(&self, name: &QueueName) -> Option<(&Channel, &Proxy)> {
        let channel = self.channel_by_name(&name.channel)?;
        Some((channel, self.proxy(channel.proxy(&name.proxy)?)?))
    }

    /// Makes one step, and returns the task's new state.
    fn move_some(&mut self, task: &mut MoveTask) -> MoveState {
        let source =
            self.queue(&task.spec.source).filter(|(channel, _)| channel.id() == task.channel);
        let Some((channel, proxy)) = source else { return MoveState::NoQueue };
        if self.stamp > task.started.plus_millis(MOVE_TASK_HOURS_MAX * 3_600_000) {
            return MoveState::Failed(format!("it has not ended in {MOVE_TASK_HOURS_MAX} hours"));
        }
        let source = proxy.id();
        let events = movable(task, channel, proxy, self.stamp);
        for seq in events {
            if let Err(state) = self.append_moved(task, seq) {
                return state;
            }
            if self.purge(source, &SeqRanges::from_iter([seq])).is_err() {
                return MoveState::NoQueue;
            }
            task.moved += 1;
        }
        let has_more = self.next_unsettled(source, 1).is_some_and(|seq| seq < task.end);
        if has_more { MoveState::Running } else { MoveState::Completed }
    }

    /// Appends an event to its destination. The error is the task's new state: it waits for room.
    fn append_moved(&mut self, task: &MoveTask, seq: Seq) -> Result<(), MoveState> {
        let source = self.channel(task.channel).ok_or(MoveState::NoQueue)?;
        let slot = source.slot(seq).ok_or(MoveState::NoQueue)?;
        if slot.is_erased() {
            return Ok(());
        }
        let kind = source.type_of(&slot);
        let failed_in = source.provenance(seq).and_then(|past| past.failed_in.as_ref());
        let name = task.spec.destination.as_ref().or(failed_in).ok_or(MoveState::NoProvenance)?;
        let (target, proxy) = self.queue(name).ok_or(MoveState::NoQueue)?;
        if !target.is_ordinary() {
            let why = "is best effort, or only the cluster writes to it";
            return Err(MoveState::Failed(format!("channel '{}' {why}", name.channel)));
        }
        let id = target.id();
        if !self.quota_accounts.is_within(task.channel, id)
            && self.quota_accounts.ceiling(id, &[task.channel]).room(target) == 0
        {
            return Err(MoveState::Running);
        }
        let proxy = proxy.id();
        let sent = self.stamp;
        let target = Arc::make_mut(self.channels.get_mut(&id).ok_or(MoveState::NoQueue)?);
        let appended = target.append_replayed((&slot, kind.borrow()), None, sent);
        let new = appended.map_err(|exceeded| {
            let why = limit_rejection(target, exceeded);
            if why.code.retryable() { MoveState::Running } else { MoveState::Failed(why.message) }
        })?;
        target.record_provenance(new, Provenance::new(None, sent, 0, true));
        self.settle_replayed(id, Some(proxy), &SeqRanges::from_iter([new]));
        Ok(())
    }
}

/// The events of a task's next step, oldest first. One that is leased or has not started is left for a
/// later step, and in an ordered proxy so are the later events of its key. The step ends before a sealed event.
fn movable(task: &MoveTask, channel: &Channel, proxy: &Proxy, now: Timestamp) -> Vec<Seq> {
    let mut waiting_keys = BTreeSet::new();
    let is_free = |seq: &Seq| {
        let Some(slot) = channel.slot(*seq) else { return false };
        let holder = proxy.leases().get(*seq).and_then(|record| record.holder);
        let is_leased =
            holder.is_some_and(|holder| holder.until == Timestamp(0) || holder.until > now);
        let waits = is_leased || slot.mark.start > now;
        if waits && proxy.service().by_key && !slot.order_key.is_none() {
            waiting_keys.insert(slot.order_key.0);
        }
        !waits && !waiting_keys.contains(&slot.order_key.0)
    };
    let count = task.spec.rate.unwrap_or(u64::MAX).clamp(1, DEAD_LETTERS_PER_COMMAND_MAX);
    let ranges = proxy.settled.unsettled(proxy.start_seq(), task.end.saturating_sub(1));
    let pending = ranges.flat_map(|range| range.first..=range.last);
    let in_memory = pending.take(VISITS_MAX).take_while(|seq| !channel.is_sealed(*seq));
    in_memory.filter(is_free).take(count as usize).collect()
}
