//! Histories as text: each file under `tests/machine` is a script and its reviewed trace.
//!
//! After an intended change, `UPDATE_GOLDENFILES=1 cargo test machine::tests::scripts` rewrites
//! the traces; read the diff.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use super::random::owned;
use super::random_users::token;
use super::random_webhooks::{secret, url, with_webhook};
use super::{batch, block};
use crate::machine::{
    Channel, ClusterReportRecord, Command, DeadLetterCounts, DeadLetterEffect, DeadLetterRun,
    DeliveryAttributes, FilterResults, LaneTarget, Machine, Proxy, Publish, Published,
    RecordedOutcome, ReplayTo, Reply, ReporterId, RightsChange, Settle, SettlePart, Settled,
    Target, WebhookUpdate,
};
use crate::types::{
    ChannelId, ClusterId, ConsumerIdentity, DedupKey, Event, FilterError, Interest, LaneId,
    MemberCluster, Name, NodeId, Opener, Outcome, ProxyId, ProxyQos, Qos, QosKey, QosSetting,
    Rights, Route, SeqRange, SeqRanges, Side, Start, Subscription, Tenure, Timestamp, TypePattern,
    User, Validity, Webhook,
};
use bytes::Bytes;

type Failure = Box<dyn Error>;

/// What a script can say.
#[derive(goldenscript::Command)]
enum Line {
    /// A leader takes office.
    Begin,
    /// Creates a channel.
    Channel {
        name: String,
        #[arg(key)]
        pending_max: Option<u64>,
        #[arg(key)]
        history: Option<u64>,
    },
    /// Deletes a channel.
    RmChannel(String),
    /// Creates a proxy `CHANNEL/NAME`. The URL and the secret of a webhook are numbers here.
    Proxy {
        path: String,
        #[arg(key)]
        start: Option<String>,
        #[arg(key)]
        max_deliveries: Option<u32>,
        #[arg(key)]
        admin: Option<String>,
        #[arg(key)]
        qos: Option<String>,
        #[arg(key)]
        types: Option<String>,
        #[arg(key)]
        filter: Option<String>,
        #[arg(key)]
        webhook: Option<u8>,
        #[arg(key)]
        secret: Option<u8>,
    },
    /// Changes the webhook of a proxy, by default as root.
    Webhook {
        path: String,
        #[arg(key)]
        url: Option<u8>,
        #[arg(key)]
        secret: Option<u8>,
        #[arg(key)]
        owner: Option<String>,
    },
    /// Removes the webhook of a proxy.
    RmWebhook(String),
    /// The webhooks, with the settings of their proxies.
    Webhooks,
    /// Creates a consumer admin `CHANNEL/NAME`.
    Admin {
        path: String,
        changes: Vec<String>,
        #[arg(key)]
        types: Option<String>,
        #[arg(key)]
        filter: Option<String>,
    },
    /// Changes what `admin CHANNEL/NAME` or `proxy CHANNEL/NAME` wants, by patterns with commas between
    /// them.
    Subscribe {
        level: String,
        path: String,
        #[arg(key)]
        add: Option<String>,
        #[arg(key)]
        remove: Option<String>,
    },
    /// Sets the filter of a target, named as for `qos`; without an expression, removes it.
    Filter { level: String, path: String, expression: Option<String> },
    /// The results of evaluating the filters of `CHANNEL/PROXY`, by default under its current filter
    /// revision. Sets of events are ranges with commas between them.
    Evaluated {
        path: String,
        #[arg(key)]
        revision: Option<u64>,
        #[arg(key)]
        filtered: Option<String>,
        #[arg(key)]
        errors: Option<String>,
        #[arg(key)]
        letters: Option<String>,
        /// The new value of both marks.
        #[arg(key)]
        to: Option<u64>,
    },
    /// The filters of a proxy and its admin, their state and their errors.
    Filters(String),
    /// The filter that the events of a lane must pass.
    LaneFilter(String),
    /// Skips the pending events in these ranges.
    Purge { path: String, ranges: Vec<String> },
    /// Replaces a proxy by one that starts elsewhere.
    Seek { path: String, start: String },
    /// The recorded outcome of each event of a proxy's channel.
    Outcomes(String),
    /// The types of what is retained.
    Types(String),
    /// What a proxy and its admin want.
    Wants(String),
    /// Deletes a consumer admin.
    RmAdmin(String),
    /// Creates a supplier admin `CHANNEL/NAME`.
    SupplierAdmin {
        path: String,
        changes: Vec<String>,
        #[arg(key)]
        types: Option<String>,
        #[arg(key)]
        filter: Option<String>,
    },
    /// Deletes a supplier admin.
    RmSupplierAdmin(String),
    /// Sets properties (`PROPERTY.VALUE`) of `channel NAME`, `admin CHANNEL/NAME`,
    /// `supplier CHANNEL/NAME` (a supplier admin), `proxy CHANNEL/NAME` or `lane ALIAS`.
    Qos { level: String, path: String, changes: Vec<String> },
    /// Sets the `dead_letter_channel` of `CHANNEL/PROXY`, and other properties as for `qos`.
    DeadLettersTo { path: String, channel: String, changes: Vec<String> },
    /// Suspends or resumes.
    Suspend { level: String, path: String, suspended: bool },
    /// What holds for a proxy, inherited or its own.
    Service(String),
    /// Publishes events with these ids; `none`: without one.
    Ids { alias: String, first: u64, ids: Vec<String> },
    /// Publishes events that came over a bridge from `CLUSTER/PROXY`, by their sequences there. The first
    /// was accepted there `at` that time, the others one after the other, if that is said.
    Cross {
        alias: String,
        first: u64,
        from: String,
        seqs: Vec<u64>,
        #[arg(key)]
        floor: Option<u64>,
        #[arg(key)]
        at: Option<u64>,
    },
    /// Member clusters: `add NAME TOKEN`, `rm NAME`, `bind NAME CLUSTER`, `reseed NAME`; tokens are
    /// numbers here.
    Cluster { what: String, name: String, value: Option<u64> },
    /// The member clusters.
    Clusters,
    /// Users: `add`, `set`, `rotate` or `rm`. The overlap is in seconds, and `none` clears the role
    /// or the limit. `expires` is a number of seconds, `never`, or `void` for no token.
    User {
        what: String,
        name: String,
        #[arg(key)]
        token: Option<u8>,
        #[arg(key)]
        overlap: Option<u64>,
        #[arg(key)]
        expires: Option<String>,
        #[arg(key)]
        publish: Option<String>,
        #[arg(key)]
        consume: Option<String>,
        #[arg(key)]
        manage: Option<String>,
        #[arg(key)]
        role: Option<String>,
        #[arg(key)]
        connections: Option<String>,
    },
    /// The users, with their rights and the tokens that work now.
    Users,
    /// The owner of a lane.
    Owner(String),
    /// Seconds pass.
    Seconds(u64),
    /// Publishes one event that asks for something: `id.ID`, `priority.N`, `timeout.MS`, `start.MS`,
    /// `stop.MS`; or has a `domain.D` or a `type.T`.
    Ask { alias: String, sequence: u64, asks: Vec<String> },
    /// Deletes a proxy.
    RmProxy(String),
    /// Opens a lane in a channel for a supplier, known to the script as the alias. Without a `user`,
    /// root opens it.
    Open {
        channel: String,
        alias: String,
        #[arg(key)]
        name: Option<String>,
        #[arg(key)]
        attempt: Option<u64>,
        #[arg(key)]
        admin: Option<String>,
        #[arg(key)]
        user: Option<String>,
        #[arg(key)]
        takes_over: Option<bool>,
    },
    /// The supplier of a known lane opens it again, for the next time unless it is said for which.
    Reopen {
        alias: String,
        #[arg(key)]
        attempt: Option<u64>,
        #[arg(key)]
        user: Option<String>,
        #[arg(key)]
        takes_over: Option<bool>,
    },
    /// It does so by itself, after its connection was lost.
    Return {
        alias: String,
        #[arg(key)]
        user: Option<String>,
        #[arg(key)]
        takes_over: Option<bool>,
    },
    /// Publishes events of these sizes from a lane sequence on.
    Publish {
        alias: String,
        first: u64,
        sizes: Vec<u32>,
        #[arg(key)]
        epoch: Option<u32>,
    },
    /// Steps over refused sequences.
    Skip { alias: String, through: u64 },
    /// Forgets idle lanes.
    Expire(Vec<String>),
    /// Settles ranges of `CHANNEL/PROXY`.
    Settle {
        path: String,
        outcome: String,
        ranges: Vec<String>,
        #[arg(key)]
        revision: Option<u64>,
        #[arg(key)]
        token: Option<u64>,
    },
    /// From now on this client holds an exclusive proxy; 0: nobody does.
    Hold { path: String, client: u64 },
    /// Replays dead letters of a dead-letter channel, for the proxy that gave them up or for all.
    Replay {
        channel: String,
        ranges: Vec<String>,
        #[arg(key)]
        to_all: Option<bool>,
    },
    /// Drops dead letters of a dead-letter channel.
    Drop { channel: String, ranges: Vec<String> },
    /// Forgets what is too old for the history of these channels.
    Trim(Vec<String>),
    /// These proxies have clients, or had until now.
    Active(Vec<String>),
    /// Deletes these proxies, as far as nobody was there for too long.
    ExpireProxies(Vec<String>),
    /// Counts attempts.
    Attempt { path: String, ranges: Vec<String> },
    /// Time passes.
    Hours(u64),
    /// The machine goes through its snapshot, as in a restart or a transfer.
    Restart,
    /// Asks for the hash.
    Checkpoint,
    /// What a channel and its proxies look like.
    Show(String),
}

