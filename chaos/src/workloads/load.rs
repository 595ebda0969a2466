//! The specification of a load. It is plain data, so it can be printed and generated from a seed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::history::{EventQos, LeaseKind, PUNCTUAL, Predicate, QosProperties};

/// A lease of this length outlasts the faults of a run, and the time that a client takes to read it.
const LONG_LEASE_MS: u64 = 30_000;

/// The suppliers and consumers of a run, and their behaviour.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Load {
    pub suppliers: Vec<SupplierSpec>,
    /// The suppliers with an `events_max` begin this long before all other actors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub head_start_ms: Option<u64>,
    /// Durable consumers; they exist before the first event is published.
    pub consumers: Vec<ConsumerSpec>,
    /// Ephemeral consumers.
    pub listeners: Vec<ListenerSpec>,
    /// Jobs with keys. Their channel must exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<super::keys::KeysSpec>,
    /// Somebody who changes the durable consumers while they work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator: Option<OperatorSpec>,
    /// Whether the workloads of [`super::once`] run too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    /// Whether the workload of [`super::cancellations`] runs too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cancellations: bool,
    /// Whether the workload of [`super::histories`] runs too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub histories: bool,
    /// Whether the workload of [`super::versions`] runs too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub versions: bool,
    /// Whether that workload also replays dead letters, and publishes under ids.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub history_once: bool,
    /// The workload of [`super::defaults`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub defaults: Option<super::defaults::DefaultsSpec>,
    /// Whether a real run has a hung job, a failing job and poison jobs too.
    #[serde(skip)]
    pub bad_jobs: bool,
    /// Whether a real run retains and replays every event, and must find pages sealed.
    #[serde(skip)]
    pub replay: bool,
    pub patience: ClientTimeouts,
}

impl Default for Load {
    /// Three suppliers (one crashes now and then), a push and a pull consumer of two clients each
    /// with mixed behaviour, and a listener.
    fn default() -> Load {
        let crashing = SupplierSpec {
            lane: LaneKind::Named("orders".into()),
            crash_every: Some(Span::ms(1_500, 4_000)),
            ..SupplierSpec::default()
        };
        let audit = ConsumerSpec { mode: Mode::Pull, ..ConsumerSpec::new("audit") };
        Load {
            suppliers: vec![SupplierSpec::default(), SupplierSpec::default(), crashing],
            consumers: vec![ConsumerSpec::new("worker"), audit],
            head_start_ms: None,
            keys: None,
            listeners: vec![ListenerSpec::new("tail")],
            operator: None,
            once: false,
            cancellations: false,
            histories: false,
            versions: false,
            history_once: false,
            defaults: None,
            bad_jobs: false,
            replay: false,
            patience: ClientTimeouts::default(),
        }
    }
}

/// An inclusive range from which values are drawn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Span {
    pub least: u64,
    pub most: u64,
}

impl Span {
    /// A span of milliseconds.
    pub const fn ms(least: u64, most: u64) -> Span {
        Span { least, most }
    }

    /// A span of bytes.
    pub const fn bytes(least: u64, most: u64) -> Span {
        Span { least, most }
    }

    /// A value from it.
    pub fn draw(&self, rng: &mut fastrand::Rng) -> u64 {
        rng.u64(self.least..=self.most.max(self.least))
    }

    /// A time from it, if it is one of milliseconds.
    pub fn draw_ms(&self, rng: &mut fastrand::Rng) -> Duration {
        Duration::from_millis(self.draw(rng))
    }
}

/// Which lane a supplier publishes on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LaneKind {
    /// A new lane after each crash of the supplier.
    Fresh,
    /// A named lane that is reopened after a crash. Unanswered events are resent with their
    /// numbers.
    Named(String),
    /// No lane: requests of up to `in_flight` events over HTTP, each repeated under its ids until
    /// it is accepted. Of the other settings only `channel`, `rate` and `bytes` apply.
    Http,
    /// The same with the protocol of SQS, to the queue of this durable consumer.
    Sqs(String),
}

impl LaneKind {
    /// Whether the supplier uses a node's HTTP port.
    pub fn uses_http(&self) -> bool {
        matches!(self, LaneKind::Http | LaneKind::Sqs(_))
    }
}

