//! A naive reference model of the machine, written without regard to cost.

mod append;
mod filters;
mod hosts;
mod moves;
mod schedules;
mod subjects;
mod transactions;
mod users;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};

use self::filters::FilterModel;
use self::subjects::SubjectModel;
use self::transactions::Answers;
use crate::leases::JobRecords;
use crate::machine::{
    Batch, Command, DeadLetter, DeadLetterCounts, DeadLetterEffect, DeadLetterRun, LaneTarget,
    Publish, PublishRun, Published, ReplayTo, Reply, Schedule, Settle, Settled, Tally, Target,
    events,
};
use crate::types::{
    ChannelId, ClusterId, Code, ConsumerIdentity, DedupKey, Delay, EventType, LaneId, Level,
    MemberCluster, MoveTask, Name, Opener, Outcome, PayloadKey, Property, ProxyId, Qos, QosKey,
    QosSetting, QueueName, Rejection, Route, Seq, SeqRange, SeqRanges, Side, Start, Subscription,
    Tenure, Timestamp, TokenDigest, TypePattern, User, Webhook, limits,
};

#[derive(Debug, Clone, Default)]
pub struct Model {
    pub stamp: Timestamp,
    applied: u64,
    /// Whether a command of protocol version 14 was applied.
    has_version_14: bool,
    /// Whether the rules of these versions have begun.
    has_version_15: bool,
    has_version_16: bool,
    pub tenure: Tenure,
    last_id: u64,
    pub channels: BTreeMap<ChannelId, ChannelModel>,
    pub proxies: BTreeMap<ProxyId, ProxyModel>,
    pub lanes: BTreeMap<LaneId, LaneModel>,
    /// Token and cluster of each member cluster.
    pub clusters: BTreeMap<Name, (TokenDigest, Option<ClusterId>)>,
    pub users: BTreeMap<Name, User>,
    pub hosts: BTreeMap<Name, crate::machine::Host>,
    pub schedules: BTreeMap<(ChannelId, Name), Schedule>,
    pub moves: Vec<MoveTask>,
    transactions: BTreeMap<Name, Answers>,
}

#[derive(Debug, Clone)]
pub struct ChannelModel {
    pub name: Name,
    pub qos: Qos,
    pub admins: BTreeMap<(Side, Name), (Qos, bool)>,
    /// What each admin wants for its proxies or lanes.
    pub admin_types: BTreeMap<(Side, Name), Subscription>,
    /// Event `seq` is at `seq - 1`.
    pub events: Vec<(PayloadKey, u32)>,
    /// Of published events: priority, and when they expire.
    pub marks: BTreeMap<Seq, (i16, Timestamp)>,
    /// Keys of accepted events, in their order.
    keys: Vec<(DedupKey, Seq, Timestamp)>,
    /// What came from each proxy of another cluster.
    crossings: BTreeMap<(ClusterId, ProxyId), CrossingModel>,
    /// The same by the clusters that events were published in.
    origins: BTreeMap<(ClusterId, ProxyId), CrossingModel>,
    accepted: Vec<Timestamp>,
    /// The type of each.
    pub types: Vec<EventType>,
    history_start: Seq,
    /// Events that nobody can get any more.
    gone: BTreeSet<Seq>,
    pub no_interest: u64,
    pub expired_proxies: u64,
    /// Those that are kept.
    pub letters: BTreeMap<Seq, DeadLetter>,
    pub counts: DeadLetterCounts,
    pub subjects: SubjectModel,
    /// The start times of published events.
    starts: BTreeMap<Seq, Timestamp>,
    /// Events that are pending only since a proxy started in the history. They take no room.
    allowance: BTreeSet<Seq>,
    /// The proxy that gave up each forwarded dead letter.
    pub failed_in: BTreeMap<Seq, QueueName>,
}

#[derive(Debug, Clone, Default)]
struct CrossingModel {
    present: TakenModel,
    /// The latest event taken, and when its sender accepted it.
    latest: Option<(Seq, Timestamp)>,
    /// What was taken before the sender was put back, and the time of the latest.
    former: Option<(Timestamp, TakenModel)>,
    used: Timestamp,
}

#[derive(Debug, Clone, Default)]
struct TakenModel {
    floor: Seq,
    taken: BTreeSet<Seq>,
}

impl TakenModel {
    fn has(&self, seq: Seq) -> bool {
        seq < self.floor || self.taken.contains(&seq)
    }

    fn note(&mut self, seq: Seq, floor: Seq) {
        self.floor = self.floor.max(floor);
        self.taken.insert(seq);
    }
}

/// Three are remembered.
fn known_of(
    all: &mut BTreeMap<(ClusterId, ProxyId), CrossingModel>,
    key: (ClusterId, ProxyId),
    now: Timestamp,
) -> &mut CrossingModel {
    if !all.contains_key(&key) && all.len() == 3 {
        let oldest = all.iter().map(|(key, crossing)| (crossing.used, *key)).min();
        all.remove(&oldest.unwrap().1);
    }
    let crossing = all.entry(key).or_default();
    crossing.used = now;
    crossing
}

impl CrossingModel {
    /// What was taken of the history that an event is of; begins another one if it is of none.
    fn history(&mut self, seq: Seq, accepted: Timestamp) -> &mut TakenModel {
        let dated = accepted > Timestamp(0);
        if dated && self.former.as_ref().is_some_and(|(end, _)| accepted <= *end) {
            return &mut self.former.as_mut().unwrap().1;
        }
        if dated {
            let event = (seq, accepted);
            let latest = self.latest.unwrap_or(event);
            self.latest = Some(latest.max(event));
            if event.0 <= latest.0 && event.1 > latest.1 {
                self.former = Some((latest.1, std::mem::take(&mut self.present)));
                self.latest = Some(event);
            }
        }
        &mut self.present
    }
}

#[derive(Debug, Clone)]
pub struct ProxyModel {
    pub channel: ChannelId,
    pub name: Name,
    pub admin: Name,
    pub qos: Qos,
    pub suspended: bool,
    pub types: Subscription,
    pub holder: Option<ConsumerIdentity>,
    /// Every token there ever was rises above those before.
    pub fencing: u64,
    pub last_active: Timestamp,
    pub rate_used: Option<Timestamp>,
    revision: u64,
    pub start: Seq,
    pub outcomes: BTreeMap<Seq, Outcome>,
    pub attempts: BTreeMap<Seq, u32>,
    /// Also of events that are settled by now.
    pub delays: BTreeMap<Seq, Delay>,
    /// Every change of job records, oldest first, with the events that were pending then.
    pub jobs: Vec<(Vec<Seq>, JobRecords)>,
    /// Its ids before each seek.
    pub former_ids: Vec<ProxyId>,
    /// What the leader is to skip; also events that are settled by now.
    pub obsolete: BTreeSet<Seq>,
    pub filter: FilterModel,
    pub webhook: Option<Webhook>,
}