/// A machine and the log it is fed; a follower is fed the same.
#[derive(Default)]
struct Runner {
    machine: Machine,
    follower: Machine,
    index: u64,
    stamp: Timestamp,
    lanes: BTreeMap<String, LaneId>,
    /// As whom each supplier asked for its lane last.
    openers: BTreeMap<String, Opener>,
}

impl goldenscript::Runner for Runner {
    type Command = Line;

    fn run(&mut self, line: &Line, context: &goldenscript::Context) -> Result<String, Failure> {
        match line {
            Line::Seconds(seconds) => self.stamp = self.stamp.plus_millis(seconds * 1000),
            Line::Hours(hours) => self.stamp = self.stamp.plus_millis(hours * 3_600_000),
            Line::Restart => self.machine = Machine::decode(&self.machine.encode())?,
            Line::Show(channel) => return self.show(channel),
            Line::Clusters => {
                let say = |m: &Arc<MemberCluster>| {
                    format!("{}: {:?}", m.name, m.cluster.map(|cluster| cluster.0))
                };
                let clusters: Vec<String> = self.machine.member_clusters().map(say).collect();
                let seen = |((token, name), seen): (&ReporterId, &ClusterReportRecord)| {
                    let who = if token.is_some() { "member" } else { "other" };
                    format!("\n{who} {name} at {}: {:?}", seen.at, seen.report)
                };
                let seen: String = self.machine.cluster_reports().map(seen).collect();
                return Ok(format!("{}{seen}", clusters.join("; ")));
            }
            Line::Users => {
                let say = |user: &Arc<User>| say_user(&self.machine, user, self.stamp);
                return Ok(self.machine.users().map(say).collect::<Vec<_>>().join("\n"));
            }
            Line::Webhooks => return Ok(say_webhooks(&self.machine)),
            Line::Owner(alias) => {
                let lane = self.machine.lane(self.lane(alias)?).ok_or("the lane is gone")?;
                return Ok(format!("owner: {}", lane.owner().map_or("none", Name::as_str)));
            }
            Line::Types(channel) => return Ok(say_types(self.channel(channel)?)),
            Line::Wants(path) => {
                let Interest { own, admin } = self.machine.interest(self.proxy(path)?);
                return Ok(format!("{own}; its admin: {admin}"));
            }
            Line::Filters(path) => return Ok(say_filters(&self.machine, self.proxy(path)?)),
            Line::Outcomes(path) => return Ok(say_outcomes(&self.machine, self.proxy(path)?)),
            Line::LaneFilter(alias) => {
                return Ok(self
                    .machine
                    .supplier_filter(self.lane(alias)?)
                    .unwrap_or("none")
                    .into());
            }
            Line::Service(path) => return Ok(say_service(self.proxy(path)?.service())),
            line => {
                let command = as_user(line, self.command(line)?)?;
                let reply = self.apply(command, context.tags.contains("late"));
                if let (Line::Open { alias, .. }, Reply::LaneOpened { lane, .. }) = (line, &reply) {
                    self.lanes.insert(alias.clone(), *lane);
                }
                return Ok(say(&reply));
            }
        }
        Ok(String::new())
    }

