//! The model of lanes and of publishing.

use std::collections::BTreeMap;

use super::{Answer, LaneModel, Model, out_of_sequence, refuse};
use crate::machine::{LaneTarget, Publish, PublishRun, Published, Reply, events};
use crate::types::{
    ChannelId, Code, LaneId, Name, Opener, PayloadKey, Qos, QosKey, Rejection, Route, Seq, Side,
};

impl Model {
    pub(super) fn open_lane(
        &mut self,
        id: LaneId,
        channel: ChannelId,
        (target, admin): (&LaneTarget, Option<&Name>),
        opener: Opener,
        user: Option<(&Name, bool)>,
    ) -> Answer {
        if self.channel(channel)?.is_dead_letters() {
            return Err(refuse(Code::NotAllowed));
        }
        let name = match target {
            LaneTarget::Named(name) => Some(name.clone()),
            _ => None,
        };
        let stamp = self.stamp;
        let found = self.lanes.iter_mut().find(|(id, lane)| {
            lane.channel == channel
                && match target {
                    LaneTarget::Fresh => false,
                    LaneTarget::Named(_) => lane.name == name,
                    LaneTarget::Existing(wanted) | LaneTarget::Reopened(wanted) => **id == *wanted,
                }
        });
        let (id, lane) = match (found, target) {
            (Some((id, lane)), _) => {
                if matches!(user, Some((user, false)) if lane.owner.as_ref() != Some(user)) {
                    return Err(refuse(name.map_or(Code::UnknownLane, |_| Code::NotAllowed)));
                }
                if admin.is_some_and(|admin| *admin != lane.admin) {
                    return Err(refuse(Code::LaneExists));
                }
                let last = lane.openers.last().unwrap();
                if last.client == opener.client && last.attempt >= opener.attempt {
                    return Err(refuse(Code::LaneFenced));
                }
                if matches!(target, LaneTarget::Reopened(_)) && last.client != opener.client {
                    return Err(refuse(Code::LaneFenced));
                }
                lane.last_used = stamp;
                (*id, lane)
            }
            (None, LaneTarget::Existing(_) | LaneTarget::Reopened(_)) => {
                return Err(refuse(Code::UnknownLane));
            }
            (None, _) => {
                let admin = admin.cloned().unwrap_or(Name::default_admin());
                let host = &self.channels[&channel];
                let set = host.admins.get(&(Side::Supplier, admin.clone()));
                let set = &set.ok_or(refuse(Code::UnknownAdmin))?.0;
                let max = |qos: &Qos| QosKey::MAX_SUPPLIERS.resolve(&[qos]) as usize;
                let here = || self.lanes.values().filter(|lane| lane.channel == channel);
                let of_admin = here().filter(|lane| lane.admin == admin).count();
                let full = |max: usize, lanes: usize| max > 0 && lanes >= max;
                if full(max(&host.qos), here().count()) || full(max(set), of_admin) {
                    return Err(refuse(Code::TooManyLanes));
                }
                let lane = LaneModel {
                    channel,
                    name,
                    admin,
                    qos: Qos::default(),
                    suspended: false,
                    owner: None,
                    openers: Vec::new(),
                    last_used: stamp,
                    next: 1,
                    results: BTreeMap::new(),
                };
                (id, self.lanes.entry(id).or_insert(lane))
            }
        };
        lane.openers.push(opener);
        lane.owner = user.map(|(user, _)| user.clone()).or(lane.owner.take());
        let (epoch, held_since) = (lane.epoch(), lane.held_since());
        Ok(Reply::LaneOpened { lane: id, epoch, held_since, last_sequence: lane.next - 1 })
    }