#[derive(Debug, Clone)]
pub struct LaneModel {
    pub channel: ChannelId,
    name: Option<Name>,
    pub admin: Name,
    pub qos: Qos,
    pub suspended: bool,
    pub owner: Option<Name>,
    /// Everybody who opened it, in order.
    openers: Vec<Opener>,
    last_used: Timestamp,
    pub next: u64,
    /// Where each sequence went; `None` if skipped.
    results: BTreeMap<u64, Option<Seq>>,
}

type Answer = Result<Reply, Rejection>;

fn refuse(code: Code) -> Rejection {
    Rejection::new(code, "")
}

fn out_of_sequence(expected: u64) -> Rejection {
    Rejection { expected: Some(expected), ..refuse(Code::OutOfSequence) }
}

impl ChannelModel {
    fn is_best_effort(&self) -> bool {
        Qos::resolve(&[&self.qos], Property::EventReliability) == 1
    }

    fn new(name: Name, qos: Qos) -> ChannelModel {
        let default = |side| ((side, Name::default_admin()), (Qos::default(), false));
        ChannelModel {
            name,
            qos,
            admins: BTreeMap::from([default(Side::Consumer), default(Side::Supplier)]),
            admin_types: BTreeMap::new(),
            events: Vec::new(),
            marks: BTreeMap::new(),
            keys: Vec::new(),
            crossings: BTreeMap::new(),
            origins: BTreeMap::new(),
            accepted: Vec::new(),
            types: Vec::new(),
            history_start: 1,
            gone: BTreeSet::new(),
            no_interest: 0,
            expired_proxies: 0,
            letters: BTreeMap::new(),
            counts: DeadLetterCounts::default(),
            subjects: SubjectModel::default(),
            starts: BTreeMap::new(),
            allowance: BTreeSet::new(),
            failed_in: BTreeMap::new(),
        }
    }

    fn accept(&mut self, event: (PayloadKey, u32), kind: EventType, now: Timestamp) {
        self.events.push(event);
        self.types.push(kind);
        self.accepted.push(now);
    }

    pub fn next_seq(&self) -> Seq {
        self.events.len() as u64 + 1
    }

    pub fn history_start(&self) -> Seq {
        self.history_start
    }

    /// What was history once may be none any more; never the other way round.
    fn trim(&mut self, now: Timestamp) {
        let value = |property| Qos::resolve(&[&self.qos], property) as u64;
        let age = value(Property::HistoryAge) * 1000;
        let mut kept = Tally::default();
        let mut start = self.next_seq();
        for ((_, size), accepted) in self.events.iter().zip(&self.accepted).rev() {
            kept.events += 1;
            kept.bytes += u64::from(*size);
            if kept.events > value(Property::HistoryEvents)
                || kept.bytes > value(Property::HistoryBytes)
                || (age > 0 && accepted.0 + age <= now.0)
            {
                break;
            }
            start -= 1;
        }
        self.history_start = self.history_start.max(start);
    }

    pub fn retained(&self) -> BTreeMap<Seq, (PayloadKey, u32)> {
        let numbered = (1..).zip(self.events.iter().copied());
        numbered.filter(|(seq, _)| !self.gone.contains(seq)).collect()
    }

    /// The types of what is retained, but for none, each with how many events are of it.
    pub fn offered(&self) -> BTreeMap<EventType, u64> {
        let mut offered = BTreeMap::new();
        for seq in self.retained().into_keys() {
            *offered.entry(self.types[seq as usize - 1].clone()).or_default() += 1;
        }
        offered.remove(&EventType::default());
        offered
    }

    /// Five types at most, beside none.
    fn takes_type(&self, kind: &EventType) -> bool {
        let offered = self.offered();
        *kind == EventType::default() || offered.contains_key(kind) || offered.len() < 5
    }

    /// Where there are too many, the oldest history that nobody waits for goes, if that helps.
    fn make_way(&mut self, kind: &EventType, waited: impl Fn(Seq) -> bool) {
        let gone = self.gone.clone();
        for seq in 1..self.next_seq() {
            if self.takes_type(kind) {
                break;
            }
            if !waited(seq) && !self.keeps(seq) {
                self.gone.insert(seq);
                if self.takes_type(kind) {
                    self.history_start = self.history_start.max(seq + 1);
                }
            }
        }
        if !self.takes_type(kind) {
            self.gone = gone;
        }
    }

    /// For an event that has passed so many clusters.
    fn is_full(&self, pending: Tally, size: u32, passed: usize) -> bool {
        let times = 1 + passed as u64;
        let value = |property| Qos::resolve(&[&self.qos], property) as u64;
        let length = value(Property::MaxQueueLength);
        let long =
            length > 0 && value(Property::RejectNewEvents) == 1 && pending.events >= length * times;
        long || pending.bytes + u64::from(size) > value(Property::MaxQueueBytes) * times
    }

    fn has_crossed(&self, route: &Route) -> bool {
        let has = |known: Option<&CrossingModel>, seq, accepted| {
            known.is_some_and(|known| known.clone().history(seq, accepted).has(seq))
        };
        let sender = (route.sender(), route.proxy);
        let elsewhere = route.first_place().is_some_and(|(cluster, place)| {
            has(self.origins.get(&(cluster, place.proxy)), place.seq, place.accepted)
        });
        let here = has(self.crossings.get(&sender), route.seq, route.accepted);
        route.seq < route.floor || here || elsewhere
    }

    fn cross(&mut self, route: &Route, now: Timestamp) {
        let crossing = known_of(&mut self.crossings, (route.sender(), route.proxy), now);
        crossing.history(route.seq, route.accepted).note(route.seq, route.floor);
        if let Some((cluster, place)) = route.first_place() {
            let origin = known_of(&mut self.origins, (cluster, place.proxy), now);
            origin.history(place.seq, place.accepted).note(place.seq, 0);
        }
    }

    fn keeps(&self, seq: Seq) -> bool {
        self.letters.contains_key(&seq) || self.subjects.kept.contains(&seq)
    }

