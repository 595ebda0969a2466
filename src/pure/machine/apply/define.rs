//! Creating and deleting channels and proxies.

use std::sync::Arc;

use super::job_history::check_not_attempts;
use super::qos::check_qos;
use super::step::Answer;
use super::subjects::{check_channel_qos, check_proxy_qos};
use super::subscribe::check_types;
use super::system;
use crate::machine::capacity::commonest_prefix;
use crate::machine::channel::dedup::TakerChange;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::{unknown_admin, unknown_channel, unknown_proxy};
use crate::machine::{Channel, Machine, Proxy, Reply};
use crate::planted::{Bug, planted};
use crate::types::{
    ChannelId, Code, Direction, Leg, Level, Name, Outcome, ProxyId, Qos, QosKey, QuotaResource,
    Rejection, Seq, SeqRange, Side, Start, Subscription, limits,
};

crate::machine::commands! { |machine, place|
    CreateChannel { name, qos } => {
        run: {
            machine.check_quota_of_channel(name)?;
            machine.create_channel(name, qos)
        },
        since: qos.since(), size: Small, page: None, protection: system::check_name(name), removes: None, stores: [],
        best_effort: None,
    }
    DeleteChannel { channel } => {
        run: machine.delete_channel(*channel),
        since: 0, size: Small, page: None,
        protection: system::check_removal(*channel)
            .and_then(|()| machine.check_unprotected(*channel, "it cannot be removed")),
        removes: Some(("channel rm", Removed::Channel(*channel))), stores: [], best_effort: None,
    }
    CreateProxy { channel, name, start, admin, qos, types } => {
        run: {
            machine.check_quota_of_proxy(*channel, name, QuotaResource::Proxies)?;
            let request = ProxyRequest { name, start: *start, admin: admin.as_ref(), qos, types };
            machine.create_proxy(*channel, &request)
        },
        since: since_of_proxy(*start, qos, types), size: Small,
        page: page_if(*start != Start::New, move |machine| machine.page_of_new_proxy(*channel, name, *start)),
        protection: system::check_name(name), removes: None, stores: [], best_effort: None,
    }
    DeleteProxy { proxy } => {
        run: machine.check_unbridged(*proxy).and_then(|()| machine.delete_proxy(*proxy)),
        since: 0, size: Small, page: None, protection: machine.check_proxy_unprotected(*proxy, "be removed"),
        removes: Some(("proxy rm", Removed::Proxies(std::slice::from_ref(proxy)))), stores: [], best_effort: None,
    }
    TrimHistory { channels } => {
        run: machine.trim_history(channels),
        since: 0, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// The arguments of a request to create a proxy.
pub(super) struct ProxyRequest<'a> {
    pub name: &'a Name,
    pub start: Start,
    pub admin: Option<&'a Name>,
    pub qos: &'a Qos,
    pub types: &'a Subscription,
}

impl Machine {
    fn create_channel(&mut self, name: &Name, qos: &Qos) -> Answer {
        check_qos(qos, Level::Channel, &format!("channel '{name}'"))?;
        check_channel_qos(name, qos)?;
        if name.as_str().ends_with(limits::DEAD_LETTER_SUFFIX) {
            return Err(Rejection::new(
                Code::NotAllowed,
                format!(
                    "'{name}' is a name for dead letters: such channels are created automatically"
                ),
            )
            .hint(format!("choose a name that does not end in '{}'", limits::DEAD_LETTER_SUFFIX)));
        }
        if self.names.contains_key(name) {
            let message = format!("channel '{name}' exists already");
            return Err(Rejection::new(Code::ChannelExists, message));
        }
        let channels = self.counted_channels();
        if channels >= limits::CHANNELS_MAX {
            let most = commonest_prefix(self.names.keys());
            return Err(Rejection::new(
                Code::TooManyChannels,
                format!("the cluster has {channels} channels, which is the limit{most}"),
            )
            .hint("delete channels that nobody uses"));
        }
        self.check_job_history(name, qos)?;
        let channel = self.add_channel(name.clone(), qos.clone());
        self.follow_job_history(name);
        Ok(Reply::ChannelCreated { channel })
    }

    pub(super) fn delete_channel(&mut self, id: ChannelId) -> Answer {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        check_not_attempts(channel)?;
        if *channel.name() == Name::default_channel() {
            let message = "the default channel cannot be deleted";
            return Err(Rejection::new(Code::NotAllowed, message));
        }
        let exports = |leg: &Leg| leg.way == Direction::Export && leg.local == *channel.name();
        if let Some(bridge) = self.bridges().find(|bridge| bridge.spec().legs.iter().any(exports)) {
            let message =
                format!("bridge '{}' exports from channel '{}'", bridge.name(), channel.name());
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint("its pending events are still to be exported; remove the bridge first"));
        }
        self.remove_channel(id);
        Ok(Reply::Done)
    }

    /// Removes a channel with everything in it.
    pub(in crate::machine) fn remove_channel(&mut self, id: ChannelId) {
        self.lose_events_of_letters(id, std::iter::once(SeqRange { first: 0, last: Seq::MAX }));
        if let Some(channel) = self.channels.remove(&id) {
            self.names.remove(channel.name());
            self.follow_job_history(channel.name());
        }
        self.best_effort.remove(&id);
        self.with_index.remove(&id);
        self.forget_stack_traces(id);
        self.cancelled_jobs.retain(|(channel, _), _| *channel != id);
        self.schedules_mut().retain(|(channel, _), _| *channel != id);
        self.proxies.retain(|_, proxy| proxy.channel() != id);
        self.spared.retain(|id, _| self.proxies.contains_key(id));
        self.webhooks.retain(|id, _| self.proxies.contains_key(id));
        let lanes = self.lanes().filter(|lane| lane.channel() == id);
        let lanes: Vec<_> = lanes.map(|lane| lane.id()).collect();
        self.forget_lanes(&lanes);
        self.touched.insert(id);
    }

    pub(super) fn create_proxy(&mut self, channel: ChannelId, request: &ProxyRequest) -> Answer {
        check_qos(request.qos, Level::Proxy, &format!("proxy '{}'", request.name))?;
        check_types(request.types, Side::Consumer)?;
        let found = self.channel(channel).ok_or_else(unknown_channel)?;
        check_not_attempts(found)?;
        if let Some(proxy) = found.proxy(request.name).and_then(|id| self.proxy(id)) {
            return self.existing(proxy, request);
        }
        if let Some(admin) =
            request.admin.filter(|admin| found.admins.get(Side::Consumer, admin).is_none())
        {
            return Err(unknown_admin(found, Side::Consumer, admin));
        }
        check_proxy_limit(found)?;
        check_proxy_qos(found.qos(), request.name, request.qos)?;
        if let Some(target) = request.qos.dead_letter_channel() {
            self.check_dead_letter_channel(channel, target)?;
        }
        let start_seq = match request.start {
            Start::UNSET if !request.name.is_own() => found.default_start(self.stamp),
            start => found.start_seq(self.calendar().log_start(start.or_new())),
        };
        let place = (channel, request.admin.cloned().unwrap_or_else(Name::default_admin));
        let mut proxy = Proxy::new(ProxyId(self.next_id()), place, request.name.clone(), start_seq);
        (proxy.qos, proxy.types) = (request.qos.clone(), request.types.clone());
        self.add_proxy(proxy, None)
    }

    /// Adds a new proxy, which waits for every retained event from its floor on. Later events that
    /// are gone already or cancelled end as `skipped`. So do the replays of dead letters, except those that the
    /// proxy which it `replaces` has pending.
    pub(super) fn add_proxy(&mut self, mut proxy: Proxy, replaces: Option<&Proxy>) -> Answer {
        let (id, channel, start_seq) = (proxy.id(), proxy.channel(), proxy.start_seq());
        let host = Arc::make_mut(self.channels.get_mut(&channel).ok_or_else(unknown_channel)?);
        proxy.last_active = self.stamp;
        for hole in host.slots.holes(proxy.floor()) {
            proxy.settled.settle(hole, Outcome::Skipped);
        }
        for run in host.slots.subjects.cancelled().runs() {
            let first = run.first.max(proxy.floor());
            if first <= run.last {
                proxy.settled.settle(SeqRange { first, ..run }, Outcome::Skipped);
            }
        }
        if !self.level.follows(OldRule::ReplaysAreHistory) {
            skip_replays(host, &mut proxy, replaces);
        }
        // The events that the channel holds for its first proxy are no replay: they took room, and still do.
        let (held_from, last) = (host.held_from().min(host.next_seq()), host.next_seq() - 1);
        let replayed = proxy.settled.unsettled(start_seq, held_from.saturating_sub(1));
        host.slots.wait(replayed, !self.level.follows(OldRule::ReplaysTakeRoom));
        if held_from <= last {
            host.slots.wait(proxy.settled.unsettled(start_seq.max(held_from), last), false);
            host.slots.count_queued_in_pages(held_from);
        }
        host.change_takers(proxy.settled.unsettled(start_seq, last), TakerChange::Joins);
        host.proxies.insert(proxy.name().clone(), id);
        host.redefine_proxy(id);
        let ends_wait = !self.is_redefining && host.has_got_first_proxy();
        self.touched.insert(channel);
        let revision = proxy.revision();
        self.proxies.insert(id, Arc::new(proxy));
        self.resolve_proxy(id);
        if let Some(proxy) = self.proxies.get_mut(&id) {
            Arc::make_mut(proxy).begin_filter_revision();
        }
        if ends_wait {
            self.end_first_proxy_wait(channel);
        }
        Ok(Reply::ProxyReady { proxy: id, revision, start_seq, created: true })
    }

    /// Ends the wait of a channel's events, because it has got its first proxies.
    pub(super) fn end_first_proxy_wait(&mut self, id: ChannelId) {
        let Some(channel) = self.channel(id) else { return };
        let is_claimed = self.proxies(id).any(|proxy| channel.is_all_claimed_by(proxy, self.stamp));
        let Some(channel) = self.channels.get_mut(&id).map(Arc::make_mut) else { return };
        if !is_claimed {
            channel.pass_over_unclaimed();
        }
        channel.end_unclaimed(self.stamp);
    }

    pub(in crate::machine) fn delete_proxy(&mut self, id: ProxyId) -> Answer {
        let proxy = self.proxies.remove(&id).ok_or_else(unknown_proxy)?;
        self.spared.remove(&id);
        self.webhooks.remove(&id);
        let Some(channel) = self.channels.get_mut(&proxy.channel()) else { return Ok(Reply::Done) };
        let channel = Arc::make_mut(channel);
        // After a seek the name belongs to the proxy that replaced this one.
        if channel.proxy(proxy.name()) == Some(id) {
            channel.proxies.remove(proxy.name());
        }
        channel.redefine_proxy(id);
        let (first, last) = (proxy.start_seq(), channel.next_seq() - 1);
        let successor = channel.proxy(proxy.name()).and_then(|id| self.proxies.get(&id));
        let handed_from = successor.map_or(last + 1, |successor| successor.floor());
        channel.change_takers(proxy.settled.unsettled(first, handed_from - 1), TakerChange::Loses);
        channel.change_takers(proxy.settled.unsettled(handed_from, last), TakerChange::Declines);
        channel.slots.release(proxy.settled.unsettled(first, last));
        channel.begin_unclaimed(false);
        self.touched.insert(channel.id());
        Ok(Reply::Done)
    }

    fn trim_history(&mut self, channels: &[ChannelId]) -> Answer {
        for id in channels {
            if let Some(channel) = self.channels.get_mut(id) {
                Arc::make_mut(channel).sweep(self.stamp);
            }
            self.count_bytes(*id);
        }
        Ok(Reply::Done)
    }
}