    /// Holds after every line: the ledger, the kept hash, and what a follower has come to.
    fn end_command(&mut self, _: &Line, _: &goldenscript::Context) -> Result<String, Failure> {
        self.machine.check_ledger()?;
        assert_eq!(self.machine.hash(), self.machine.recompute_hash());
        assert_eq!(self.machine.hash(), self.follower.hash());
        Ok(String::new())
    }
}

impl Runner {
    /// Applies one entry. With `late` it was proposed in a tenure before the current one.
    fn apply(&mut self, command: Command, late: bool) -> Reply {
        let tenure = if late { Tenure(0) } else { self.machine.tenure() };
        self.index += 1;
        let batch = batch(tenure, self.stamp, vec![command]);
        let replies = self.machine.apply_batch(self.index, &batch);
        assert_eq!(self.follower.apply_batch(self.index, &batch), replies);
        replies.into_iter().next().unwrap()
    }

    fn channel(&self, name: &str) -> Result<&Channel, Failure> {
        let channel = self.machine.channel_by_name(&Name::new(name)?);
        channel.ok_or_else(|| format!("no channel {name}").into())
    }

    fn proxy(&self, path: &str) -> Result<&Proxy, Failure> {
        let (channel, name) = path.split_once('/').ok_or("not CHANNEL/PROXY")?;
        let id = self.channel(channel)?.proxy(&Name::new(name)?);
        id.and_then(|id| self.machine.proxy(id)).ok_or_else(|| format!("no proxy {path}").into())
    }

    fn target(&self, level: &str, path: &str) -> Result<Target, Failure> {
        let (channel, name) = path.split_once('/').unwrap_or((path, ""));
        Ok(match level {
            "channel" => Target::Channel(self.channel(path)?.id()),
            "admin" => Target::Admin(self.channel(channel)?.id(), Side::Consumer, Name::new(name)?),
            "supplier" => {
                Target::Admin(self.channel(channel)?.id(), Side::Supplier, Name::new(name)?)
            }
            "lane" => Target::Lane(self.lane(path)?),
            _ => Target::Proxy(self.proxy(path)?.id()),
        })
    }

    fn admin(&self, path: &str) -> Result<(ChannelId, Name), Failure> {
        let (channel, name) = path.split_once('/').ok_or("not CHANNEL/ADMIN")?;
        Ok((self.channel(channel)?.id(), Name::new(name)?))
    }

    fn lane(&self, alias: &str) -> Result<LaneId, Failure> {
        self.lanes.get(alias).copied().ok_or_else(|| format!("no lane {alias}").into())
    }

    fn epoch(&self, lane: LaneId) -> u32 {
        self.machine.lane(lane).map_or(1, |lane| lane.epoch())
    }

    fn publish(
        &self,
        alias: &str,
        first_sequence: u64,
        events: impl Iterator<Item = Event>,
    ) -> Result<Command, Failure> {
        let lane = self.lane(alias)?;
        let (mut block, mut count) = (Vec::new(), 0);
        for event in events {
            let event = event.encode()?;
            block.extend_from_slice(&(event.len() as u32).to_le_bytes());
            block.extend_from_slice(event.as_bytes());
            count += 1;
        }
        Ok(Command::Publish(Publish {
            channel: self.machine.lane(lane).map_or(ChannelId(1), |l| l.channel()),
            lane,
            epoch: self.epoch(lane),
            first_sequence,
            count,
            events: block.into(),
        }))
    }

