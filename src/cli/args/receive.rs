//! What consumers say: `sub`, `pull`, `ack`, `nack`.

use clap::builder::{ArgPredicate, NonEmptyStringValueParser};
use clap::{Args, ValueEnum};

use crate::cli::support::values::{property_value, seconds, start};
use crate::types::{Name, QosChange, Start, TypePattern};

#[derive(Debug, Args)]
pub struct Subscribe {
    /// Channel to receive from.
    pub channel: Name,
    /// Durable consumer of this name: remembered, and shared by all clients that use it.
    #[arg(long)]
    pub name: Option<Name>,
    /// Where a new consumer starts: new, all, seq:N, or time:T (T: -DURATION ago,
    /// 2027-01-31T12:00:00Z, or milliseconds since 1970) [default: new].
    #[arg(long, value_parser = start)]
    pub from: Option<Start>,
    /// Stop after this many events.
    #[arg(long, value_name = "N")]
    pub max: Option<u64>,
    /// Events that this client holds beforehand. Others of the same --name cannot have them, and should it
    /// die, each counts as one failed delivery. With --exec the default is 1.
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(default_value_if("exec", ArgPredicate::IsPresent, "1"))]
    pub prefetch: u32,
    /// Stop when nothing came for so long: seconds, or as in 500ms.
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub idle_exit: Option<f64>,
    /// Print each event as a CloudEvent 1.0 in JSON.
    #[arg(long)]
    pub cloud_events: bool,
    /// Types of events wanted: 'domain::type', or 'type' of any domain; `*` stands for any text. May
    /// be repeated [default: all]. An existing durable consumer must want the same.
    #[arg(long = "type", value_name = "PATTERN")]
    pub types: Vec<TypePattern>,
    /// What to answer to each event (durable consumers).
    #[arg(long, value_enum, ignore_case = true, default_value_t = SubAck::Auto, requires_if("manual", "name"))]
    pub ack: SubAck,
    #[command(flatten)]
    pub handling: Handling,
    #[command(flatten)]
    pub settings: ConsumerSettings,
}

/// What `sub` and `pull` do with events instead of printing a line for each.
#[derive(Debug, Clone, Args)]
pub struct Handling {
    /// Run this with `sh -c` for each event, one at a time: exit status 0 acknowledges the event, any
    /// other is a failed delivery. The lease is renewed meanwhile.
    ///
    /// The body is on stdin. The attributes are in EVENT_CHANNEL, EVENT_SEQ, EVENT_DOMAIN, EVENT_TYPE,
    /// EVENT_NAME, EVENT_PRIORITY, EVENT_ACCEPTED, EVENT_DELIVERY, EVENT_MAYBE_REDELIVERED,
    /// EVENT_FENCING_TOKEN, EVENT_DEAD_LETTER_REASON, EVENT_HEADER_<NAME> and EVENT_FIELD_<NAME>.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["raw", "cloud_events"])]
    pub exec: Option<String>,
    /// Print only the bodies, byte for byte. A line feed follows each, unless just one event is asked
    /// for (`sub --max 1`, `pull --batch 1`).
    #[arg(long, conflicts_with = "cloud_events")]
    pub raw: bool,
}

/// Settings of a durable consumer, used when it is created. One without a name that has any is shared
/// with nobody, and deleted a while after its client has gone.
#[derive(Debug, Clone, Args)]
pub struct ConsumerSettings {
    /// Redeliver what is not settled after so long.
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub ack_wait: Option<f64>,
    /// After so many deliveries an event goes to the dead-letter channel CHANNEL.dead.
    #[arg(long, value_name = "N")]
    pub max_deliveries: Option<u32>,
    /// Unsettled deliveries at a time, over all clients of the consumer.
    #[arg(long, value_name = "N")]
    pub max_in_flight: Option<u32>,
    /// Consumer admin that it is of; an existing consumer must be of it.
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Property to set for a new consumer, as in order_policy=priority; may be repeated. An
    /// existing consumer must have it. `aqueduct qos properties` lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosChange>,
}

/// What `sub` answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SubAck {
    /// Confirm each event once it is printed.
    Auto,
    /// Answer nothing: each event comes again when its lease ends.
    None,
    /// Give each event back: it is redelivered.
    Nack,
    /// Print a token with each event, for `aqueduct ack`, `nack` or `touch`; needs --name. The lease
    /// runs from then on, also after this command has ended.
    Manual,
}

#[derive(Debug, Args)]
pub struct Pull {
    /// Channel to fetch from.
    pub channel: Name,
    /// Durable consumer to fetch for; created if there is none.
    #[arg(long, default_value = "puller")]
    pub name: Name,
    /// Where a new consumer starts: new, all, seq:N, or time:T (T: -DURATION ago,
    /// 2027-01-31T12:00:00Z, or milliseconds since 1970) [default: all].
    #[arg(long, value_parser = start)]
    pub from: Option<Start>,
    /// Fetch at most this many events.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch: u32,
    /// Wait so long for the first event: seconds, as in 2m, or forever.
    #[arg(long, default_value_t = 1.0, value_name = "DURATION", value_parser = seconds)]
    pub wait: f64,
    /// Print each event as a CloudEvent 1.0 in JSON; only with --ack auto.
    #[arg(long)]
    pub cloud_events: bool,
    /// Types of events wanted: 'domain::type', or 'type' of any domain; `*` stands for any text. May
    /// be repeated [default: all]. An existing consumer must want the same.
    #[arg(long = "type", value_name = "PATTERN")]
    pub types: Vec<TypePattern>,
    /// auto: confirmed once printed; manual: use `aqueduct ack` or `nack` with the token.
    #[arg(long, value_enum, ignore_case = true, default_value_t = PullAck::Auto)]
    pub ack: PullAck,
    #[command(flatten)]
    pub handling: Handling,
    #[command(flatten)]
    pub settings: ConsumerSettings,
}

/// Who settles pulled events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PullAck {
    /// This command, after printing.
    Auto,
    /// The user, by token.
    Manual,
}

#[derive(Debug, Args)]
pub struct Token {
    /// Channel that it was pulled from.
    pub channel: Name,
    /// Name of the durable consumer.
    pub name: Name,
    /// The token that `pull` or `sub` printed.
    pub token: String,
}

#[derive(Debug, Args)]
pub struct Nack {
    #[command(flatten)]
    pub token: Token,
    /// Redeliver not before so long; 0: after the proxy's `redelivery_delay`.
    #[arg(long, default_value_t = 0.0, value_name = "DURATION", value_parser = seconds)]
    pub delay: f64,
    /// It can never be processed: a dead letter at once, with this reason.
    #[arg(long, value_name = "REASON", conflicts_with = "delay")]
    pub give_up: Option<String>,
}