impl Machine {
    /// Answers with an existing proxy if its own or inherited settings match the request.
    fn existing(&self, proxy: &Proxy, request: &ProxyRequest) -> Answer {
        let name = proxy.name();
        let other = |what: String| {
            Err(Rejection::new(
                Code::ProxyExists,
                format!("proxy '{name}' exists with other {what}"),
            )
            .hint("attach with its current settings, or delete it first; `qos set` changes its properties"))
        };
        if let Some(asked) = request.admin.filter(|admin| *admin != proxy.admin()) {
            return other(format!("admin: it belongs to '{}', not to '{asked}'", proxy.admin()));
        }
        let channel = self.channel(proxy.channel());
        let admin = channel.and_then(|channel| channel.admins.get(Side::Consumer, proxy.admin()));
        let (nothing, defaults) = (Qos::default(), self.proxy_defaults(proxy));
        let levels = [
            proxy.qos(),
            admin.as_ref().map_or(&nothing, |admin| &admin.qos),
            channel.map_or(&nothing, |channel| channel.qos()),
            &defaults,
        ];
        let differs = |(key, value): &(QosKey, i64)| key.resolve(&levels) != *value;
        if let Some((property, value)) = request.qos.implied_entries().find(differs) {
            let has = property.show(Some(property.resolve(&levels)));
            let asked = property.show(Some(value));
            return other(format!("QoS: its {property} is {has}; the request has {asked}"));
        }
        if let Some(asked) = request.qos.dead_letter_channel()
            && proxy.qos().dead_letter_channel() != Some(asked)
        {
            return other(format!("QoS: its dead_letter_channel is not '{asked}'"));
        }
        check_same_subscription(proxy, request.types)?;
        Ok(Reply::ProxyReady {
            proxy: proxy.id(),
            revision: proxy.revision(),
            start_seq: proxy.start_seq(),
            created: false,
        })
    }
}

