//! Arguments of `sub`, `pull`, `ack`, `nack` and `touch`.

use std::time::Duration;

use aqueduct_client::unstable::QosEntry;
use clap::builder::{ArgPredicate, NonEmptyStringValueParser};
use clap::{Args, ValueEnum};

use crate::support::values::{end, lease, property_value, seconds, start, type_pattern};
use crate::types::parse::End;
use crate::types::{Name, Start, TypePattern};

#[derive(Debug, Args)]
pub struct Subscribe {
    /// Channel to receive from.
    pub channel: Name,
    /// Attach to this proxy, creating it if needed. The cluster keeps its position, and
    /// clients with the same name share its events.
    #[arg(long, visible_alias = "proxy")]
    pub name: Option<Name>,
    /// Start position of a new proxy: new, all, a sequence, last:N (the newest N events), or a
    /// time such as -2h or 2027-01-31T12:00:00Z; also seq:N and time:T [default: new; a channel's
    /// first proxy begins with the events that wait for it].
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Option<Start>,
    /// Exit at this position: after a sequence, before the first event later than a time, or with
    /// `now` after the events that the channel has when the command begins [default: never].
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = end)]
    pub until: Option<End>,
    /// Exit after N events [default: no limit].
    #[arg(long, value_name = "N")]
    pub max: Option<u64>,
    /// Number of events to buffer in this client. Other clients of the same --name cannot receive
    /// them, and if this one crashes each counts as a failed delivery. With --exec the running
    /// event counts too, and the default is 1; an event that may have killed a worker lowers it to 1.
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(default_value_if("exec", ArgPredicate::IsPresent, "1"))]
    pub prefetch: u32,
    /// Exit when no event has arrived for this long, in seconds or with a unit (500ms, 2m)
    /// [default: never].
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub idle_exit: Option<f64>,
    /// Print each event as CloudEvents 1.0 JSON.
    #[arg(long, alias = "cloud-event")]
    pub cloud_events: bool,
    /// Event types to receive: 'domain::type', or 'type' in any domain; `*` matches any text.
    /// Repeatable. Must match the types of an existing proxy [default: all].
    #[arg(long = "type", value_name = "PATTERN", value_parser = type_pattern)]
    pub types: Vec<TypePattern>,
    /// Receive only the events that pass this filter, such as "region = 'eu' AND data.total > 100".
    /// Must match the filter of an existing proxy [default: none].
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// How to settle each event of a proxy. Without it, each is acknowledged once it is
    /// printed, and in a pipe once it has left the pipe; a pipe then needs --max, --until or
    /// --idle-exit.
    #[arg(long, value_enum, ignore_case = true, requires_if("manual", "name"))]
    pub ack: Option<SubAck>,
    #[command(flatten)]
    pub handling: Handling,
    #[command(flatten)]
    pub settings: ConsumerSettings,
}

/// Alternatives to printing a line per event, for `sub` and `pull`.
#[derive(Debug, Clone, Args)]
pub struct Handling {
    /// Run COMMAND with `sh -c` for each event, one at a time. Exit status 0 acknowledges the
    /// event; any other counts as a failed delivery. The lease is renewed while COMMAND runs.
    ///
    /// A failed event comes again after the proxy's redelivery_delay. Without one, the pause
    /// doubles from a second to an hour, or to its redelivery_delay_max.
    ///
    /// COMMAND and its children get SIGTERM, and SIGKILL two seconds later, if the job is cancelled,
    /// is settled by another client or loses its lease, at --job-timeout, and 25 seconds after a
    /// signal to stop.
    ///
    /// The body is on stdin. The attributes are in the variables EVENT_CHANNEL, EVENT_SEQ,
    /// EVENT_DOMAIN, EVENT_TYPE, EVENT_NAME, EVENT_PRIORITY, EVENT_ACCEPTED, EVENT_DELIVERY,
    /// EVENT_MAYBE_REDELIVERED, EVENT_FENCING_TOKEN, EVENT_DEAD_LETTER_REASON, EVENT_HEADER_*
    /// and EVENT_FIELD_*, where * is the name in upper case.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["raw", "cloud_events"])]
    pub exec: Option<String>,
    /// End the command of --exec after this time, in seconds or with a unit (500ms, 5m), or `forever`.
    /// That counts as a failed delivery [default: 30m].
    #[arg(long, value_name = "DURATION", value_parser = seconds, requires = "exec")]
    pub job_timeout: Option<f64>,
    /// Print only the bodies, byte for byte, each followed by a line feed. With `sub --max 1` or
    /// `pull --batch 1` there is no line feed.
    #[arg(long, conflicts_with = "cloud_events")]
    pub raw: bool,
}