    /// As whom a supplier asks now.
    fn opener(&mut self, alias: &str, attempt: Option<u64>) -> Opener {
        let newcomer = Opener { client: self.openers.len() as u64 + 1, attempt: 0 };
        let last = self.openers.entry(alias.into()).or_insert(newcomer);
        let opener = Opener { attempt: attempt.unwrap_or(last.attempt + 1), ..*last };
        last.attempt = last.attempt.max(opener.attempt);
        opener
    }

    fn command(&mut self, line: &Line) -> Result<Command, Failure> {
        Ok(match line {
            Line::Begin => Command::BeginTenure { node: NodeId(1) },
            Line::Channel { name, pending_max, history } => {
                let mut qos = Qos::default();
                qos.set(QosKey::MAX_QUEUE_BYTES, pending_max.map(|n| n as i64));
                qos.set(QosKey::HISTORY_EVENTS, history.map(|n| n as i64));
                Command::CreateChannel { name: Name::new(name)?, qos }
            }
            Line::RmChannel(name) => Command::DeleteChannel { channel: self.channel(name)?.id() },
            Line::Proxy {
                path,
                start,
                max_deliveries,
                admin,
                qos,
                types,
                filter,
                webhook,
                secret: key,
            } => {
                let (channel, name) = path.split_once('/').ok_or("not CHANNEL/PROXY")?;
                let channel = self.channel(channel).map_or(ChannelId(99), Channel::id);
                let start = parse_start(start.as_deref())?;
                let admin = admin.as_deref().map(Name::new).transpose()?;
                let mut set = Qos::default();
                set.apply(&parse_changes(qos.as_slice())?);
                set.set(QosKey::MAX_DELIVERIES, max_deliveries.map(i64::from));
                let name = Name::new(name)?;
                let types =
                    Subscription::from_iter(parse_patterns(types)?).with_filter(filter.as_deref());
                let create = Command::CreateProxy { channel, name, start, admin, qos: set, types };
                let Some(number) = webhook else { return Ok(create) };
                let webhook =
                    Webhook::new(url(*number), secret(key.unwrap_or(9)), Name::new(User::ROOT)?);
                with_webhook(create, webhook, key.is_none())
            }
            Line::Webhook { path, url: number, secret: key, owner } => {
                let owner = Name::new(owner.as_deref().unwrap_or(User::ROOT))?;
                let update = WebhookUpdate {
                    url: number.map(url),
                    secret: key.map(secret),
                    mode: None,
                    owner,
                };
                Command::SetWebhook { proxy: self.proxy(path)?.id(), update: Box::new(update) }
            }
            Line::RmWebhook(path) => Command::RemoveWebhook { proxy: self.proxy(path)?.id() },
            Line::Admin { path, changes, types, filter }
            | Line::SupplierAdmin { path, changes, types, filter } => {
                let (channel, name) = self.admin(path)?;
                let side = match line {
                    Line::Admin { .. } => Side::Consumer,
                    _ => Side::Supplier,
                };
                let mut qos = Qos::default();
                qos.apply(&parse_changes(changes)?);
                let types =
                    Subscription::from_iter(parse_patterns(types)?).with_filter(filter.as_deref());
                Command::CreateAdmin { channel, side, name, qos, types }
            }
            Line::Subscribe { level, path, add, remove } => Command::Subscribe {
                target: self.target(level, path)?,
                add: parse_patterns(add)?,
                remove: parse_patterns(remove)?,
            },
            Line::RmAdmin(path) => {
                let (channel, name) = self.admin(path)?;
                Command::DeleteAdmin { channel, side: Side::Consumer, name }
            }
            Line::RmSupplierAdmin(path) => {
                let (channel, name) = self.admin(path)?;
                Command::DeleteAdmin { channel, side: Side::Supplier, name }
            }
            Line::Qos { level, path, changes } => {
                let (target, settings) = (self.target(level, path)?, parse_changes(changes)?);
                let released = |(key, value): &QosSetting| Some((key.property()?, *value));
                match settings.iter().map(released).collect() {
                    Some(changes) => Command::SetQos { target, changes },
                    None => Command::ChangeQos { target, settings },
                }
            }
            Line::DeadLettersTo { path, channel, changes } => Command::SetDeadLetterChannel {
                proxy: self.proxy(path)?.id(),
                channel: channel.parse()?,
                settings: parse_changes(changes)?,
            },
            Line::Filter { level, path, expression } => {
                Command::SetFilter { target: self.target(level, path)?, filter: expression.clone() }
            }
            Line::Evaluated { path, revision, filtered, errors, letters, to } => {
                let (proxy, errors) = (self.proxy(path)?, parse_set(errors)?);
                let current = proxy.content_filter().map_or(0, |filter| filter.revision);
                let reason = |seq| format!("event {seq} has no region");
                let error = |seq| FilterError { seq, kind: "missing".into(), message: reason(seq) };
                let letters = parse_set(letters)?;
                let letters = letters.iter().flat_map(|range| range.first..=range.last);
                Command::SettleFiltered(FilterResults {
                    proxy: proxy.id(),
                    revision: revision.unwrap_or(current),
                    filtered: parse_set(filtered)?,
                    dead_letters: letters.map(|seq| (seq, reason(seq))).collect(),
                    latest_error: errors.last_upto(u64::MAX).map(error),
                    errors,
                    evaluated: to.unwrap_or(0),
                    watermark: to.unwrap_or(0),
                })
            }
            Line::Purge { path, ranges } => {
                Command::Purge { proxy: self.proxy(path)?.id(), sequences: parse_ranges(ranges)? }
            }
            Line::Seek { path, start } => {
                Command::Seek { proxy: self.proxy(path)?.id(), start: parse_start(Some(start))? }
            }
            Line::Suspend { level, path, suspended } => {
                let target = self.target(level, path)?;
                Command::Suspend { target, suspended: *suspended }
            }
            Line::Ask { alias, sequence, asks } => {
                self.publish(alias, *sequence, std::iter::once(parse_asks(asks)?))?
            }
            Line::Ids { alias, first, ids } => {
                let of_id = |id: &String| (id != "none").then(|| DedupKey::of("", id));
                let events = ids.iter().map(|id| Event { dedup: of_id(id), ..Event::of_body("") });
                self.publish(alias, *first, events)?
            }
            Line::Cross { alias, first, from, seqs, floor, at } => {
                let (cluster, proxy) = from.split_once('/').ok_or("not CLUSTER/PROXY")?;
                let (path, proxy) = (vec![ClusterId(cluster.parse()?)], ProxyId(proxy.parse()?));
                let of_seq = |(i, seq): (u64, &u64)| {
                    let (path, floor) = (path.clone(), floor.unwrap_or(1));
                    let accepted = Timestamp(at.map_or(0, |at| at + i));
                    let route =
                        Some(Route { path, proxy, seq: *seq, floor, accepted, first: None });
                    Event { route, ..Event::of_body("") }
                };
                self.publish(alias, *first, (0..).zip(seqs).map(of_seq))?
            }
            Line::RmProxy(path) => Command::DeleteProxy { proxy: self.proxy(path)?.id() },
            Line::Open { channel, alias, name, attempt, admin, .. } => {
                let target = match name {
                    Some(name) => LaneTarget::Named(Name::new(name)?),
                    None => LaneTarget::Fresh,
                };
                let channel = self.channel(channel)?.id();
                let admin = admin.as_deref().map(Name::new).transpose()?;
                Command::OpenLane { channel, target, opener: self.opener(alias, *attempt), admin }
            }
            Line::Reopen { alias, attempt, .. } => {
                let lane = self.lane(alias)?;
                let channel = self.machine.lane(lane).map_or(ChannelId(1), |l| l.channel());
                let (target, opener) = (LaneTarget::Existing(lane), self.opener(alias, *attempt));
                Command::OpenLane { channel, target, opener, admin: None }
            }
            Line::Return { alias, .. } => {
                let (lane, opener) = (self.lane(alias)?, self.opener(alias, None));
                let channel = self.machine.lane(lane).map_or(ChannelId(1), |l| l.channel());
                Command::OpenLane {
                    channel,
                    target: LaneTarget::Reopened(lane),
                    opener,
                    admin: None,
                }
            }
            Line::Publish { alias, first, sizes, epoch } => {
                let lane = self.lane(alias)?;
                Command::Publish(Publish {
                    channel: self.machine.lane(lane).map_or(ChannelId(1), |l| l.channel()),
                    lane,
                    epoch: epoch.unwrap_or(self.epoch(lane)),
                    first_sequence: *first,
                    count: sizes.len() as u32,
                    events: block(sizes),
                })
            }
            Line::Skip { alias, through } => {
                let lane = self.lane(alias)?;
                Command::SkipSequences { lane, epoch: self.epoch(lane), through: *through }
            }
            Line::Expire(aliases) => {
                let lanes =
                    aliases.iter().map(|alias| self.lane(alias)).collect::<Result<_, _>>()?;
                Command::ExpireLanes { lanes }
            }
            Line::Settle { path, outcome, ranges, revision, token } => {
                let outcome = Outcome::ALL.into_iter().find(|o| o.as_str() == outcome);
                let outcome = outcome.ok_or("no such outcome")?;
                let reason = format!("gave up as {outcome}");
                let part = SettlePart { outcome, sequences: parse_ranges(ranges)?, reason };
                let revision = revision.unwrap_or(1);
                // A proxy that was deleted since has no id any more.
                let proxy = self.proxy(path).map_or(ProxyId(99), Proxy::id);
                let fencing = token.unwrap_or(0);
                Command::Settle(Settle { proxy, revision, fencing, parts: vec![part] })
            }
            Line::Hold { path, client } => {
                let holder = ConsumerIdentity { client: *client, consumer: 1 };
                let holder = Some(holder).filter(|holder| holder.client > 0);
                Command::Hold { proxy: self.proxy(path)?.id(), holder }
            }
            Line::Attempt { path, ranges } => {
                let proxy = self.proxy(path)?.id();
                Command::CountAttempts { proxy, sequences: parse_ranges(ranges)? }
            }
            Line::Replay { channel, ranges, to_all } => Command::ReplayLettersWithIds {
                channel: self.channel(channel)?.id(),
                sequences: parse_ranges(ranges)?,
                to: if to_all.unwrap_or(false) { ReplayTo::All } else { ReplayTo::Proxy },
            },
            Line::Drop { channel, ranges } => Command::DropLetters {
                channel: self.channel(channel)?.id(),
                sequences: parse_ranges(ranges)?,
            },
            Line::Trim(names) => {
                let channels = names.iter().map(|name| Ok(self.channel(name)?.id()));
                Command::TrimHistory { channels: channels.collect::<Result<_, Failure>>()? }
            }
            Line::Active(paths) => {
                let proxies = paths.iter().map(|path| Ok(self.proxy(path)?.id()));
                Command::MarkActive { proxies: proxies.collect::<Result<_, Failure>>()? }
            }
            Line::ExpireProxies(paths) => {
                let proxies = paths.iter().map(|path| Ok(self.proxy(path)?.id()));
                Command::ExpireProxies { proxies: proxies.collect::<Result<_, Failure>>()? }
            }
            Line::Cluster { what, name, value } => {
                let (name, value) = (Name::new(name)?, value.unwrap_or(0));
                match what.as_str() {
                    "add" => Command::AddCluster(MemberCluster {
                        name,
                        token: token(value as u8),
                        cluster: None,
                        publish: Default::default(),
                        consume: Default::default(),
                    }),
                    "rm" => Command::RemoveCluster { name },
                    "see" => Command::SeeCluster {
                        speaker: ((value > 0).then(|| token(value as u8)), name),
                        report: Bytes::from_static(b"well"),
                    },
                    "bind" => Command::BindCluster { name, cluster: Some(ClusterId(value)) },
                    _ => Command::BindCluster { name, cluster: None },
                }
            }
            Line::User { .. } => user_command(line)?,
            Line::Checkpoint => Command::Checkpoint,
            Line::Hours(_)
            | Line::Seconds(_)
            | Line::Restart
            | Line::Show(_)
            | Line::Service(_)
            | Line::Types(_)
            | Line::Clusters
            | Line::Users
            | Line::Owner(_)
            | Line::Filters(_)
            | Line::LaneFilter(_)
            | Line::Outcomes(_)
            | Line::Webhooks
            | Line::Wants(_) => return Err("not a command".into()),
        })
    }