    pub(super) fn publish(&mut self, key: PayloadKey, publish: &Publish) -> Answer {
        if self.channel(publish.channel)?.is_best_effort() {
            return Err(refuse(Code::NotAllowed));
        }
        let stamp = self.stamp;
        let lane = self.lanes.get_mut(&publish.lane).filter(|l| l.channel == publish.channel);
        let lane = lane.ok_or(refuse(Code::UnknownLane))?;
        if publish.epoch != lane.epoch() {
            return Err(refuse(Code::LaneFenced));
        }
        if publish.first_sequence == 0
            || publish.first_sequence.checked_add(publish.count.into()).is_none()
        {
            return Err(refuse(Code::BadRequest));
        }
        lane.last_used = stamp;
        let mut answer = Published::default();
        for (i, event) in (0..).zip(events(publish)) {
            let sequence = publish.first_sequence + u64::from(i);
            let key = PayloadKey { position: key.position + i, ..key };
            match self.publish_one(publish, sequence, key, &event) {
                Ok((seq, duplicate)) => push_run(&mut answer.runs, sequence, seq, duplicate),
                Err(refusal) => {
                    answer.refused = Some(refusal);
                    break;
                }
            }
        }
        self.skip_cancelled(publish.channel);
        Ok(Reply::Published(answer))
    }

    fn publish_one(
        &mut self,
        publish: &Publish,
        sequence: u64,
        key: PayloadKey,
        event: &[u8],
    ) -> Result<(Seq, bool), Rejection> {
        let lane = self.lanes.get_mut(&publish.lane).unwrap();
        let channel = self.channels.get_mut(&publish.channel).unwrap();
        if sequence < lane.next {
            let seq = lane.results.get(&sequence).copied().flatten();
            return seq.map(|seq| (seq, true)).ok_or(out_of_sequence(lane.next));
        }
        if sequence > lane.next {
            return Err(out_of_sequence(lane.next));
        }
        let (admin, suspended) = channel.admins[&(Side::Supplier, lane.admin.clone())].clone();
        if lane.suspended || suspended {
            return Err(refuse(Code::Suspended));
        }
        let route = Route::read(event);
        if let Some(route) = route.as_ref().filter(|route| channel.has_crossed(route)) {
            channel.cross(route, self.stamp);
            lane.next += 1;
            lane.results.insert(sequence, Some(0));
            return Ok((0, true));
        }
        let supply = [lane.qos.clone(), admin];
        let passed = route.as_ref().map_or(0, |route| route.path.len());
        let original = self.original(publish.channel, event, &[]);
        let seq = match original {
            Some(seq) => seq,
            None if self.exceeds_subjects(publish.channel, event) => {
                return Err(Rejection { expected: Some(sequence), ..refuse(Code::ChannelFull) });
            }
            None => self.append(publish.channel, key, event, &supply, passed)?,
        };
        let channel = self.channels.get_mut(&publish.channel).unwrap();
        route.iter().for_each(|route| channel.cross(route, self.stamp));
        let lane = self.lanes.get_mut(&publish.lane).unwrap();
        lane.next += 1;
        lane.results.insert(sequence, Some(seq));
        Ok((seq, original.is_some()))
    }

    pub(super) fn skip(&mut self, lane: LaneId, epoch: u32, through: u64) -> Answer {
        let stamp = self.stamp;
        let lane = self.lanes.get_mut(&lane).ok_or(refuse(Code::UnknownLane))?;
        if epoch != lane.epoch() {
            return Err(refuse(Code::LaneFenced));
        }
        if through == u64::MAX {
            return Err(refuse(Code::BadRequest));
        }
        lane.last_used = stamp;
        lane.next = lane.next.max(through + 1);
        Ok(Reply::Done)
    }
}

fn push_run(runs: &mut Vec<PublishRun>, sequence: u64, seq: Seq, duplicate: bool) {
    let next = |run: &PublishRun| match run.first_seq {
        0 => 0,
        first => first + u64::from(run.count),
    };
    match runs.last_mut() {
        Some(run) if run.duplicate == duplicate && next(run) == seq => run.count += 1,
        _ => {
            runs.push(PublishRun { first_sequence: sequence, count: 1, first_seq: seq, duplicate })
        }
    }
}