/// Settings that apply when a proxy is created. Without a name, any of them gives the
/// client a private proxy, which is deleted some time after the client has gone.
#[derive(Debug, Clone, Args)]
pub struct ConsumerSettings {
    /// Redeliver an event that is not settled within this time, in seconds or with a unit (500ms,
    /// 2m) [default: inherited, else 30s].
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub ack_wait: Option<f64>,
    /// Move an event to the dead-letter channel CHANNEL.dead after N failed deliveries; 0 means no
    /// limit [default: inherited, else 25, or no limit if the proxy keeps an order].
    #[arg(long, value_name = "N")]
    pub max_deliveries: Option<u32>,
    /// Maximum number of unsettled events, over all clients of the proxy
    /// [default: inherited, else 32768].
    #[arg(long, value_name = "N")]
    pub max_in_flight: Option<u32>,
    /// Consumer admin to create the proxy in. Must match that of an existing proxy
    /// [default: default].
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Set a QoS property of a new proxy, such as order_policy=priority; repeatable. Must match
    /// the value of an existing proxy. `aqueduct qos properties` lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosEntry>,
}

/// How `sub` settles events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SubAck {
    /// Acknowledge each event once it is printed, even into a pipe that nobody reads.
    Auto,
    /// Do not settle: each event is redelivered when its lease expires.
    None,
    /// Reject each event, so that it is redelivered.
    Nack,
    /// Print a token with each event, for `aqueduct ack`, `nack` or `touch`; needs --name. The
    /// lease starts then, and outlasts this command.
    Manual,
}

#[derive(Debug, Args)]
pub struct Pull {
    /// Channel to fetch from.
    pub channel: Name,
    /// Proxy to fetch for; created if it does not exist.
    #[arg(long, visible_alias = "proxy")]
    pub name: Name,
    /// Start position of a new proxy: new, all, a sequence, last:N (the newest N events), or a
    /// time such as -2h or 2027-01-31T12:00:00Z; also seq:N and time:T [default: all].
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Option<Start>,
    /// Maximum number of events to fetch.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch: u32,
    /// How long to wait for the first event, in seconds or with a unit (500ms, 2m), or `forever`.
    #[arg(long, default_value_t = 1.0, value_name = "DURATION", value_parser = seconds)]
    pub wait: f64,
    /// Print each event as CloudEvents 1.0 JSON; not with --ack manual.
    #[arg(long, alias = "cloud-event")]
    pub cloud_events: bool,
    /// Event types to receive: 'domain::type', or 'type' in any domain; `*` matches any text.
    /// Repeatable. Must match the types of an existing proxy [default: all].
    #[arg(long = "type", value_name = "PATTERN", value_parser = type_pattern)]
    pub types: Vec<TypePattern>,
    /// Receive only the events that pass this filter, such as "region = 'eu' AND data.total > 100".
    /// Must match the filter of an existing proxy [default: none].
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// How to settle the fetched events. Without it, each is acknowledged once it is printed, and in a
    /// pipe once it has left the pipe.
    #[arg(long, value_enum, ignore_case = true)]
    pub ack: Option<PullAck>,
    /// How long the fetched events stay leased, in seconds or with a unit (500ms, 30m), at most 12h; 0
    /// ends the lease at once, as a failed delivery [default: the proxy's ack_wait].
    #[arg(long, value_name = "DURATION", value_parser = lease, allow_hyphen_values = true)]
    pub lease: Option<Duration>,
    /// Return the events only after their leases are committed, so that no change of leader gives
    /// them to another client. It has no effect on a best-effort channel.
    #[arg(long)]
    pub commit_lease: bool,
    #[command(flatten)]
    pub handling: Handling,
    #[command(flatten)]
    pub settings: ConsumerSettings,
}

/// How `pull` settles events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PullAck {
    /// Acknowledge each event once it is printed, even into a pipe that nobody reads.
    Auto,
    /// Print a token with each event, for `aqueduct ack`, `nack` or `touch`.
    Manual,
}

#[derive(Debug, Args)]
pub struct Token {
    /// Channel that the event was received from.
    pub channel: Name,
    /// Name of the proxy.
    pub name: Name,
    /// Delivery token that `pull` or `sub` printed.
    pub token: String,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Touch {
    #[command(flatten)]
    pub token: Token,
    /// The lease ends this long from now, in seconds or with a unit (500ms, 30m), at most 12h; 0 ends
    /// it as a failed delivery [default: the proxy's ack_wait, or the rest of a longer lease].
    #[arg(long, value_name = "DURATION", value_parser = lease, allow_hyphen_values = true)]
    pub lease: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct Nack {
    #[command(flatten)]
    pub token: Token,
    /// Delay before redelivery, in seconds or with a unit (500ms, 2m), at most 7d; 0 uses the
    /// proxy's pause, which by default doubles from a second to an hour.
    #[arg(long, default_value_t = 0.0, value_name = "DURATION", value_parser = seconds)]
    pub delay: f64,
    /// Why the attempt has failed. `jobs ls`, `explain` and the dead letter show it.
    #[arg(long, value_name = "TEXT", conflicts_with = "give_up")]
    pub reason: Option<String>,
    /// Move the event to the dead-letter channel at once, with this reason.
    #[arg(long, value_name = "REASON", conflicts_with = "delay")]
    pub give_up: Option<String>,
}
