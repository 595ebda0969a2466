//! Generates random commands of job records, subjects, transactions, schedules and move tasks.

use proptest::prelude::*;

use super::model::Model;
use super::random::{Op, name, pick};
use super::stored::job_records;
use crate::leases::LeaseTable;
use crate::machine::{
    Command, Firing, Overdue, Publish, ScheduleDefinition, Settle, SettlePart, SubjectKey, Target,
    Transact, TransactionId,
};
use crate::types::{
    ChannelId, ClusterId, DedupKey, Event, Header, LaneId, MoveSpec, Name, Outcome, ProxyId,
    QosKey, Route, SeqRange, Timestamp,
};

/// A command before it is known what exists. It has too many choices to name, so a seed makes them.
#[derive(Debug, Clone)]
pub struct JobOp {
    kind: Kind,
    seed: u64,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    BeginProtocol,
    Configure,
    Publish,
    Finish,
    Record,
    Cancel,
    Transact,
    SetSchedule,
    UseSchedule,
    Divert,
    StartMove,
    UseMove,
}

pub fn job_op() -> impl Strategy<Value = JobOp> {
    let kind = prop_oneof![
        1 => Just(Kind::BeginProtocol),
        4 => Just(Kind::Configure),
        12 => Just(Kind::Publish),
        8 => Just(Kind::Finish),
        2 => Just(Kind::Record),
        4 => Just(Kind::Cancel),
        10 => Just(Kind::Transact),
        2 => Just(Kind::SetSchedule),
        8 => Just(Kind::UseSchedule),
        2 => Just(Kind::Divert),
        4 => Just(Kind::StartMove),
        8 => Just(Kind::UseMove),
    ];
    (kind, any::<u64>().no_shrink()).prop_map(|(kind, seed)| JobOp { kind, seed })
}

/// Gives two channels a lane and two proxies each, and some settings, so that most commands have an effect.
pub fn preparation(seed: u64) -> Vec<Op> {
    let mut ops = vec![Op::CreateChannel { name: 1, settings: 1 }];
    for pick in 0..2 {
        ops.push(Op::OpenLane { pick, target: 1, client: 0, attempt: 0 });
        for (name, types) in [(1, Vec::new()), (2, vec![0])] {
            ops.push(Op::CreateProxy { pick, name, flight: 1, start: 3, types });
        }
    }
    let kinds = [Kind::Configure, Kind::Divert, Kind::Divert, Kind::Divert, Kind::Divert];
    ops.extend((seed..).zip(kinds).map(|(seed, kind)| Op::Job(JobOp { kind, seed })));
    ops
}

impl JobOp {
    /// The command, as things stand in `model`. It is a checkpoint if there is nothing to act on.
    pub fn command(&self, model: &Model) -> Command {
        let mut draw = Draw { model, rng: fastrand::Rng::with_seed(self.seed) };
        let command = match self.kind {
            Kind::BeginProtocol if draw.one_in(2) => Some(Command::BeginProtocol16),
            Kind::BeginProtocol => Some(Command::BeginProtocol15),
            Kind::Configure => Some(draw.configure()),
            Kind::Publish => draw.publish(),
            Kind::Finish => draw.finish(),
            Kind::Record => draw.record(),
            Kind::Cancel => Some(draw.cancel()),
            Kind::Transact => Some(draw.transact()),
            Kind::SetSchedule => Some(draw.set_schedule()),
            Kind::UseSchedule => draw.use_schedule(),
            Kind::Divert => draw.divert(),
            Kind::StartMove => draw.start_move(),
            Kind::UseMove => draw.use_move(),
        };
        command.unwrap_or(Command::Checkpoint)
    }
}

struct Draw<'a> {
    model: &'a Model,
    rng: fastrand::Rng,
}