/// A supplier.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SupplierSpec {
    pub channel: String,
    pub lane: LaneKind,
    /// Events a second; 0: as fast as the answers come.
    pub rate: u64,
    /// Events that may wait for an answer.
    pub in_flight: usize,
    /// Bytes of a body.
    pub bytes: Span,
    /// An event without an answer is given up after this long.
    pub deadline_ms: u64,
    /// Time between crashes of the supplier; `None`: it does not crash.
    pub crash_every: Option<Span>,
    /// It ends after so many events; 0: without limit.
    pub events_max: u64,
    /// The QoS of its events.
    #[serde(skip_serializing_if = "EventQosSpec::is_none")]
    pub asks: EventQosSpec,
    /// Whether its events have fields and JSON bodies for filters to read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub content: bool,
}

impl Default for SupplierSpec {
    fn default() -> SupplierSpec {
        SupplierSpec {
            channel: "default".into(),
            lane: LaneKind::Fresh,
            rate: 200,
            in_flight: 256,
            bytes: Span::bytes(16, 512),
            deadline_ms: 5_000,
            crash_every: None,
            events_max: 0,
            asks: EventQosSpec::default(),
            content: false,
        }
    }
}

impl SupplierSpec {
    /// Publishes up to `rate` events a second, each after the answer to the last and with a start time.
    pub fn lone(rate: u64, start_in: Span) -> SupplierSpec {
        let asks = EventQosSpec { start: 1.0, start_in, ..EventQosSpec::default() };
        SupplierSpec { rate, in_flight: 1, asks, ..SupplierSpec::default() }
    }
}

/// The probability and range of each QoS property of events.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EventQosSpec {
    /// The share of them that has a priority, from -3 to 3.
    pub priority: f64,
    /// The share that has a timeout, and which, in milliseconds.
    pub timeout: f64,
    pub timeout_ms: Span,
    /// The share that has a start time, and how far from now.
    pub start: f64,
    pub start_in: Span,
    /// The share that has a stop time, and how far from now.
    pub stop: f64,
    pub stop_in: Span,
}

impl EventQosSpec {
    /// A mix of all properties.
    pub fn mixed() -> EventQosSpec {
        EventQosSpec {
            priority: 0.5,
            timeout: 0.1,
            timeout_ms: Span::ms(50, 3_000),
            start: 0.1,
            start_in: Span::ms(0, 2_000),
            stop: 0.1,
            stop_in: Span::ms(50, 4_000),
        }
    }

    fn is_none(&self) -> bool {
        *self == EventQosSpec::default()
    }

    /// Draws the QoS of one event at wall time `now`. Unused properties consume no random numbers.
    pub fn draw(&self, rng: &mut fastrand::Rng, now: Duration) -> EventQos {
        let mut asks = EventQos::default();
        if self.is_none() {
            return asks;
        }
        let now = now.as_millis() as u64;
        if rng.f64() < self.priority {
            asks.priority = rng.i16(-3..=3);
        }
        if rng.f64() < self.timeout {
            asks.timeout_ms = self.timeout_ms.draw(rng) as u32;
        }
        if rng.f64() < self.start {
            asks.start_ms = now + self.start_in.draw(rng);
        }
        if rng.f64() < self.stop {
            asks.stop_ms = now + self.stop_in.draw(rng);
        }
        asks
    }
}

/// The timing of an operator that reconfigures, suspends and resumes durable consumers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OperatorSpec {
    /// Time between changes.
    pub every: Span,
    /// How long a consumer is suspended.
    pub suspended: Span,
}

/// How a consumer gets its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    Push,
    Pull,
    /// Long polls over HTTP. Of its behaviour only work, nacks and holding apply.
    HttpPull,
    /// The same with the protocol of SQS, whose leases are always committed.
    Sqs,
    /// One receiver of a webhook. Of its behaviour only work and the share of nacks apply.
    Webhook,
}

/// A durable consumer: a proxy, and the clients that share it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsumerSpec {
    pub name: String,
    pub channel: String,
    pub mode: Mode,
    pub clients: u32,
    /// Lease of a delivery.
    pub ack_wait_ms: u64,
    /// Deliveries of an event before it becomes a dead letter; 0: without limit.
    pub max_deliveries: u32,
    /// Unsettled deliveries at a time, over all clients.
    pub max_in_flight: u32,
    /// The most unread events that a client buffers, or the size of one pull.
    pub credit: u32,
    /// Whether its pulls are answered only after their leases are committed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub commit_leases: bool,
    pub behaviour: Behaviour,
    /// The initial QoS of its proxy.
    #[serde(default, skip_serializing_if = "QosProperties::is_empty")]
    pub qos: QosProperties,
    /// The initial filter of its proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<Predicate>,
}