    fn is_ordinary(&self) -> bool {
        !self.is_dead_letters() && !self.is_best_effort()
    }

    pub fn is_dead_letters(&self) -> bool {
        self.name.as_str().ends_with(".dead")
    }
}

impl ProxyModel {
    pub fn waits_for(&self, seq: Seq) -> bool {
        self.start <= seq && !self.outcomes.contains_key(&seq)
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn floor(&self) -> Seq {
        (self.start..).find(|seq| !self.outcomes.contains_key(seq)).unwrap()
    }
}

impl LaneModel {
    pub fn epoch(&self) -> u32 {
        self.openers.len() as u32
    }

    fn held_since(&self) -> u32 {
        let last = self.openers.last().unwrap().client;
        let others = self.openers.iter().rposition(|opener| opener.client != last);
        others.map_or(1, |place| place as u32 + 2)
    }
}

impl Model {
    pub fn new() -> Model {
        let mut model = Model::default();
        model.add_channel(Name::default_channel(), Qos::default());
        model
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn add_channel(&mut self, name: Name, qos: Qos) -> ChannelId {
        let id = ChannelId(self.next_id());
        self.channels.insert(id, ChannelModel::new(name, qos));
        id
    }

    fn channel(&mut self, id: ChannelId) -> Result<&mut ChannelModel, Rejection> {
        self.channels.get_mut(&id).ok_or(refuse(Code::UnknownChannel))
    }

    pub fn waiting(&self, channel: ChannelId, seq: Seq) -> usize {
        let here = self.proxies.values().filter(|proxy| proxy.channel == channel);
        here.filter(|proxy| proxy.waits_for(seq)).count()
    }

    pub fn pending(&self, id: ChannelId) -> Tally {
        let mut tally = Tally::default();
        for (seq, (_, size)) in (1..).zip(&self.channels[&id].events) {
            if self.waiting(id, seq) > 0 {
                tally.add(*size);
            }
        }
        tally
    }

    fn interested(&self, channel: ChannelId) -> bool {
        self.proxies.values().any(|proxy| proxy.channel == channel)
    }

    /// What some proxy waits for.
    fn waited(&self, id: ChannelId) -> BTreeSet<Seq> {
        (1..self.channels[&id].next_seq()).filter(|seq| self.waiting(id, *seq) > 0).collect()
    }

    /// What is neither waited for nor history, nor kept, is gone for good.
    fn forget(&mut self) {
        let ids: Vec<ChannelId> = self.channels.keys().copied().collect();
        ids.into_iter().for_each(|id| self.forget_in(id));
    }

    fn forget_in(&mut self, id: ChannelId) {
        let waited = self.waited(id);
        let channel = self.channels.get_mut(&id).unwrap();
        let is_free = |seq: &Seq| !waited.contains(seq) && !channel.keeps(*seq);
        let gone: Vec<Seq> = (1..channel.history_start).filter(is_free).collect();
        channel.gone.extend(gone);
        channel.allowance.retain(|seq| waited.contains(seq));
        channel.subjects.earlier.retain(|seq, _| !channel.gone.contains(seq));
        channel.subjects.latest.retain(|seq, _| !channel.gone.contains(seq));
    }

    pub fn apply(&mut self, index: u64, batch: &Batch) -> Vec<Reply> {
        self.applied = index;
        if matches!(batch.commands.first(), Some(Command::BeginTenure { .. })) {
            self.tenure = Tenure(index);
        } else if batch.tenure != self.tenure {
            let refused = Reply::Rejected(refuse(Code::TenureLost));
            return batch.commands.iter().map(|_| refused.clone()).collect();
        }
        self.stamp = self.stamp.max(batch.stamp);
        self.forget_transactions();
        let mut base = 0;
        let mut replies = Vec::new();
        for (i, command) in batch.commands.iter().enumerate() {
            let place =
                (LaneId { index, position: i as u32 }, PayloadKey { index, position: base });
            let answer = self.step(place, command);
            self.has_version_14 |= answer.is_ok() && command.since() >= 14;
            let begins = matches!(
                command,
                Command::BeginProtocol15
                    | Command::CreateChannel { .. }
                    | Command::ChangeQos { .. }
            );
            self.has_version_16 |= answer.is_ok() && command.since() >= 16;
            self.has_version_15 |=
                self.has_version_16 || (answer.is_ok() && begins && command.since() == 15);
            base += command.publishes().map(|publish| publish.count).sum::<u32>();
            replies.push(answer.unwrap_or_else(Reply::Rejected));
            self.forget();
            self.revise_filters();
        }
        replies
    }

    fn step(&mut self, place: (LaneId, PayloadKey), command: &Command) -> Answer {
        match command {
            Command::BeginTenure { .. } if place.0.position == 0 => {
                Ok(Reply::TenureBegun { tenure: self.tenure })
            }
            Command::BeginTenure { .. } => Err(refuse(Code::BadRequest)),
            Command::CreateChannel { name, qos } => self.create_channel(name, qos),
            Command::DeleteChannel { channel } => self.delete_channel(*channel),
            Command::CreateProxy { channel, name, start, admin, qos, types } => {
                self.create_proxy(*channel, (name, *start), admin.as_ref(), (qos, types))
            }
            Command::CreateAdmin { channel, side, name, qos, types } => {
                self.create_admin(*channel, (*side, name.clone()), qos, types)
            }
            Command::Subscribe { target, add, remove } => self.subscribe(target, add, remove),
            Command::DeleteAdmin { channel, side, name } => {
                self.delete_admin(*channel, (*side, name.clone()))
            }
            Command::SetQos { target, changes } => {
                let settings = changes.iter().map(|(property, value)| ((*property).into(), *value));
                self.set_qos(target, &settings.collect::<Vec<_>>())
            }
            Command::ChangeQos { target, settings } => self.set_qos(target, settings),
            Command::SetFilter { target, filter } => self.set_filter(target, filter.as_deref()),
            Command::SettleFiltered(results) => self.settle_filtered(results),
            Command::SettleUnwanted(unwanted) => self.settle_unwanted(unwanted),
            Command::BeginProtocol14 | Command::BeginProtocol15 | Command::BeginProtocol16 => {
                Ok(Reply::Done)
            }
            Command::Purge { proxy, sequences } => self.purge(*proxy, sequences),
            Command::Seek { proxy, start } => self.seek(*proxy, *start),
            Command::Suspend { target, suspended } => self.suspend(target, *suspended),
            Command::DeleteProxy { proxy } => match self.proxies.remove(proxy) {
                Some(_) => Ok(Reply::Done),
                None => Err(refuse(Code::UnknownProxy)),
            },
            Command::OpenLane { channel, target, opener, admin } => {
                self.open_lane(place.0, *channel, (target, admin.as_ref()), *opener, None)
            }
            Command::OpenOwnedLane {
                channel, target, opener, admin, owner, takes_over, ..
            } => {
                let user = Some((owner, *takes_over));
                self.open_lane(place.0, *channel, (target, admin.as_ref()), *opener, user)
            }
            Command::AddUser { name, rights, token } => self.add_user(name, rights, *token),
            Command::ChangeUser { name, change } => self.change_user(name, change),
            Command::RotateUser { name, token, overlap_ms } => {
                self.rotate_user(name, *token, *overlap_ms)
            }
            Command::RemoveUser { name } => self.remove_user(name),
            Command::CreateWebhookProxy { .. } => self.create_webhook_proxy(command),
            Command::SetWebhook { proxy, update } => self.set_webhook(*proxy, update),
            Command::RemoveWebhook { proxy } => self.remove_webhook(*proxy),
            Command::RecordJobs { proxy, jobs, .. } => self.record_jobs(*proxy, jobs),
            Command::RecordLeases { .. } => unreachable!("leases have tests of their own"),
            Command::ChangeUserWithProxies { .. } => unreachable!("`stored.rs` tests it"),
            Command::Announce(_) => unreachable!("`system.rs` has a model of its own"),
            Command::SetHost { .. }
            | Command::SilenceHosts { .. }
            | Command::DrainHost { .. }
            | Command::ForgetHost { .. }
            | Command::ExpireHosts { .. }
            | Command::ChangeUserWithHosts { .. } => self.change_hosts(command),
            Command::ExpireLanes { lanes } => {
                let idle = limits::LANE_IDLE_MS * 1000;
                let now = self.stamp.0;
                let stays = |lane: &LaneModel| {
                    lane.suspended || !lane.qos.is_empty() || lane.last_used.0 + idle > now
                };
                self.lanes.retain(|id, lane| !lanes.contains(id) || stays(lane));
                Ok(Reply::Done)
            }
            Command::Publish(publish) => self.publish(place.1, publish),
            Command::SkipSequences { lane, epoch, through } => self.skip(*lane, *epoch, *through),
            Command::Settle(settle) => self.settle_by_consumer(settle),
            Command::CountAttempts { proxy, sequences } => self.count_attempts(*proxy, sequences),
            Command::CloseLane { .. } => unreachable!("`capacity.rs` tests it"),
            Command::OpenSeatedLane { .. } => unreachable!("seats are tested with sessions"),
            Command::Delay { proxy, events } => self.delay(*proxy, events),
            Command::RecordRate { proxy, used } => {
                let proxy = self.proxies.get_mut(proxy).ok_or(refuse(Code::UnknownProxy))?;
                proxy.rate_used = proxy.rate_used.max(Some(*used));
                Ok(Reply::Done)
            }
            Command::Hold { proxy, holder } => self.hold(*proxy, *holder),
            Command::MarkActive { proxies } => {
                let now = self.stamp;
                let named = self.proxies.iter_mut().filter(|(id, _)| proxies.contains(id));
                named.for_each(|(_, proxy)| proxy.last_active = now);
                Ok(Reply::Done)
            }
            Command::ExpireProxies { proxies } => Ok(self.expire_proxies(proxies)),
            Command::DefineBridge { .. }
            | Command::DeleteBridge { .. }
            | Command::PauseBridge { .. }
            | Command::BindBridge { .. }
            | crate::machine::BindImport { .. }
            | Command::RecordLearnedServers { .. }
            | Command::UpdateBridge { .. }
            | Command::ConfirmImportUpdate { .. }
            | Command::RotateCluster { .. }
            | Command::PermitRelay { .. }
            | Command::ForgetBridge { .. }
            | Command::PermitCluster { .. }
            | Command::SeeCluster { .. } => unreachable!("bridges have tests of their own"),
            Command::SetDeadLetterChannel { proxy, channel, settings } => {
                self.set_dead_letter_channel(*proxy, channel, settings)
            }
            Command::StartMove { channel, end, spec } => self.start_move(*channel, *end, spec),
            Command::AdvanceMove { channel, id } => Ok(self.advance_move(*channel, *id)),
            Command::CancelMove { channel, id } => Ok(self.cancel_move(*channel, *id)),
            Command::Transact(transact) => Ok(Reply::Transacted(self.transact(place.1, transact))),
            Command::SetSchedule { channel, name, definition, next, overdue } => self.set_schedule(
                place.0,
                (*channel, name.clone()),
                (definition, None),
                *next,
                *overdue,
            ),
            Command::SetScheduleWithDeadline {
                channel,
                name,
                definition,
                next,
                overdue,
                deadline_ms,
            } => self.set_schedule(
                place.0,
                (*channel, name.clone()),
                (definition, Some(*deadline_ms)),
                *next,
                *overdue,
            ),
            Command::RunSchedule { name, revision, publish } => {
                self.run_schedule(place.1, name, *revision, publish)
            }
            Command::PauseSchedule { channel, name, overdue } => {
                self.pause_schedule(&(*channel, name.clone()), *overdue)
            }
            Command::ResumeSchedule { channel, name, revision, next } => {
                self.resume_schedule(&(*channel, name.clone()), *revision, *next)
            }
            Command::RemoveSchedule { channel, name } => {
                self.remove_schedule(&(*channel, name.clone()))
            }
            Command::FireSchedule(firing) => self.fire_schedule(place.1, firing),
            Command::CancelSubject { channel, subject } => {
                self.cancel_subject(*channel, *subject, false)
            }
            Command::CancelPending { channel, subject } => {
                self.cancel_subject(*channel, *subject, true)
            }
            Command::SetTime { .. }
            | Command::EndDelays { .. }
            | Command::StartEvents { .. }
            | Command::SetQuota { .. }
            | Command::RemoveQuota { .. }
            | Command::ChangeLabels { .. }
            | Command::AddAccessKey(_)
            | Command::RemoveAccessKey { .. } => unreachable!("they have tests of their own"),
            Command::TrimHistory { channels } => {
                for id in channels {
                    self.trim(*id);
                    self.expire_last(*id, usize::MAX);
                }
                Ok(Reply::Done)
            }
            Command::Checkpoint => Ok(Reply::Checkpoint { index: place.0.index, hash: 0 }),
            Command::ReplayLetters { channel, sequences, to }
            | Command::ReplayLettersWithIds { channel, sequences, to } => {
                self.end_letters(*channel, sequences, Some(*to))
            }
            Command::DropLetters { channel, sequences } => {
                self.end_letters(*channel, sequences, None)
            }
            Command::AddCluster(MemberCluster { name, token, cluster, .. }) => {
                if self.clusters.iter().any(|(known, (of, _))| known == name || of == token) {
                    return Err(refuse(Code::ClusterExists));
                }
                if self.user_by_token(token).is_some() {
                    return Err(refuse(Code::BadRequest));
                }
                self.clusters.insert(name.clone(), (*token, *cluster));
                Ok(Reply::Done)
            }
            Command::RemoveCluster { name } => match self.clusters.remove(name) {
                Some(_) => Ok(Reply::Done),
                None => Err(refuse(Code::UnknownCluster)),
            },
            Command::BindCluster { name, cluster } => match self.clusters.get(name) {
                None => Err(refuse(Code::UnknownCluster)),
                Some((_, Some(known))) if cluster.is_some_and(|cluster| cluster != *known) => {
                    Err(refuse(Code::ClusterChanged))
                }
                Some(_)
                    if cluster.is_some()
                        && self
                            .clusters
                            .iter()
                            .any(|(of, (_, id))| of != name && id == cluster) =>
                {
                    Err(refuse(Code::NotAllowed))
                }
                Some(&(token, _)) => {
                    self.clusters.insert(name.clone(), (token, *cluster));
                    Ok(Reply::Done)
                }
            },
        }
    }

    fn create_channel(&mut self, name: &Name, qos: &Qos) -> Answer {
        if !qos.errors(Level::Channel).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }
        if name.as_str().ends_with(".dead") {
            return Err(refuse(Code::NotAllowed));
        }
        if self.channels.values().any(|channel| channel.name == *name) {
            return Err(refuse(Code::ChannelExists));
        }
        Ok(Reply::ChannelCreated { channel: self.add_channel(name.clone(), qos.clone()) })
    }