    fn show(&self, name: &str) -> Result<String, Failure> {
        let channel = self.channel(name)?;
        let (retained, pending) = (channel.retained(), channel.pending());
        let mut out = String::new();
        writeln!(
            out,
            "{name}: accepted {}, no interest {}, retained {} ({} bytes), pending {} ({} bytes)",
            channel.accepted(),
            channel.no_interest(),
            retained.events,
            retained.bytes,
            pending.events,
            pending.bytes,
        )?;
        let slots = (1..channel.next_seq()).filter_map(|seq| Some((seq, channel.slot(seq)?)));
        let mark = |mark: DeliveryAttributes| match mark == DeliveryAttributes::default() {
            true => String::new(),
            false => {
                let (start, stop) = (mark.start.0 / 1000, mark.stop.0 / 1000);
                let again = if mark.again { " again" } else { "" };
                format!("[{} {start}..{stop}{again}]", mark.priority)
            }
        };
        let slots: Vec<String> =
            slots.map(|(seq, slot)| format!("{seq}@{}{}", slot.key(), mark(slot.mark))).collect();
        writeln!(out, "  retained: {}", slots.join(" "))?;
        for proxy in self.machine.proxies(channel.id()) {
            self.show_proxy(&mut out, proxy)?;
        }
        for seq in 1..channel.next_seq() {
            if let Some(letter) = channel.dead_letter(seq) {
                let (origin, proxy) = (letter.channel, &letter.proxy_name);
                let (seq_there, attempts) = (letter.seq, letter.attempts);
                let reason = &letter.reason;
                writeln!(
                    out,
                    "  letter {seq}: channel {origin} {proxy} seq {seq_there}, \
                     {attempts} attempts: {reason}"
                )?;
            }
        }
        let DeadLetterCounts { replayed, dropped, pushed_out, lost } =
            *channel.dead_letter_counts();
        if channel.dead_letter_counts().total() > 0 {
            writeln!(
                out,
                "  letters: {replayed} replayed, {dropped} dropped, {pushed_out} pushed out, {lost} lost"
            )?;
        }
        Ok(out)
    }