impl Draw<'_> {
    fn one_in(&mut self, count: u8) -> bool {
        self.rng.u8(..count) == 0
    }

    /// Mostly 0, and otherwise 1.
    fn error(&mut self) -> u64 {
        self.one_in(12).into()
    }

    fn channel(&mut self) -> ChannelId {
        let count = if self.one_in(8) { u8::MAX } else { 2 };
        *pick(self.model.channels.keys(), self.rng.u8(..count)).unwrap()
    }

    fn proxy(&mut self) -> Option<ProxyId> {
        self.rng.choice(self.model.proxies.keys()).copied()
    }

    fn subject(&mut self) -> &'static str {
        ["", "a", "a", "b", "c"][self.rng.usize(..5)]
    }

    fn event(&mut self) -> Event {
        let kind = format!("k{}", self.rng.u8(..3));
        let header = Header { kind, name: self.subject().into(), ..Header::default() };
        let start_ms = if self.one_in(3) { self.model.stamp.0 / 1000 + 60_000 } else { 0 };
        let dedup = self.one_in(4).then(|| DedupKey::of("", &self.rng.u8(..4).to_string()));
        Event { header, start_ms, dedup, ..Event::of_body(vec![b'e'; 8 * self.rng.usize(..2)]) }
    }

    /// The route of an event of one other cluster. They come in any order.
    fn route(&mut self) -> Route {
        let seq = self.rng.u64(1..200);
        Route {
            path: vec![ClusterId(9)],
            proxy: ProxyId(1),
            seq,
            floor: 0,
            accepted: Timestamp(seq),
            first: None,
        }
    }

    fn events(&mut self, channel: ChannelId, count: u32) -> Publish {
        // Only lanes carry several events, and only they carry bridged ones.
        let is_bridged = count > 1 && self.one_in(2);
        let mut block = Vec::new();
        for _ in 0..count {
            let route = is_bridged.then(|| self.route());
            let bytes = Event { route, ..self.event() }.encode().unwrap();
            block.extend((bytes.len() as u32).to_le_bytes());
            block.extend_from_slice(bytes.as_bytes());
        }
        Publish {
            channel,
            lane: LaneId::default(),
            epoch: 1,
            first_sequence: 1,
            count,
            events: block.into(),
        }
    }

    fn configure(&mut self) -> Command {
        let limits = [
            (QosKey::KEEP_LAST_AGE, 60_000),
            (QosKey::KEEP_LAST_BYTES, 60),
            (QosKey::MAX_SUBJECTS, 2),
            (QosKey::HISTORY_EVENTS, 0),
        ];
        let mut settings = vec![
            (QosKey::ON_SAME_SUBJECT, Some(self.rng.i64(0..4))),
            (QosKey::KEEP_LAST, Some(self.rng.i64(0..2))),
        ];
        settings.extend(limits.map(|(key, value)| (key, self.one_in(4).then_some(value))));
        Command::ChangeQos { target: Target::Channel(self.channel()), settings }
    }

    fn publish(&mut self) -> Option<Command> {
        let (id, lane) = self.rng.choice(&self.model.lanes)?;
        let count = self.rng.u32(1..4);
        let events = self.events(lane.channel, count);
        Some(Command::Publish(Publish {
            lane: *id,
            epoch: lane.epoch(),
            first_sequence: lane.next,
            ..events
        }))
    }

    /// Settles most of a proxy's pending events.
    fn finish(&mut self) -> Option<Command> {
        let proxy = self.proxy()?;
        let known = &self.model.proxies[&proxy];
        let outcome = if self.one_in(3) { Outcome::DeadLettered } else { Outcome::Acked };
        let sequences = self.model.backlog(proxy).into_iter().filter(|_| !self.one_in(6)).collect();
        let parts = vec![SettlePart { outcome, sequences, reason: String::new() }];
        Some(Command::Settle(Settle {
            proxy,
            revision: known.revision(),
            fencing: known.fencing,
            parts,
        }))
    }

    fn record(&mut self) -> Option<Command> {
        let proxy = self.proxy()?;
        let seq = self.rng.choice(self.model.backlog(proxy))?;
        let range = SeqRange { first: seq - 1, last: seq + self.rng.u64(..4) };
        let mut jobs = Box::new(job_records(range, self.subject()));
        jobs.totals.take_if(|_| self.one_in(2));
        Some(Command::RecordJobs { proxy, leases: LeaseTable::default(), jobs })
    }

    fn cancel(&mut self) -> Command {
        let channel = self.channel();
        let subject = SubjectKey::of(self.subject());
        if self.one_in(3) {
            Command::CancelPending { channel, subject }
        } else {
            Command::CancelSubject { channel, subject }
        }
    }

    fn transact(&mut self) -> Command {
        let id = TransactionId {
            user: name(self.rng.u8(..2)),
            number: self.rng.u128(..12),
            digest: self.error(),
        };
        let mut acks = Vec::new();
        for _ in 0..self.rng.u8(..3) {
            let Some(proxy) = self.proxy() else { break };
            let newest = self.model.backlog(proxy).into_iter().rev().take(2);
            let Some(seq) = self.rng.choice(newest) else { continue };
            acks.push((
                proxy,
                seq + self.error(),
                self.model.proxies[&proxy].fencing + self.error(),
            ));
        }
        let mut publishes = Vec::new();
        for _ in 0..self.rng.u8(..5) {
            let channel = self.channel();
            publishes.push(self.events(channel, 1));
        }
        Command::Transact(Box::new(Transact { id, acks, publishes }))
    }

    /// Mostly a time that has come.
    fn time(&mut self) -> Timestamp {
        Timestamp(self.model.stamp.0.saturating_sub(self.rng.u64(..20)) + 20 * self.error())
    }

    fn overdue(&mut self, channel: ChannelId, name: &Name) -> Option<Overdue> {
        let due = self.model.schedules.get(&(channel, name.clone()))?.next?;
        Some(Overdue { due: Timestamp(due.0 + self.error()), count: 2 })
    }

    fn set_schedule(&mut self) -> Command {
        let channel = self.channel();
        let name = name(self.rng.u8(..2));
        let definition = Box::new(ScheduleDefinition {
            expression: format!("@every {}m", self.rng.u8(1..3)),
            zone: "UTC".into(),
            no_overlap: self.rng.bool(),
            template: Default::default(),
        });
        let overdue = self.overdue(channel, &name);
        let next = self.time();
        if self.one_in(4) {
            Command::SetScheduleWithDeadline {
                channel,
                name,
                definition,
                next,
                overdue,
                deadline_ms: 90_000,
            }
        } else {
            Command::SetSchedule { channel, name, definition, next, overdue }
        }
    }

    fn use_schedule(&mut self) -> Option<Command> {
        let (key, schedule) = self.rng.choice(&self.model.schedules)?;
        let (channel, name) = key.clone();
        let revision = schedule.revision + self.error();
        let due = Timestamp(schedule.next.unwrap_or_default().0 + self.error());
        Some(match self.rng.u8(..20) {
            0 => Command::RemoveSchedule { channel, name },
            1 => Command::PauseSchedule { overdue: self.overdue(channel, &name), channel, name },
            2..5 => Command::ResumeSchedule { channel, name, revision, next: Some(self.time()) },
            5..7 => {
                let first_sequence = schedule.extras.runs + 1 - self.error();
                let publish = Box::new(Publish { first_sequence, ..self.events(channel, 1) });
                Command::RunSchedule { name, revision, publish }
            }
            _ => {
                let missed = self.rng.u64(..2);
                let time = Timestamp(due.0 + missed);
                let next = Some(Timestamp(time.0 + 1));
                let publish = self.events(channel, 1);
                Command::FireSchedule(Box::new(Firing {
                    name,
                    revision,
                    due,
                    time,
                    missed,
                    next,
                    publish,
                }))
            }
        })
    }

    fn divert(&mut self) -> Option<Command> {
        let channel = self.model.channels[&self.channel()].name.clone();
        Some(Command::SetDeadLetterChannel { proxy: self.proxy()?, channel, settings: Vec::new() })
    }

    fn start_move(&mut self) -> Option<Command> {
        let model = self.model;
        let begins_with_letter = |id: &ProxyId| {
            let letters = &model.channels[&model.proxies[id].channel].failed_in;
            model.backlog(*id).first().is_some_and(|seq| letters.contains_key(seq))
        };
        let source = model.proxies.keys().copied().find(begins_with_letter).or(self.proxy())?;
        let channel = self.model.proxies[&source].channel;
        let destination =
            self.proxy().filter(|_| self.rng.bool()).map(|id| self.model.queue_name(id));
        let rate = self.one_in(3).then_some(2);
        let spec =
            MoveSpec::new(self.rng.u64(..8), self.model.queue_name(source), destination, rate);
        Some(Command::StartMove {
            channel,
            end: self.model.channels[&channel].next_seq(),
            spec: Box::new(spec),
        })
    }

    fn use_move(&mut self) -> Option<Command> {
        let task = self.rng.choice(self.model.moves.iter().rev().take(2))?;
        let channel = task.channel;
        let id = task.spec.id;
        Some(if self.one_in(8) {
            Command::CancelMove { channel, id }
        } else {
            Command::AdvanceMove { channel, id }
        })
    }
}
