//! A naive reference model of the machine, written without regard to cost.

mod append;
mod definitions;
mod filters;
mod hosts;
mod lanes;
mod moves;
mod schedules;
mod settlement;
mod subjects;
mod transactions;
mod users;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};

use self::filters::FilterModel;
use self::subjects::SubjectModel;
use self::transactions::Answers;
use crate::leases::JobRecords;
use crate::machine::{Batch, Command, DeadLetter, DeadLetterCounts, Reply, Schedule, Tally};
use crate::types::{
    ChannelId, ClusterId, Code, ConsumerIdentity, DedupKey, Delay, EventType, LaneId,
    MemberCluster, MoveTask, Name, Opener, Outcome, PayloadKey, ProxyId, Qos, QosKey, QueueName,
    Rejection, Route, Seq, Side, Subscription, Tenure, Timestamp, TokenDigest, User, Webhook,
    limits,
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
        QosKey::EVENT_RELIABILITY.resolve(&[&self.qos]) == 1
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
        let value = |property: QosKey| property.resolve(&[&self.qos]) as u64;
        let age = value(QosKey::HISTORY_AGE) * 1000;
        let mut kept = Tally::default();
        let mut start = self.next_seq();
        for ((_, size), accepted) in self.events.iter().zip(&self.accepted).rev() {
            kept.events += 1;
            kept.bytes += u64::from(*size);
            if kept.events > value(QosKey::HISTORY_EVENTS)
                || kept.bytes > value(QosKey::HISTORY_BYTES)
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
        let value = |property: QosKey| property.resolve(&[&self.qos]) as u64;
        let length = value(QosKey::MAX_QUEUE_LENGTH);
        let long =
            length > 0 && value(QosKey::REJECT_NEW_EVENTS) == 1 && pending.events >= length * times;
        long || pending.bytes + u64::from(size) > value(QosKey::MAX_QUEUE_BYTES) * times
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

/// The defaults of the levels that the model follows, as far as they differ from the newest.
pub fn old_defaults() -> Qos {
    let keys = [QosKey::MAX_DELIVERIES, QosKey::REDELIVERY_DELAY_MAX, QosKey::ON_FILTER_ERROR];
    Qos::from(keys.map(|key| (key, 0)))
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
            Command::ChangeUserWithAppend { .. } | Command::RecordStackTrace(_) => {
                unreachable!("`stack_traces.rs` tests it")
            }
            Command::NoteAttempts { .. } => unreachable!("`job_history.rs` tests it"),
            Command::ReleaseHold => unreachable!("`restored.rs` tests it"),
            Command::NoteErasure(_) => unreachable!("`erasure_notes.rs` tests it"),
            Command::AddUserWithValidity { .. }
            | Command::RotateUserWithValidity { .. }
            | Command::AddExpiringAccessKey { .. } => unreachable!("`lifetimes.rs` tests it"),
            Command::NoteCancelled(_) => unreachable!("`cancelled_jobs.rs` tests it"),
            Command::NoteArchive(_)
            | Command::NoteArchiveTroubles { .. }
            | Command::ForgetArchive { .. }
            | Command::RestrictLane { .. } => {
                unreachable!("`archives.rs` tests it")
            }
            Command::ChangeUserWithProxies { .. } => unreachable!("`stored.rs` tests it"),
            Command::ChangeUserWithRead { .. }
            | Command::Redefine(_)
            | Command::BeginProtocol17
            | Command::BeginProtocol18
            | Command::BeginProtocol19 => {
                unreachable!("`redefine.rs` tests it")
            }
            Command::SealPage { .. }
            | Command::LoadPage { .. }
            | Command::CopyRecords(_)
            | Command::GiveUpLost { .. } => {
                unreachable!("`pages.rs` compares a machine that seals with one that does not")
            }
            Command::TransactIf(..) | Command::EraseEvents { .. } => {
                unreachable!("`keys.rs` has a model of its own")
            }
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
            | Command::BindImport { .. }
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
            | Command::SetTimeBack { .. }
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
                if self.clusters.iter().any(|(known, (digest, _))| known == name || digest == token)
                {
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
                            .any(|(other, (_, id))| other != name && id == cluster) =>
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
}
