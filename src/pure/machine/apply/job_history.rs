//! The property `job_history`: the channel `NAME.attempts`, and the command that appends to it.
//!
//! That channel exists exactly while its origin has the property. It has the property itself, which no other
//! channel with such a name can get, and so it needs no state of its own.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::{Channel, Machine, Publish, Reply, events};
use crate::types::unstable::is_attempts;
use crate::types::{
    ChannelId, Code, LaneQos, Name, PayloadKey, Qos, QosKey, Rejection, Seq, Side, limits,
};

crate::machine::commands! { |machine, place|
    NoteAttempts { notes, jobs } => {
        run: machine.note_attempts(place.payload_key(), notes, jobs),
        since: 19, size: About(notes.iter().map(|block| block.events.len()).sum()), page: None, protection: Ok(()),
        removes: None, stores: [Events(*notes)], best_effort: None,
    }
}

impl Channel {
    /// Whether it has the attempts of another channel's jobs. Only the machine makes such a channel.
    pub fn is_attempts(&self) -> bool {
        is_attempts(self.name(), &self.qos)
    }

    /// Whether it has `job_history`, and is of a kind to which that applies.
    pub fn has_job_history(&self) -> bool {
        has_property(&self.qos) && self.is_ordinary()
    }

    /// The name of the channel whose attempts it has, if it has any.
    pub fn attempts_origin(&self) -> Option<Name> {
        let origin = self.name().as_str().strip_suffix(limits::ATTEMPTS_SUFFIX);
        origin.filter(|_| self.is_attempts()).map(|name| Name::made(name.into()))
    }

    /// The properties of its channel of attempts, which keeps them for as long as this one keeps its events.
    fn qos_of_attempts(&self) -> Qos {
        let bytes = if self.has_chosen_history() {
            limits::JOB_HISTORY_BYTES_MAX
        } else {
            limits::HISTORY_BYTES
        };
        let age_ms = i64::try_from(self.admission().history.age_ms).ok().filter(|ms| *ms > 0);
        let mut qos = Qos::default();
        qos.apply(&[
            (QosKey::JOB_HISTORY, Some(1)),
            (QosKey::HISTORY_BYTES, Some(bytes as i64)),
            (QosKey::HISTORY_AGE, age_ms),
        ]);
        qos
    }
}

fn has_property(qos: &Qos) -> bool {
    qos.value(QosKey::JOB_HISTORY) == Some(1)
}

/// Refuses every use of a channel of attempts but reading it.
pub(super) fn check_not_attempts(channel: &Channel) -> Result<(), Rejection> {
    let Some(origin) = channel.attempts_origin() else { return Ok(()) };
    let message = format!(
        "channel '{}' has the job history of '{origin}', and can only be listed",
        channel.name()
    );
    Err(Rejection::new(Code::NotAllowed, message)
        .hint(format!("it follows job_history and retention of '{origin}'")))
}

impl Machine {
    /// The channel with the attempts of this one's jobs.
    pub fn attempts_of(&self, origin: &Name) -> Option<&Channel> {
        self.channel_by_name(&origin.attempts()).filter(|channel| channel.is_attempts())
    }

    /// Refuses `job_history` for a channel that cannot get a channel of attempts.
    pub(super) fn check_job_history(&self, name: &Name, asked: &Qos) -> Result<(), Rejection> {
        if !has_property(asked) || self.attempts_of(name).is_some() {
            return Ok(());
        }
        let (attempts, suffix) = (name.attempts(), limits::ATTEMPTS_SUFFIX);
        let (why, hint) = if name.as_str().ends_with(suffix) {
            (format!("its name ends in '{suffix}'"), "use a channel with another name")
        } else if attempts.as_str().len() > limits::NAME_BYTES_MAX {
            (format!("its name is too long to add '{suffix}'"), "use a channel with a shorter name")
        } else if self.names.contains_key(&attempts) {
            let why = format!("it needs the name '{attempts}', which another channel has");
            (why, "remove that channel, or give these jobs a channel with another name")
        } else if self.counted_channels() + 1 >= limits::CHANNELS_MAX {
            (
                "the cluster has no room for a further channel".into(),
                "delete channels that nobody uses",
            )
        } else {
            return Ok(());
        };
        let message = format!("channel '{name}' cannot have job_history: {why}");
        Err(Rejection::new(Code::InvalidQos, message).hint(hint))
    }

    /// Creates, changes or removes a channel of attempts, after its origin has been.
    pub(super) fn follow_job_history(&mut self, origin: &Name) {
        let with_history = self.channel_by_name(origin).filter(|found| found.has_job_history());
        let present = self.attempts_of(origin).map(Channel::id);
        match (with_history.map(Channel::qos_of_attempts), present) {
            (Some(qos), None) => drop(self.add_channel(origin.attempts(), qos)),
            (Some(qos), Some(id)) => {
                if let Some(channel) = self.channels.get_mut(&id).filter(|it| it.qos != qos) {
                    Arc::make_mut(channel).qos = qos;
                    self.changed(id, Side::Consumer);
                }
            }
            (None, Some(id)) => self.remove_channel(id),
            (None, None) => {}
        }
    }

    /// Appends the notes, except those of erased jobs, whose errors may quote them. `jobs` has the sequence of
    /// each note's job.
    fn note_attempts(&mut self, key: PayloadKey, notes: &[Publish], jobs: &[Seq]) -> Answer {
        let (now, offset, unset) = (self.stamp, self.time_offset(), Qos::default());
        let supply = LaneQos::new(&unset, &unset, &unset);
        let mut places = (key.position..=u32::MAX).zip(jobs);
        for block in notes {
            let origin = self.channel(block.channel).and_then(Channel::attempts_origin);
            for (note, (position, job)) in events(block).zip(&mut places) {
                if origin.as_ref().is_some_and(|origin| !self.is_erased_job(origin.as_str(), *job))
                    && let Some(channel) = self.channels.get_mut(&block.channel)
                {
                    let place = (PayloadKey { position, ..key }, now);
                    let one = std::iter::once((note.len() as u32, &note[..]));
                    Arc::make_mut(channel).append(place, (&supply, 0), offset, one);
                    self.touched.insert(block.channel);
                }
            }
        }
        Ok(Reply::Done)
    }

    /// The channels whose jobs are found by an index: those with `job_history`, their dead letters and their attempts.
    pub fn channels_with_id_index(&self) -> impl Iterator<Item = &Channel> {
        let indexed = self.with_index.iter().filter_map(|id: &ChannelId| self.channel(*id));
        indexed.filter(|channel| channel.has_job_history()).flat_map(|channel| {
            let name = channel.name();
            let others = [self.channel_by_name(&name.dead_letter()), self.attempts_of(name)];
            std::iter::once(channel).chain(others.into_iter().flatten())
        })
    }
}