    fn delete_channel(&mut self, id: ChannelId) -> Answer {
        if self.channel(id)?.name == Name::default_channel() {
            return Err(refuse(Code::NotAllowed));
        }
        self.channels.remove(&id);
        self.proxies.retain(|_, proxy| proxy.channel != id);
        self.lanes.retain(|_, lane| lane.channel != id);
        self.schedules.retain(|(channel, _), _| *channel != id);
        Ok(Reply::Done)
    }

    fn create_proxy(
        &mut self,
        channel: ChannelId,
        (name, start): (&Name, Start),
        admin: Option<&Name>,
        (qos, types): (&Qos, &Subscription),
    ) -> Answer {
        if !qos.errors(Level::Proxy).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }
        if types.len() > 256 {
            return Err(refuse(Code::BadRequest));
        }
        let retained: BTreeSet<Seq> = self.channel(channel)?.retained().into_keys().collect();
        let next = self.channel(channel)?.next_seq();
        let mut here = self.proxies.iter().filter(|(_, proxy)| proxy.channel == channel);
        if let Some((id, proxy)) = here.find(|(_, proxy)| proxy.name == *name) {
            let host = &self.channels[&channel];
            let (set, _) = &host.admins[&(Side::Consumer, proxy.admin.clone())];
            let levels = [&proxy.qos, set, &host.qos];
            let unlike = |(key, value): (QosKey, i64)| key.resolve(&levels) != value;
            if admin.is_some_and(|admin| *admin != proxy.admin)
                || qos.implied_entries().any(unlike)
                || types.has_patterns() && types.without_filter() != proxy.types.without_filter()
                || types.filter().is_some() && types.filter() != proxy.types.filter()
            {
                return Err(refuse(Code::ProxyExists));
            }
            let (revision, start_seq) = (proxy.revision, proxy.start);
            return Ok(Reply::ProxyReady { proxy: *id, revision, start_seq, created: false });
        }
        let members = self.proxies.values().filter(|proxy| proxy.channel == channel).count();
        let admin = admin.cloned().unwrap_or(Name::default_admin());
        let host = self.channel(channel)?;
        if !host.admins.contains_key(&(Side::Consumer, admin.clone())) {
            return Err(refuse(Code::UnknownAdmin));
        }
        let max = Qos::resolve(&[&host.qos], Property::MaxConsumers) as usize;
        if max > 0 && members >= max {
            return Err(refuse(Code::TooManyProxies));
        }
        let from = match start {
            Start::New => next,
            Start::All => 0,
            Start::Seq(seq) => seq,
            Start::Time(_) => unreachable!("scripts have it"),
        };
        let start_seq = retained.range(from..).next().copied().unwrap_or(next);
        let holes = (start_seq..next).filter(|seq| !retained.contains(seq));
        let proxy = ProxyModel {
            channel,
            name: name.clone(),
            admin,
            qos: qos.clone(),
            suspended: false,
            types: types.clone(),
            holder: None,
            fencing: 0,
            last_active: self.stamp,
            rate_used: None,
            revision: 1,
            start: start_seq,
            outcomes: holes.map(|seq| (seq, Outcome::Skipped)).collect(),
            attempts: BTreeMap::new(),
            delays: BTreeMap::new(),
            jobs: Vec::new(),
            former_ids: Vec::new(),
            obsolete: BTreeSet::new(),
            filter: FilterModel::default(),
            webhook: None,
        };
        let id = ProxyId(self.next_id());
        self.add_proxy(id, proxy, &self.waited(channel));
        Ok(Reply::ProxyReady { proxy: id, revision: 1, start_seq, created: true })
    }

