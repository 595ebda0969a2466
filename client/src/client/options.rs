//! Options for connecting, publishing and consuming.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use super::{KnownMembers, TokenSource};
use crate::types::{
    ClusterId, LaneId, Name, Qos, QosKey, Start, Subscription, TypePattern, debug_without_token,
    limits,
};
use crate::wire::PROTOCOL_VERSION;

/// The addresses, credentials and timeouts of a [`Client`](super::Client).
#[derive(Clone)]
pub struct Options {
    /// The client addresses (`host:port`) of any of the cluster's nodes. They are tried in turn.
    /// If one is a member's own address, the other members are tried too while these fail.
    pub servers: Vec<String>,
    /// Whether to look for the leader among `servers` before accepting any node that answers. Other
    /// nodes relay to the leader, which adds latency. Default: true.
    pub seek_leader: bool,
    /// The cluster's client token. Empty if the cluster requires none.
    pub token: String,
    /// If set, the token of each connection comes from here, and `token` is ignored.
    pub token_source: Option<TokenSource>,
    /// If set, any other cluster refuses the connection with `wrong_cluster`.
    pub cluster: Option<ClusterId>,
    /// The client's name in the servers' logs.
    pub name: String,
    /// The delays between connection attempts, and before a refused request is retried.
    pub backoff: Backoff,
    /// The time limit for connecting to one server, including the handshake. With several servers
    /// the first attempts get less, so that a hung server does not hold up the client. Default: 2
    /// s.
    pub handshake_timeout: Duration,
    /// The time limit for [`Client::connect`](super::Client::connect). Reconnection has no limit;
    /// each request has its own deadline. Default: 10 s.
    pub connect_timeout: Duration,
    /// The client pings a server that has been silent for this long. Default: 400 ms. If the leader
    /// hears nothing for 2 s, a standby can take an exclusive proxy from this client between fetches,
    /// and the loss of a relaying node does not lengthen its leases.
    pub ping_after: Duration,
    /// The client drops the connection to a server that has been silent for this long. Default: 1.2
    /// s.
    pub silence_timeout: Duration,
    /// The client drops the connection to a server that responds to pings but answers no request
    /// for this long. Default: 4 s.
    pub answer_timeout: Duration,
    /// How long a client with a token source waits for a token that the cluster accepts. Default: no limit.
    #[doc(hidden)]
    pub token_wait: Duration,
    /// Whether the start and the end of each outage are logged. Default: true.
    #[doc(hidden)]
    pub logs_outages: bool,
    /// The newest protocol version to offer.
    #[doc(hidden)]
    pub version_max: u16,
    /// Where to keep the addresses that the client learns, if others share them.
    #[doc(hidden)]
    pub members: Option<KnownMembers>,
}

debug_without_token!(Options {
    servers,
    seek_leader,
    token_source,
    cluster,
    name,
    backoff,
    handshake_timeout,
    connect_timeout,
    ping_after,
    silence_timeout,
    answer_timeout,
    token_wait,
    logs_outages,
    version_max,
    members
});

impl Options {
    /// Creates the default options for the cluster at `servers`.
    pub fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> Options {
        Options {
            servers: servers.into_iter().map(Into::into).collect(),
            seek_leader: true,
            token: String::new(),
            token_source: None,
            cluster: None,
            name: "client".into(),
            backoff: Backoff::default(),
            handshake_timeout: Duration::from_secs(2),
            connect_timeout: Duration::from_secs(10),
            ping_after: Duration::from_millis(400),
            silence_timeout: Duration::from_millis(1200),
            answer_timeout: Duration::from_secs(4),
            token_wait: Duration::MAX,
            logs_outages: true,
            version_max: PROTOCOL_VERSION,
            members: None,
        }
    }

    /// Sets the client token.
    pub fn token(mut self, token: impl Into<String>) -> Options {
        self.token = token.into();
        self
    }

    /// Reads the token from a file for each connection, so that it can be replaced while the client
    /// runs. A missing or empty file leaves the former token in force, and fails the first connection.
    ///
    /// Once the client has been admitted, `unauthorized` does not end it. It reads the file for each
    /// attempt, and resumes when the cluster accepts the token.
    pub fn with_token_file(self, path: impl Into<PathBuf>) -> Options {
        Options { token_source: Some(TokenSource::file(path)), ..self }
    }