impl ConsumerSpec {
    /// A push consumer with two clients and mixed behaviour.
    pub fn new(name: &str) -> ConsumerSpec {
        ConsumerSpec {
            name: name.into(),
            channel: "default".into(),
            mode: Mode::Push,
            clients: 2,
            ack_wait_ms: 2_000,
            max_deliveries: 0,
            max_in_flight: 4_096,
            credit: 512,
            commit_leases: false,
            behaviour: Behaviour::default(),
            qos: QosProperties::new(),
            filter: None,
        }
    }

    /// The consumer by which `due-on-time` judges lateness.
    pub fn punctual() -> ConsumerSpec {
        ConsumerSpec { clients: 1, behaviour: Behaviour::good(), ..ConsumerSpec::new(PUNCTUAL) }
    }

    /// The `ack_wait` of a consumer of jobs.
    pub(crate) const JOB_LEASE_MS: u64 = 60_000;

    /// A consumer whose three clients work for up to `work_ms` on each batch, and then acknowledge it.
    pub fn of_jobs(name: &str, mode: Mode, work_ms: u64) -> ConsumerSpec {
        let behaviour = Behaviour { work: Span::ms(0, work_ms), ..Behaviour::good() };
        let ack_wait_ms = ConsumerSpec::JOB_LEASE_MS;
        ConsumerSpec { mode, clients: 3, ack_wait_ms, behaviour, ..ConsumerSpec::new(name) }
    }

    /// How its clients get their leases, if those are long enough for `lease-kept` to judge them.
    pub fn lease_kind(&self) -> Option<LeaseKind> {
        (self.ack_wait_ms >= LONG_LEASE_MS).then_some(match self.mode {
            Mode::Push => LeaseKind::Pushed,
            Mode::Webhook => LeaseKind::Posted,
            Mode::Sqs => LeaseKind::Committed,
            Mode::Pull | Mode::HttpPull if self.commit_leases => LeaseKind::Committed,
            Mode::Pull | Mode::HttpPull => LeaseKind::Pulled,
        })
    }
}

/// The probabilities with which a consumer's clients do something other than ack an event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Behaviour {
    pub nack: f64,
    pub nack_delay: Span,
    /// No verdict at all, until the drain.
    pub hold: f64,
    pub terminate: f64,
    /// After a batch: nothing is taken or settled for a while.
    pub stall: f64,
    pub stall_time: Span,
    /// Work on a batch before its verdicts.
    pub work: Span,
    /// Time until a client disconnects abruptly; another attaches after `away`. `None` means never.
    pub vanish_every: Option<Span>,
    pub away: Span,
}

impl Default for Behaviour {
    /// A mix of all behaviours.
    fn default() -> Behaviour {
        Behaviour {
            nack: 0.02,
            nack_delay: Span::ms(0, 300),
            hold: 0.01,
            terminate: 0.0,
            stall: 0.005,
            stall_time: Span::ms(100, 2_500),
            work: Span::ms(0, 3),
            vanish_every: Some(Span::ms(2_000, 8_000)),
            away: Span::ms(0, 800),
        }
    }
}

impl Behaviour {
    /// Acknowledges everything at once and stays.
    pub fn good() -> Behaviour {
        Behaviour {
            nack: 0.0,
            hold: 0.0,
            stall: 0.0,
            work: Span::ms(0, 0),
            vanish_every: None,
            ..Behaviour::default()
        }
    }
}

/// An ephemeral consumer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListenerSpec {
    pub name: String,
    pub channel: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<Predicate>,
}

impl ListenerSpec {
    /// A listener on the default channel.
    pub fn new(name: &str) -> ListenerSpec {
        ListenerSpec { name: name.into(), channel: "default".into(), filter: None }
    }
}

/// Connection timeouts of the clients; see the client's `Options`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientTimeouts {
    pub connect_ms: u64,
    pub ping_ms: u64,
    pub silence_ms: u64,
}

impl Default for ClientTimeouts {
    fn default() -> ClientTimeouts {
        ClientTimeouts { connect_ms: 5_000, ping_ms: 500, silence_ms: 1_500 }
    }
}