/// Settles the replays of dead letters that are not meant for a new proxy, so that it gets each event once.
fn skip_replays(channel: &Channel, proxy: &mut Proxy, replaces: Option<&Proxy>) {
    if planted(Bug::NewProxyGetsReplays) {
        return;
    }
    let awaits = |proxy: &Proxy, seq: Seq| proxy.settled.unsettled(seq, seq).next().is_some();
    for seq in channel.replays_from(proxy.floor()) {
        let Some(original) = channel.first_seq_of_replay(seq) else { continue };
        // Only private proxies have had such a replay, so it is all that the first proxy will get of the event.
        let is_unclaimed = channel.is_unclaimed(seq) && original < proxy.start_seq();
        if awaits(proxy, seq) && !is_unclaimed && !replaces.is_some_and(|old| awaits(old, seq)) {
            proxy.settled.settle(SeqRange::one(seq), Outcome::Skipped);
        }
    }
}

/// Refuses patterns or a filter that an existing proxy does not have.
fn check_same_subscription(proxy: &Proxy, asked: &Subscription) -> Result<(), Rejection> {
    let (name, has) = (proxy.name(), proxy.types());
    if asked.has_patterns() && !asked.iter().eq(has.iter()) {
        let message = format!(
            "proxy '{name}' exists with other types: it subscribes to {has}; the request has {asked}"
        );
        return Err(Rejection::new(Code::ProxyExists, message).hint(
            "attach with its current settings, or change it with `proxy subscribe` and `unsubscribe`",
        ));
    }
    if asked.filter().is_none() || asked.filter() == has.filter() {
        return Ok(());
    }
    let message = match has.filter() {
        Some(filter) => format!("proxy '{name}' exists with another filter: {filter}"),
        None => format!("proxy '{name}' exists without a filter"),
    };
    Err(Rejection::new(Code::ProxyExists, message)
        .hint("attach without a filter, or change its filter with `filter set`"))
}