    /// Like [`Options::with_token_file`], but calls `source` for the token. It must not block, and has
    /// 60 s. If it fails, or takes over a second during a reconnection, the former token is tried. Its
    /// errors are logged, so they must not contain a token.
    pub fn with_token_source<F, E>(self, source: impl Fn() -> F + Send + Sync + 'static) -> Options
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Display,
    {
        Options { token_source: Some(TokenSource::function(source)), ..self }
    }

    /// Sets the client's name in the servers' logs.
    pub fn name(mut self, name: impl Into<String>) -> Options {
        self.name = name.into();
        self
    }

    /// For a client that a node runs itself. It follows the node's `protocol_version_max`, and leaves
    /// the logging of outages to the node.
    #[doc(hidden)]
    pub fn of_node(self, version_max: u16) -> Options {
        Options { version_max, logs_outages: false, ..self }
    }
}

/// Exponential backoff with jitter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The first delay. Default: 10 ms.
    pub initial: Duration,
    /// The longest delay. Default: 500 ms.
    pub max: Duration,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff { initial: Duration::from_millis(10), max: Duration::from_millis(500) }
    }
}

impl Backoff {
    /// The delay before attempt number `attempt`, counted from 0. It doubles from `initial` up to
    /// `max`, and `random` shortens it by up to half.
    pub fn pause(&self, attempt: u32, random: u64) -> Duration {
        let doubled = self.initial.saturating_mul(1u32 << attempt.min(20));
        let full = doubled.min(self.max).as_micros() as u64;
        let spread = full / 2 + 1;
        Duration::from_micros(full - random % spread)
    }
}

/// The lane that a [`Publisher`](super::Publisher) uses. A lane numbers its events, which lets the
/// cluster recognize those that are sent again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum LaneChoice {
    /// An unnamed lane. It is new, unless the client has dropped many publishers of the channel: then it
    /// continues one of their lanes. With [`PublishOptions::first_sequence`] it is always new.
    #[default]
    Fresh,
    /// The channel's lane of this name, created if necessary, so that a restarted program can
    /// continue it. Opening a lane fences its previous publisher, even one of the same client.
    Named(Name),
    /// An existing lane, by the id from [`Publisher::lane`](super::Publisher::lane).
    Existing(LaneId),
}

/// The lane, deadline and buffer limits of a [`Publisher`](super::Publisher).
#[derive(Debug, Clone)]
pub struct PublishOptions {
    /// The lane to publish on. Default: a fresh one.
    pub lane: LaneChoice,
    /// The supplier admin that a new lane joins, and that an existing lane must belong to. `None`
    /// means the default admin for a new lane, and any admin for an existing one.
    pub admin: Option<Name>,
    /// Whether the cluster polls the lane; [`Client::pull_supplier`](super::Client::pull_supplier)
    /// sets it. The events of a polled lane have no deadline and are resent until they are
    /// answered.
    pub polled: bool,
    /// For bridges: keeps the route of each event, by which the channel detects duplicates.
    /// Otherwise routes are removed, so a received event that is published again is a new event.
    pub bridged: bool,
    /// The lane sequence of the first event. `None` continues after the lane's last accepted event.
    /// A lower number repeats earlier events, which are acknowledged as duplicates with their
    /// original channel sequences.
    pub first_sequence: Option<u64>,
    /// The time limit for opening the lane, and for each event. After it,
    /// [`PublishError`](super::PublishError) says whether the event was refused or its outcome is
    /// unknown. If a refused event is being sent again at that moment, the client waits for that
    /// answer, for up to half this time and at most 1 s. Default: 30 s.
    pub deadline: Duration,
    /// Whether a missed deadline fails the lane and all later events. By default the event's
    /// sequence is skipped permanently and later events continue, so a repeated run cannot fill the
    /// gap.
    pub ends_at_deadline: bool,
    /// The limit on unanswered events, at which publishing waits. The default and maximum is
    /// [`limits::LANE_IN_FLIGHT_MAX`].
    pub in_flight_events: usize,
    /// The limit on the bytes of unanswered events. Default: 16 MiB.
    pub in_flight_bytes: usize,
}

impl Default for PublishOptions {
    fn default() -> PublishOptions {
        PublishOptions {
            lane: LaneChoice::Fresh,
            admin: None,
            polled: false,
            bridged: false,
            first_sequence: None,
            deadline: Duration::from_secs(30),
            ends_at_deadline: false,
            in_flight_events: limits::LANE_IN_FLIGHT_MAX,
            in_flight_bytes: 16 << 20,
        }
    }
}

impl From<LaneChoice> for PublishOptions {
    fn from(lane: LaneChoice) -> PublishOptions {
        PublishOptions { lane, ..PublishOptions::default() }
    }
}