    fn show_proxy(&self, out: &mut String, proxy: &Proxy) -> Result<(), Failure> {
        let counts = Outcome::ALL.map(|outcome| (outcome, proxy.counts().get(outcome)));
        let counts = counts.iter().filter(|(_, n)| *n > 0);
        let counts: Vec<String> = counts.map(|(outcome, n)| format!("{outcome} {n}")).collect();
        let pending: Vec<String> =
            std::iter::successors(self.machine.unsettled_from(proxy.id(), 0), |range| {
                self.machine.unsettled_from(proxy.id(), range.last + 1)
            })
            .map(text)
            .collect();
        writeln!(
            out,
            "  {}: offered {} from {} = {} + pending {} [{}]",
            proxy.name(),
            self.machine.offered(proxy),
            proxy.start_seq(),
            if counts.is_empty() { "nothing".into() } else { counts.join(", ") },
            self.machine.pending(proxy),
            pending.join(" "),
        )?;
        Ok(())
    }
}

/// Turns the opening of a lane into that of a user, if the line names one.
fn as_user(line: &Line, command: Command) -> Result<Command, Failure> {
    Ok(match line {
        Line::Open { user: Some(user), takes_over, .. }
        | Line::Reopen { user: Some(user), takes_over, .. }
        | Line::Return { user: Some(user), takes_over, .. } => {
            owned(command, Name::new(user)?, takes_over.unwrap_or(false))
        }
        _ => command,
    })
}