/// Refuses one more proxy than a channel may have.
pub(super) fn check_proxy_limit(channel: &Channel) -> Result<(), Rejection> {
    let (name, has) = (channel.name(), channel.proxies.len());
    let max = channel.admission().max_consumers as usize;
    if max > 0 && has >= max {
        let message = format!("channel '{name}' has {has} proxies of {max} (max_consumers)");
        return Err(Rejection::new(Code::TooManyProxies, message)
            .hint("delete proxies that nobody uses, or raise max_consumers of the channel"));
    }
    if has >= limits::PROXIES_PER_CHANNEL_MAX {
        let message = format!("channel '{name}' has {has} proxies");
        return Err(
            Rejection::new(Code::TooManyProxies, message).hint("delete proxies that nobody uses")
        );
    }
    Ok(())
}

/// The version of a command that creates a proxy. With the start `last:N`, only a property of version 19 or
/// later raises it, because stored logs have such commands with older ones.
pub(super) fn since_of_proxy(start: Start, qos: &Qos, types: &Subscription) -> u16 {
    since_of_start(start).filter(|_| qos.since() < 19).unwrap_or(qos.since().max(types.since()))
}

/// The version that the start `last:N` needs.
pub(super) fn since_of_start(start: Start) -> Option<u16> {
    start.last_count().map(|_| 17)
}