/// The name, start position, filter and buffer limits of a consumer. The default is a plain
/// subscriber of new events.
#[derive(Debug, Clone)]
pub struct SubscribeOptions {
    /// The name of a durable consumer. The cluster keeps its unsettled events in a *proxy* of this
    /// name, and clients that use the same name share its events.
    ///
    /// `None` makes a plain subscriber, which receives every event while connected and settles
    /// nothing. If `admin` or `qos` is set, it gets a private durable proxy instead. That proxy is
    /// deleted after the client has been gone for its `inactivity_expiry`, by default
    /// [`limits::OWN_PROXY_IDLE_MS`].
    pub name: Option<Name>,
    /// The start position. Ignored if the durable consumer already exists. Default: [`Start::UNSET`], with which
    /// only a channel's first proxy gets earlier events.
    pub from: Start,
    /// The consumer admin that a new proxy joins, and that an existing proxy must belong to. `None`
    /// means the default admin for a new proxy, and any admin for an existing one.
    pub admin: Option<Name>,
    /// The QoS properties of a new proxy. An existing proxy must already have these values.
    pub qos: Qos,
    /// The type patterns and the filter that select the events. An existing proxy must have the
    /// same. Empty means all events for a new consumer, and any selection for an existing proxy.
    pub types: Subscription,
    /// Whether to attach to an existing proxy whose QoS, types or filter differ, instead of failing
    /// with `proxy_exists`.
    pub takes_as_is: bool,
    /// How many events the server may send ahead of the application. Default: 8,192; at most
    /// [`limits::CREDIT_EVENTS_MAX`].
    pub credit_events: u32,
    /// How many bytes the server may send ahead, or in one fetch. Default: 8 MiB; at most
    /// [`limits::CREDIT_BYTES_MAX`].
    pub credit_bytes: u64,
    /// The limit on unconfirmed verdicts, at which settling waits. Default: 65,536.
    pub unconfirmed_max: usize,
    /// The time limit for attaching and for leaving, and the time that a fetch waits for a server beyond
    /// its own `wait`. While an attach request or a pull is unanswered, it starts again with each
    /// delivery to this client. Default: 30 s.
    pub deadline: Duration,
}

impl Default for SubscribeOptions {
    fn default() -> SubscribeOptions {
        SubscribeOptions {
            name: None,
            from: Start::UNSET,
            admin: None,
            qos: Qos::default(),
            types: Subscription::default(),
            takes_as_is: false,
            credit_events: 8192,
            credit_bytes: 8 << 20,
            unconfirmed_max: 65_536,
            deadline: Duration::from_secs(30),
        }
    }
}

impl SubscribeOptions {
    /// Creates the default options for the durable consumer `name`.
    pub fn durable(name: Name) -> SubscribeOptions {
        SubscribeOptions { name: Some(name), ..SubscribeOptions::default() }
    }

    /// Gives an unnamed consumer the private proxy `name` if it needs an admin or QoS.
    pub(super) fn or_own(mut self, name: Name) -> SubscribeOptions {
        if self.name.is_some() || (self.admin.is_none() && self.qos.is_empty()) {
            return self;
        }
        self.name = Some(name);
        let expiry = QosKey::INACTIVITY_EXPIRY;
        let idle = self.qos.value(expiry).unwrap_or(limits::OWN_PROXY_IDLE_MS as i64);
        self.qos.apply(&[(expiry, Some(idle))]);
        self
    }

    /// Sets the start position.
    pub fn from(mut self, from: Start) -> SubscribeOptions {
        self.from = from;
        self
    }

    /// Restricts the consumer to events that match one of `patterns`.
    pub fn types(mut self, patterns: impl IntoIterator<Item = TypePattern>) -> SubscribeOptions {
        self.types = Subscription::from_iter(patterns).with_filter(self.types.filter());
        self
    }

    /// Restricts the consumer to events that pass `expression`, a filter in CloudEvents SQL such
    /// as `region = 'eu' AND data.total > 100`.
    ///
    /// The cluster checks it when the consumer attaches. Attaching fails with `bad_request` if the
    /// expression is invalid.
    pub fn filter(mut self, expression: impl AsRef<str>) -> SubscribeOptions {
        self.types = self.types.with_filter(Some(expression.as_ref()));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_and_filter_combine_in_either_order() {
        let patterns = || ["shop::*".parse().unwrap()];
        let first = SubscribeOptions::default().types(patterns()).filter("a = 1").types;
        let second = SubscribeOptions::default().filter("a = 1").types(patterns()).types;
        assert_eq!((first.len(), first.filter()), (1, Some("a = 1")));
        assert_eq!(first, second);
    }

    #[test]
    fn pauses_grow_and_stay_bounded() {
        let backoff = Backoff::default();
        for attempt in [0, 1, 2, 5, 6, 40, u32::MAX] {
            for random in [0, 1, 77, u64::MAX] {
                let pause = backoff.pause(attempt, random);
                let full = backoff.initial * (1 << attempt.min(10));
                assert!(pause <= full.min(backoff.max), "{attempt} {random}: {pause:?}");
                assert!(pause >= full.min(backoff.max) / 2, "{attempt} {random}: {pause:?}");
            }
        }
    }
}