fn user_command(line: &Line) -> Result<Command, Failure> {
    let Line::User {
        what,
        name,
        token: number,
        overlap,
        expires,
        publish,
        consume,
        manage,
        role,
        connections,
    } = line
    else {
        return Err("not about a user".into());
    };
    let set = |text: &Option<String>| text.as_deref().map(str::parse).transpose();
    let change = RightsChange {
        publish: set(publish)?,
        consume: set(consume)?,
        manage: set(manage)?,
        role: role.as_deref().map(|role| serde_json::from_value(role.into()).ok()),
        max_connections: connections.as_deref().map(|max| max.parse().ok()),
    };
    let (name, token) = (Name::new(name)?, token(number.unwrap_or(0)));
    let (rights, overlap_ms) = (change.applied_to(&Rights::default()), overlap.unwrap_or(0) * 1000);
    let validity = match expires.as_deref() {
        None => None,
        Some("never") => Some(Validity::Unlimited),
        Some("void") => Some(Validity::NoToken),
        Some(seconds) => Some(Validity::ExpiresInMs(seconds.parse::<u64>()? * 1000)),
    };
    Ok(match (what.as_str(), validity) {
        ("add", None) => Command::AddUser { name, rights, token },
        ("add", Some(validity)) => {
            Command::AddUserWithValidity { name, rights: rights.into(), token, validity }
        }
        ("set", _) => Command::ChangeUser { name, change },
        ("rotate", None) => Command::RotateUser { name, token, overlap_ms },
        ("rotate", Some(validity)) => {
            Command::RotateUserWithValidity { name, token, overlap_ms, validity }
        }
        _ => Command::RemoveUser { name },
    })
}

fn say_user(machine: &Machine, user: &Arc<User>, now: Timestamp) -> String {
    let works = |number: &u8| machine.user_of_valid_token(&token(*number), now) == Some(user);
    let tokens: Vec<u8> = (0..16).filter(works).collect();
    let Rights { publish, consume, manage, role, max_connections, .. } = &user.rights;
    format!(
        "{}: tokens {tokens:?}; publish {publish}; consume {consume}; manage {manage}; role {role:?}; \
         connections {max_connections:?}",
        user.name
    )
}

fn say_webhooks(machine: &Machine) -> String {
    let say = |(proxy, webhook): (&Proxy, &Arc<Webhook>)| {
        let (Webhook { url, secret, owner, .. }, qos) = (&**webhook, proxy.qos().to_spec());
        let runs = if machine.may_run_webhook(proxy, webhook) { "may run" } else { "may not run" };
        let (name, id, secret) = (proxy.name(), proxy.id(), secret.key()[0]);
        format!("{name} (proxy {id}): {url}, secret {secret}, of {owner}, {runs}; {qos:?}\n")
    };
    machine.webhooks().map(say).collect()
}

fn parse_start(text: Option<&str>) -> Result<Start, Failure> {
    Ok(match text {
        None | Some("new") => Start::New,
        Some("all") => Start::All,
        Some(time) if time.starts_with('t') => Start::Time(time[1..].parse()?),
        Some(seq) => Start::Seq(seq.parse()?),
    })
}

fn parse_changes(texts: &[String]) -> Result<Vec<QosSetting>, Failure> {
    let parse = |text: &String| {
        let (property, value) = text.split_once('.').ok_or("not PROPERTY.VALUE")?;
        let property: QosKey = property.parse()?;
        // A number is passed on as it is: the machine is to refuse it.
        let value = match value.parse() {
            Ok(number) => Some(number),
            Err(_) => property.parse_value(value)?,
        };
        Ok((property, value))
    };
    texts.iter().map(parse).collect()
}

fn parse_asks(texts: &[String]) -> Result<Event, Failure> {
    let mut event = Event::of_body("");
    for text in texts {
        let (what, value) = text.split_once('.').ok_or("not WHAT.NUMBER")?;
        match what {
            "priority" => event.priority = value.parse()?,
            "timeout" => event.timeout_ms = value.parse()?,
            "id" => event.dedup = Some(DedupKey::of("", value)),
            "start" => event.start_ms = value.parse()?,
            "domain" => event.header.domain = value.into(),
            "type" => event.header.kind = value.into(),
            _ => event.stop_ms = value.parse()?,
        }
    }
    Ok(event)
}

fn parse_patterns(text: &Option<String>) -> Result<Vec<TypePattern>, Failure> {
    let patterns = text.iter().flat_map(|text| text.split(','));
    Ok(patterns.map(str::parse).collect::<Result<_, _>>()?)
}

fn say_types(channel: &Channel) -> String {
    let types = channel.offered_types().map(|(id, name, count)| format!("{}:{name} {count}", id.0));
    let types: Vec<String> = types.collect();
    if types.is_empty() { "none".into() } else { types.join(", ") }
}

fn parse_ranges(texts: &[String]) -> Result<SeqRanges, Failure> {
    let parse = |text: &String| {
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        Ok(SeqRange { first: first.parse()?, last: last.parse()? })
    };
    texts.iter().map(parse).collect()
}

fn parse_set(text: &Option<String>) -> Result<SeqRanges, Failure> {
    parse_ranges(
        &text.iter().flat_map(|text| text.split(',')).map(String::from).collect::<Vec<_>>(),
    )
}

fn say_filters(machine: &Machine, proxy: &Proxy) -> String {
    let Interest { own, admin } = machine.interest(proxy);
    let [own, admin] = [&own, &admin].map(|types| types.filter().unwrap_or("none"));
    let mut said = format!("{own}; its admin: {admin}");
    if let Some(filter) = proxy.content_filter() {
        let (revision, watermark) = (filter.revision, filter.watermark);
        said += &format!("; revision {revision}, watermark {watermark}, {:?}", filter.on_error);
    }
    if let Some(latest) = &proxy.filter_errors().latest {
        said += &format!("; {} errors, latest: {}", proxy.filter_errors().count, latest.message);
    }
    said
}

