//! Applies a batch: runs its commands in order and produces one reply for each. The submodules
//! implement the commands, and begin with a table of their facts.

mod access_keys;
mod append;
mod begin_level_19;
mod bridge_updates;
mod bridges;
mod cron;
mod dead_letter_channel;
mod dead_letters;
mod define;
mod erase;
mod exclusive;
mod expect;
mod failure_texts;
mod filter;
mod hosts;
mod ids;
mod inactivity;
mod job_history;
mod labels;
mod lanes;
mod loops;
mod member_clusters;
mod moves;
mod pages;
mod protection;
mod publish;
mod qos;
mod quotas;
mod redefine;
mod restricted_lanes;
mod revise;
mod seek;
mod settle;
mod spent_jobs;
pub(super) mod step;
mod subjects;
mod subscribe;
mod system;
mod transact;
mod users;
mod webhooks;

use super::{Batch, Command, Machine, Reply};
use crate::types::{Code, Rejection, Tenure};
use step::{Answer, LogPosition};

crate::machine::commands! { |machine, place|
    BeginTenure { .. } => {
        run: machine.begin_tenure(place),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    Checkpoint {} => {
        run: Ok(Reply::Checkpoint { index: place.index, hash: machine.hash() }),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BeginProtocol14 {} => {
        run: Ok(Reply::Done),
        since: 14, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BeginProtocol15 {} => {
        run: Ok(Reply::Done),
        since: 15, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BeginProtocol16 {} => {
        run: Ok(Reply::Done),
        since: 16, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BeginProtocol17 {} => {
        run: Ok(Reply::Done),
        since: 17, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BeginProtocol18 {} => {
        run: Ok(Reply::Done),
        since: 18, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    BeginProtocol19 {} => {
        run: Ok(Reply::Done),
        since: 19, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    /// Applies the entry at `index`; one reply per command.
    ///
    /// A batch whose first command begins a tenure makes `index` the tenure. Any other batch that
    /// names another tenure than the current one is refused whole.
    pub fn apply_batch(&mut self, index: u64, batch: &Batch) -> Vec<Reply> {
        self.applied = index;
        self.touched.clear();
        if matches!(batch.commands.first(), Some(Command::BeginTenure { .. })) {
            self.tenure = Tenure(index);
        } else if batch.tenure != self.tenure {
            let refusal = tenure_lost(batch.tenure, self.tenure);
            return batch.commands.iter().map(|_| Reply::Rejected(refusal.clone())).collect();
        }
        self.transaction_ids.sweep(self.stamp, batch.stamp);
        self.stamp = self.stamp.max(batch.stamp);
        let mut place = LogPosition { index, command: 0, event: 0 };
        let mut replies = Vec::with_capacity(batch.commands.len());
        for command in &batch.commands {
            let answer = self.check_pages(command).and_then(|()| self.run(place, command));
            replies.push(answer.unwrap_or_else(Reply::Rejected));
            place.command = place.command.saturating_add(1);
            for publish in command.publishes() {
                place.event = place.event.saturating_add(publish.count);
            }
        }
        self.make_letters_of_spent_jobs();
        self.trim_to_quotas();
        replies
    }

    /// Runs a command that is in no log, on the state that a restore or a recovery is about to write.
    pub(super) fn run_offline(&mut self, command: &Command) -> Answer {
        self.run(LogPosition { index: self.applied, command: 0, event: 0 }, command)
    }

    /// Runs a command, unless a rule that holds for several kinds of commands refuses it.
    fn run(&mut self, place: LogPosition, command: &Command) -> Answer {
        self.check_protection(command)?;
        let with_texts = self.failure_texts_at_stake(command);
        let reply = self.step_under_quotas(place, command)?;
        self.delete_failure_texts(with_texts);
        self.raise_level(command.level());
        Ok(reply)
    }

    /// Runs a command, and counts the bytes of the channels that it has changed.
    fn step_under_quotas(&mut self, place: LogPosition, command: &Command) -> Answer {
        if !self.has_quotas() {
            return command.handler().run(command, self, place);
        }
        let earlier = self.take_touched();
        let answer = command.handler().run(command, self, place);
        for id in std::mem::replace(&mut self.touched, earlier) {
            self.count_bytes(id);
            self.touched.insert(id);
        }
        if let Ok(Reply::ChannelCreated { channel }) = &answer {
            self.remove_spare_dead_letter_channels(*channel);
        }
        answer
    }

    fn begin_tenure(&self, place: LogPosition) -> Answer {
        if place.command > 0 {
            let message = "a tenure begins only with the first command of an entry";
            return Err(Rejection::new(Code::BadRequest, message));
        }
        Ok(Reply::TenureBegun { tenure: self.tenure })
    }
}

fn tenure_lost(proposed: Tenure, current: Tenure) -> Rejection {
    let message = format!(
        "the leader changed at log entry {current}; the request was for the leader since entry \
         {proposed}"
    );
    Rejection::new(Code::TenureLost, message)
        .hint("the request had no effect; send it again to the current leader")
}