    /// `waited` has the events that were pending before.
    fn add_proxy(&mut self, id: ProxyId, mut proxy: ProxyModel, waited: &BTreeSet<Seq>) {
        let channel = self.channels.get_mut(&proxy.channel).unwrap();
        let cancelled = channel.subjects.cancelled.range(proxy.start..);
        proxy.outcomes.extend(cancelled.map(|seq| (*seq, Outcome::Skipped)));
        if self.has_version_15 {
            let history = (1..channel.next_seq()).filter(|seq| !waited.contains(seq));
            channel.allowance.extend(history.filter(|seq| proxy.waits_for(*seq)));
        }
        self.proxies.insert(id, proxy);
    }

    fn create_admin(
        &mut self,
        id: ChannelId,
        key: (Side, Name),
        qos: &Qos,
        types: &Subscription,
    ) -> Answer {
        let level = if key.0 == Side::Consumer { Level::Admin } else { Level::SupplierAdmin };
        if !qos.errors(level).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }
        if key.0 == Side::Supplier && types.has_patterns() {
            return Err(refuse(Code::NotAllowed));
        }
        let channel = self.channel(id)?;
        if channel.admins.contains_key(&key) {
            return Err(refuse(Code::AdminExists));
        }
        let side = key.0;
        channel.admin_types.insert(key.clone(), types.clone());
        channel.admins.insert(key, (qos.clone(), false));
        Ok(self.changed(id, side))
    }

    fn delete_admin(&mut self, id: ChannelId, key: (Side, Name)) -> Answer {
        let channel = self.channel(id)?;
        if key.1 == Name::default_admin() {
            return Err(refuse(Code::NotAllowed));
        }
        channel.admins.remove(&key).ok_or(refuse(Code::UnknownAdmin))?;
        channel.admin_types.remove(&key);
        let (side, name) = key;
        match side {
            Side::Consumer => self.proxies.retain(|_, p| p.channel != id || p.admin != name),
            Side::Supplier => self.lanes.retain(|_, l| l.channel != id || l.admin != name),
        }
        Ok(self.changed(id, side))
    }

    fn set_qos(&mut self, target: &Target, changes: &[QosSetting]) -> Answer {
        let (id, side, level) = self.find(target)?;
        let mut asked = Qos::default();
        asked.apply(changes);
        if !asked.errors(level).is_empty() {
            return Err(refuse(Code::InvalidQos));
        }

        let before = self.inactivities(id);
        let channel = self.channels.get_mut(&id).unwrap();
        use Property::*;
        let of_suppliers = |(key, _): &QosSetting| {
            matches!(
                key.property(),
                Some(
                    HistoryEvents
                        | HistoryBytes
                        | HistoryAge
                        | Priority
                        | Timeout
                        | MaxQueueLength
                        | MaxQueueBytes
                        | RejectNewEvents
                        | MaxSuppliers
                        | PollInterval
                        | DedupWindow
                        | SupplierSchedulingPolicy
                        | SupplierSchedulingAging
                        | EventReliability
                )
            )
        };
        let touches =
            changes.iter().any(|change| of_suppliers(change) || subjects::KEYS.contains(&change.0));
        if level == Level::Channel && channel.is_dead_letters() && touches {
            return Err(refuse(Code::InvalidQos));
        }
        if level == Level::Channel {
            let (mut wanted, is) = (channel.qos.clone(), channel.is_best_effort());
            wanted.apply(changes);
            let proxies = self.proxies.values().any(|proxy| proxy.channel == id);
            let lanes = self.lanes.values().any(|lane| lane.channel == id);
            let will = Qos::resolve(&[&wanted], Property::EventReliability) == 1;
            let schedules = self.schedules.keys().any(|(channel, _)| *channel == id);
            if will != is && (channel.next_seq() > 1 || proxies || lanes || schedules) {
                return Err(refuse(Code::NotAllowed));
            }
        }
        self.check_subject_settings(id, target, changes)?;
        let channel = self.channels.get_mut(&id).unwrap();
        let qos = match target {
            Target::Channel(_) => &mut channel.qos,
            Target::Admin(_, side, name) => {
                &mut channel.admins.get_mut(&(*side, name.clone())).unwrap().0
            }
            Target::Proxy(id) => &mut self.proxies.get_mut(id).unwrap().qos,
            Target::Lane(id) => &mut self.lanes.get_mut(id).unwrap().qos,
        };
        qos.apply(changes);
        for (proxy, patience) in self.inactivities(id) {
            if patience > 0 && before[&proxy] == 0 {
                self.proxies.get_mut(&proxy).unwrap().last_active = self.stamp;
            }
        }
        Ok(self.target_changed(target, id, side))
    }

    fn subscribe(
        &mut self,
        target: &Target,
        add: &[TypePattern],
        remove: &[TypePattern],
    ) -> Answer {
        let id = self.find(target)?.0;
        let types = match target {
            Target::Channel(_) | Target::Lane(_) | Target::Admin(_, Side::Supplier, _) => {
                return Err(refuse(Code::NotAllowed));
            }
            Target::Admin(id, Side::Consumer, name) => {
                let channel = self.channels.get_mut(id).unwrap();
                channel.admin_types.entry((Side::Consumer, name.clone())).or_default()
            }
            Target::Proxy(id) => &mut self.proxies.get_mut(id).unwrap().types,
        };
        let kept = types.iter().filter(|pattern| !remove.contains(pattern));
        let changed: Subscription = kept.chain(add).cloned().collect();
        if changed.len() > 256 {
            return Err(refuse(Code::BadRequest));
        }
        *types = changed.with_filter(types.filter());
        Ok(self.target_changed(target, id, Side::Consumer))
    }

    fn suspend(&mut self, target: &Target, suspended: bool) -> Answer {
        let (id, side, _) = self.find(target)?;
        match target {
            Target::Channel(_) => return Err(refuse(Code::NotAllowed)),
            Target::Admin(id, side, name) => {
                let channel = self.channels.get_mut(id).unwrap();
                channel.admins.get_mut(&(*side, name.clone())).unwrap().1 = suspended;
            }
            Target::Proxy(id) => self.proxies.get_mut(id).unwrap().suspended = suspended,
            Target::Lane(id) => self.lanes.get_mut(id).unwrap().suspended = suspended,
        }
        Ok(self.target_changed(target, id, side))
    }

    fn find(&mut self, target: &Target) -> Result<(ChannelId, Side, Level), Rejection> {
        match target {
            Target::Channel(id) => self.channel(*id).map(|_| (*id, Side::Consumer, Level::Channel)),
            Target::Admin(id, side, name) => {
                let known = self.channel(*id)?.admins.contains_key(&(*side, name.clone()));
                match (known, side) {
                    (true, Side::Consumer) => Ok((*id, *side, Level::Admin)),
                    (true, Side::Supplier) => Ok((*id, *side, Level::SupplierAdmin)),
                    (false, _) => Err(refuse(Code::UnknownAdmin)),
                }
            }
            Target::Proxy(id) => match self.proxies.get(id) {
                Some(proxy) => Ok((proxy.channel, Side::Consumer, Level::Proxy)),
                None => Err(refuse(Code::UnknownProxy)),
            },
            Target::Lane(id) => match self.lanes.get(id) {
                Some(lane) => Ok((lane.channel, Side::Supplier, Level::Lane)),
                None => Err(refuse(Code::UnknownLane)),
            },
        }
    }

    fn trim(&mut self, id: ChannelId) {
        let now = self.stamp;
        if let Some(channel) = self.channels.get_mut(&id) {
            channel.trim(now);
        }
    }

    fn inactivity(&self, id: ProxyId) -> u64 {
        let proxy = &self.proxies[&id];
        let channel = &self.channels[&proxy.channel];
        let admin = &channel.admins[&(Side::Consumer, proxy.admin.clone())].0;
        Qos::resolve(&[&proxy.qos, admin, &channel.qos], Property::InactivityExpiry) as u64
    }

    fn inactivities(&self, channel: ChannelId) -> BTreeMap<ProxyId, u64> {
        let here = self.proxies.iter().filter(|(_, proxy)| proxy.channel == channel);
        here.map(|(id, _)| (*id, self.inactivity(*id))).collect()
    }

    fn expire_proxies(&mut self, named: &[ProxyId]) -> Reply {
        let mut expired = Vec::new();
        for id in named {
            let Some(proxy) = self.proxies.get(id) else { continue };
            let (channel, name) = (proxy.channel, proxy.name.clone());
            let patience = self.inactivity(*id);
            if patience > 0 && proxy.last_active.0 + patience * 1000 <= self.stamp.0 {
                self.proxies.remove(id);
                self.channels.get_mut(&channel).unwrap().expired_proxies += 1;
                expired.push((*id, channel, name));
            }
        }
        Reply::Expired(expired)
    }

    fn is_exclusive(&self, id: ProxyId) -> bool {
        let proxy = &self.proxies[&id];
        let admin = &self.channels[&proxy.channel].admins[&(Side::Consumer, proxy.admin.clone())].0;
        Qos::resolve(&[&proxy.qos, admin], Property::ExclusiveConsumer) == 1
    }

    fn hold(&mut self, id: ProxyId, holder: Option<ConsumerIdentity>) -> Answer {
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        if !self.is_exclusive(id) {
            return Err(refuse(Code::NotAllowed));
        }
        let applied = self.applied;
        let proxy = self.proxies.get_mut(&id).unwrap();
        proxy.holder = holder;
        if holder.is_some() {
            proxy.fencing = applied.max(proxy.fencing + 1);
        }
        Ok(Reply::Held { fencing: proxy.fencing })
    }

    fn changed(&mut self, id: ChannelId, side: Side) -> Reply {
        self.target_changed(&Target::Channel(id), id, side)
    }

    fn target_changed(&mut self, target: &Target, id: ChannelId, side: Side) -> Reply {
        for (member, proxy) in &mut self.proxies {
            let is_concerned = match target {
                Target::Proxy(changed) if self.has_version_14 => member == changed,
                _ => proxy.channel == id && side == Side::Consumer,
            };
            proxy.revision += u64::from(is_concerned);
        }
        let members = self.proxies.iter().filter(|(_, proxy)| proxy.channel == id);
        let members: Vec<ProxyId> = members.map(|(id, _)| *id).collect();
        for member in members {
            if self.is_exclusive(member) {
                continue;
            }
            let applied = self.applied;
            let proxy = self.proxies.get_mut(&member).unwrap();
            if proxy.holder.take().is_some() {
                proxy.fencing = applied.max(proxy.fencing + 1);
            }
        }
        self.trim(id);
        Reply::Changed { index: self.applied, next_seq: self.channels[&id].next_seq() }
    }

    fn open_lane(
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
                let max = |qos: &Qos| Qos::resolve(&[qos], Property::MaxSuppliers) as usize;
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

    fn publish(&mut self, key: PayloadKey, publish: &Publish) -> Answer {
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

    fn skip(&mut self, lane: LaneId, epoch: u32, through: u64) -> Answer {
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

    /// Every sequence of `ranges` that was offered to the proxy, in their order.
    fn offered(&self, proxy: ProxyId, ranges: &SeqRanges) -> Vec<Seq> {
        let proxy = &self.proxies[&proxy];
        let next = self.channels[&proxy.channel].next_seq();
        let clipped = ranges
            .iter()
            .map(|range| range.first.max(proxy.start)..range.last.saturating_add(1).min(next));
        clipped.flatten().collect()
    }

    fn settle(&mut self, settle: &Settle) -> Answer {
        let id = settle.proxy;
        let channel = self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?.channel;
        let said = settle.parts.iter().any(|part| {
            matches!(part.outcome, Outcome::Acked | Outcome::DeadLettered | Outcome::Skipped)
        });
        if said && self.is_exclusive(id) && settle.fencing != self.proxies[&id].fencing {
            return Err(refuse(Code::Fenced));
        }
        let mut answer = Settled::default();
        let mut letters = Vec::new();
        for part in &settle.parts {
            let mut outcome = part.outcome;
            let judged =
                matches!(outcome, Outcome::Filtered | Outcome::Expired | Outcome::Discarded);
            if outcome == Outcome::DeadLettered && self.channels[&channel].is_dead_letters() {
                outcome = Outcome::Discarded;
            }
            for seq in self.offered(id, &part.sequences) {
                let proxy = self.proxies.get_mut(&id).unwrap();
                let winner = proxy.outcomes.get(&seq).copied();
                if judged && settle.revision != proxy.revision {
                    answer.stale += u64::from(winner.is_none());
                } else if winner.is_some() {
                    let known = winner.filter(|_| seq > proxy.floor());
                    answer.already.push((SeqRange::one(seq), known));
                } else {
                    answer.settled += 1;
                    let attempts = proxy.attempts.remove(&seq).unwrap_or(0);
                    proxy.outcomes.insert(seq, outcome);
                    if outcome == Outcome::DeadLettered {
                        let proxy_name = proxy.name.clone();
                        let reason = part.reason.clone();
                        let letter =
                            DeadLetter { channel, proxy: id, proxy_name, seq, attempts, reason };
                        letters.push(letter);
                    }
                }
            }
        }
        letters.retain(|letter| !self.forward(letter));
        answer.dead_letters = self.append_letters(channel, letters);
        Ok(Reply::Settled(answer))
    }

    fn append_letters(
        &mut self,
        origin: ChannelId,
        letters: Vec<DeadLetter>,
    ) -> Option<(ChannelId, SeqRange)> {
        let events = self.channels[&origin].events.clone();
        let types = self.channels[&origin].types.clone();
        let name = self.channels[&origin].name.dead_letter();
        letters.first()?;
        let found = self.channels.iter().find(|(_, channel)| channel.name == name);
        let id = match found.map(|(id, _)| *id) {
            Some(id) => id,
            None => {
                let history = [(Property::HistoryEvents, 0), (Property::HistoryBytes, 0)];
                self.add_channel(name, Qos::from(history))
            }
        };
        let interested = self.interested(id);
        let channel = self.channels.get_mut(&id).unwrap();
        let first = channel.next_seq();
        for letter in letters {
            let event = events[letter.seq as usize - 1];
            let kind = types[letter.seq as usize - 1].clone();
            channel.letters.insert(channel.next_seq(), letter);
            channel.accept(event, kind, self.stamp);
            channel.no_interest += u64::from(!interested);
        }
        channel.trim(self.stamp);
        let range = SeqRange { first, last: channel.next_seq() - 1 };
        self.push_out(id);
        Some((id, range))
    }

    /// Ten letters or 150 bytes of them may be kept, and one whatever its size.
    fn push_out(&mut self, id: ChannelId) {
        loop {
            let channel = self.channels.get_mut(&id).unwrap();
            let size = |seq: &Seq| u64::from(channel.events[*seq as usize - 1].1);
            let bytes: u64 = channel.letters.keys().map(size).sum();
            if (channel.letters.len() <= 10 && bytes <= 150) || channel.letters.len() <= 1 {
                return;
            }
            let (oldest, _) = channel.letters.pop_first().unwrap();
            channel.counts.pushed_out += 1;
            self.end_for_all(id, oldest, Outcome::Discarded, None);
        }
    }

    /// Ends an event for all proxies of a channel that wait for it, but for one.
    fn end_for_all(&mut self, id: ChannelId, seq: Seq, outcome: Outcome, but: Option<ProxyId>) {
        for (proxy_id, proxy) in &mut self.proxies {
            let waits = proxy.start <= seq && !proxy.outcomes.contains_key(&seq);
            if proxy.channel == id && waits && Some(*proxy_id) != but {
                proxy.outcomes.insert(seq, outcome);
                proxy.attempts.remove(&seq);
            }
        }
    }

    /// Letters are replayed, or dropped.
    fn end_letters(&mut self, id: ChannelId, named: &SeqRanges, to: Option<ReplayTo>) -> Answer {
        if !self.channel(id)?.is_dead_letters() {
            return Err(refuse(Code::NotAllowed));
        }
        if named.iter().map(|range| u128::from(range.len())).sum::<u128>() > 1000 {
            return Err(refuse(Code::BadRequest));
        }
        let (mut runs, mut full) = (Vec::new(), None);
        for seq in named.iter().flat_map(|range| range.first..=range.last) {
            let known = self.channels[&id].letters.get(&seq).cloned();
            let fate = match (known, to) {
                (None, _) => DeadLetterEffect::Unknown,
                (Some(_), None) => DeadLetterEffect::Dropped,
                (Some(letter), Some(to)) => match self.replay(id, seq, &letter, to, full) {
                    Ok(fate) => fate,
                    Err(refused) => {
                        if matches!(refused.code, Code::ChannelFull | Code::TooManyTypes) {
                            full = Some(refused.code);
                        }
                        DeadLetterEffect::Refused(refused)
                    }
                },
            };
            let counts = &mut self.channels.get_mut(&id).unwrap().counts;
            match fate {
                DeadLetterEffect::Dropped => counts.dropped += 1,
                DeadLetterEffect::Replayed { .. } => counts.replayed += 1,
                _ => {}
            }
            if matches!(fate, DeadLetterEffect::Dropped | DeadLetterEffect::Replayed { .. }) {
                self.channels.get_mut(&id).unwrap().letters.remove(&seq);
                self.end_for_all(id, seq, Outcome::Skipped, None);
            }
            runs.push(DeadLetterRun { letters: SeqRange::one(seq), fate });
        }
        Ok(Reply::Letters(runs))
    }

    fn replay(
        &mut self,
        dead: ChannelId,
        seq: Seq,
        letter: &DeadLetter,
        to: ReplayTo,
        full: Option<Code>,
    ) -> Result<DeadLetterEffect, Rejection> {
        if let Some(code) = full {
            return Err(refuse(code));
        }
        if to == ReplayTo::Proxy && !self.proxies.contains_key(&letter.proxy) {
            return Err(refuse(Code::UnknownProxy));
        }
        self.channel(letter.channel)?;
        if !self.interested(letter.channel) {
            return Err(refuse(Code::NotAllowed));
        }
        let first = self.append_copy(dead, seq, letter.channel)?;
        self.trim(letter.channel);
        if to == ReplayTo::Proxy {
            self.end_for_all(letter.channel, first, Outcome::Skipped, Some(letter.proxy));
        }
        Ok(DeadLetterEffect::Replayed { channel: letter.channel, first })
    }

    fn record_jobs(&mut self, id: ProxyId, jobs: &JobRecords) -> Answer {
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        let pending = self.backlog(id);
        self.proxies.get_mut(&id).unwrap().jobs.push((pending, jobs.clone()));
        Ok(Reply::Done)
    }

    fn delay(&mut self, id: ProxyId, events: &[(Seq, Delay)]) -> Answer {
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        for &(seq, delay) in events {
            for seq in self.offered(id, &SeqRanges::from_iter([seq])) {
                let known = self.proxies.get_mut(&id).unwrap().delays.entry(seq).or_default();
                *known = delay.max(*known);
            }
        }
        Ok(Reply::Done)
    }

    fn count_attempts(&mut self, id: ProxyId, sequences: &SeqRanges) -> Answer {
        if sequences.count() > limits::ATTEMPTS_PER_COMMAND_MAX {
            return Err(refuse(Code::BadRequest));
        }
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        for seq in self.offered(id, sequences) {
            let proxy = self.proxies.get_mut(&id).unwrap();
            if !proxy.outcomes.contains_key(&seq) {
                *proxy.attempts.entry(seq).or_default() += 1;
            }
        }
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