fn say_outcomes(machine: &Machine, proxy: &Proxy) -> String {
    let say = |seq| match machine.recorded_outcome(proxy, seq) {
        RecordedOutcome::Known(outcome) => format!("{seq} {outcome}"),
        _ if machine.is_pending(proxy.id(), seq) => format!("{seq} pending"),
        other => format!("{seq} {other:?}"),
    };
    (1..proxy.start_seq() + machine.offered(proxy)).map(say).collect::<Vec<_>>().join(", ")
}

fn text(range: SeqRange) -> String {
    if range.len() == 1 {
        range.first.to_string()
    } else {
        format!("{}..{}", range.first, range.last)
    }
}

fn say_service(service: &ProxyQos) -> String {
    let ProxyQos { order, discard, max_events, timeout_ms, batch_max, pacing_ms, .. } = service;
    let ProxyQos { ack_wait_ms, max_deliveries, max_in_flight, .. } = service;
    format!(
        "{order:?} order, {discard:?} discard, {max_events} events, timeout {timeout_ms}, \
         batches of {batch_max} in {pacing_ms} ms, {max_in_flight} in flight for {ack_wait_ms} ms, \
         {max_deliveries} deliveries"
    )
}

fn say(reply: &Reply) -> String {
    match reply {
        Reply::Rejected(rejection) => format!("refused: {rejection}"),
        Reply::TenureBegun { tenure } => format!("tenure {tenure}"),
        Reply::ChannelCreated { channel } => format!("channel {channel}"),
        Reply::ProxyReady { proxy, start_seq, created, .. } => {
            format!("proxy {proxy} from {start_seq}, created: {created}")
        }
        Reply::LaneOpened { lane, epoch, held_since, last_sequence } => {
            let held =
                if held_since < epoch { format!(" (held since {held_since})") } else { "".into() };
            format!("lane {lane}, epoch {epoch}{held}, last sequence {last_sequence}")
        }
        Reply::Published(published) => say_published(published),
        Reply::Settled(settled) => say_settled(settled),
        Reply::Checkpoint { index, hash } => format!("index {index}, hash {hash:016x}"),
        Reply::Changed { index, next_seq } => {
            format!("changed at {index}, before event {next_seq}")
        }
        Reply::Done => "done".into(),
        Reply::Letters(runs) => {
            let runs: Vec<String> = runs.iter().map(say_letters).collect();
            if runs.is_empty() { "no letters".into() } else { runs.join("; ") }
        }
        Reply::BridgeDefined { bridge } => format!("bridge {bridge}"),
        Reply::Transacted(_) | Reply::Cancelled(_) => format!("{reply:?}"),
        Reply::Held { fencing } => format!("token {fencing}"),
        Reply::Expired(proxies) => {
            let names: Vec<_> = proxies.iter().map(|(_, _, name)| name.to_string()).collect();
            format!("deleted {}: {}", names.len(), names.join(" "))
        }
    }
}

fn say_letters(run: &DeadLetterRun) -> String {
    let letters = text(run.letters);
    match &run.fate {
        DeadLetterEffect::Replayed { channel, first } => {
            let last = first + run.letters.len() - 1;
            format!("{letters} -> {} of channel {channel}", text(SeqRange { first: *first, last }))
        }
        DeadLetterEffect::Dropped => format!("{letters} dropped"),
        DeadLetterEffect::Unknown => format!("{letters} unknown"),
        DeadLetterEffect::Refused(rejection) => format!("{letters} refused: {rejection}"),
    }
}

fn say_published(published: &Published) -> String {
    let runs = published.runs.iter().map(|run| {
        let last = run.first_sequence + u64::from(run.count) - 1;
        let sequences = text(SeqRange { first: run.first_sequence, last });
        let mark = if run.duplicate { " (duplicate)" } else { "" };
        if run.first_seq == 0 {
            return format!("{sequences} taken{mark}");
        }
        let seqs =
            SeqRange { first: run.first_seq, last: run.first_seq + u64::from(run.count) - 1 };
        format!("{sequences} -> {}{mark}", text(seqs))
    });
    let refused = published.refused.iter().map(|rejection| {
        let expected = rejection.expected.map(|n| format!(", expected {n}")).unwrap_or_default();
        format!("refused: {rejection}{expected}")
    });
    runs.chain(refused).collect::<Vec<_>>().join("; ")
}

fn say_settled(settled: &Settled) -> String {
    let mut said = format!("settled {}", settled.settled);
    for (range, winner) in &settled.already {
        let winner = winner.map_or("unknown", Outcome::as_str);
        said += &format!("; {} already {winner}", text(*range));
    }
    if settled.stale > 0 {
        said += &format!("; {} judged under an old definition", settled.stale);
    }
    if let Some((channel, range)) = settled.dead_letters {
        said += &format!("; dead letters {} of channel {channel}", text(range));
    }
    said
}

#[test]
fn every_script_has_its_trace() {
    let scripts = Path::new("../../tests/machine");
    let mut paths: Vec<_> =
        std::fs::read_dir(scripts).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() >= 14, "scripts are missing");
    for path in paths {
        goldenscript::run(&mut Runner::default(), &path).unwrap();
    }
}
