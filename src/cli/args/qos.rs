//! Arguments of `qos`, `admin`, `proxy` and `scheduler`.

use aqueduct_client::unstable::QosEntry;
use clap::{Args, Subcommand};

use super::{NewWebhook, ProxyPurge, ProxySeek};
use crate::support::values::{
    BadSetting, ack_wait, property_change, property_text, property_value, proxy_property, start,
    type_pattern,
};
use crate::types::{Name, Side, Start, TypePattern};
use crate::wire::admin::Target;

#[derive(Debug, Subcommand)]
pub enum Qos {
    /// List all properties with their levels, values, defaults and meanings; needs no cluster
    Properties,
    /// Show the effective properties of a channel, admin, proxy or lane, and where each is set
    #[command(after_help = "Examples:
  aqueduct qos get orders
  aqueduct qos get orders --admin fast
  aqueduct qos get orders --proxy billing --output json
  aqueduct qos get orders --supplier-admin sensors")]
    Get {
        #[command(flatten)]
        target: QosTarget,
    },
    /// Set properties atomically: if one is refused, none changes
    #[command(after_help = "Examples:
  aqueduct qos set orders max_queue_length=10000 reject_new_events=true
  aqueduct qos set orders --admin fast order_policy=priority timeout=60s
  aqueduct qos set orders --proxy billing order_policy=inherit
  aqueduct qos set orders --proxy billing max_deliveries=5 dead_letter_channel=failed")]
    Set {
        #[command(flatten)]
        target: QosTarget,
        /// Property and its value; the value `inherit` unsets the property at this level.
        #[arg(required = true, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_change)]
        changes: Vec<QosEntry>,
        /// Go on even if events would be lost. Without a terminal, such a change needs it.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Unset properties at one level, so that they are inherited
    #[command(after_help = "Example:
  aqueduct qos unset orders --proxy billing max_deliveries order_policy")]
    Unset {
        #[command(flatten)]
        target: QosTarget,
        /// Name of a property.
        #[arg(required = true, value_name = "PROPERTY", value_delimiter = ',', value_parser = inherited)]
        changes: Vec<QosEntry>,
        /// Go on even if events would be lost. Without a terminal, such a change needs it.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Check properties without setting them; exits with 1 and lists the allowed values if any is
    /// invalid
    #[command(after_help = "Example:
  aqueduct qos validate orders --proxy billing order_policy=random")]
    Validate {
        #[command(flatten)]
        target: QosTarget,
        /// Property and its value; the value `inherit` unsets the property at this level.
        #[arg(value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_text)]
        wish: Vec<(String, String)>,
    },
}

/// The channel, admin, proxy or lane that a `qos` command applies to.
#[derive(Debug, Args)]
pub struct QosTarget {
    /// Name of the channel.
    pub channel: Name,
    /// Apply to this consumer admin instead of the channel.
    #[arg(long, value_name = "NAME", group = "whose")]
    pub admin: Option<Name>,
    /// Apply to this proxy instead of the channel.
    #[arg(long, value_name = "NAME", group = "whose")]
    pub proxy: Option<Name>,
    /// Apply to this supplier admin instead of the channel.
    #[arg(long, value_name = "NAME", group = "whose")]
    pub supplier_admin: Option<Name>,
    /// Apply to this named lane instead of the channel.
    #[arg(long, value_name = "NAME", group = "whose")]
    pub lane: Option<Name>,
}

impl QosTarget {
    /// The target as the admin service names it.
    pub fn target(&self) -> Target {
        let channel = self.channel.clone();
        match (&self.admin, &self.proxy, &self.supplier_admin, &self.lane) {
            (Some(admin), ..) => {
                Target::Admin { channel, side: Side::Consumer, admin: admin.clone() }
            }
            (_, Some(proxy), ..) => Target::Proxy { channel, proxy: proxy.clone() },
            (_, _, Some(admin), _) => {
                Target::Admin { channel, side: Side::Supplier, admin: admin.clone() }
            }
            (.., Some(lane)) => Target::Lane { channel, lane: lane.clone() },
            (None, None, None, None) => Target::Channel { channel },
        }
    }
}

const SUBSCRIBE_HELP: &str = "A proxy or admin without patterns matches every type, so the first pattern \
narrows what it receives. A proxy receives an event only if both the proxy and its admin match \
its type. Quote patterns, or the shell expands *.";

#[derive(Debug, Subcommand)]
pub enum Admin {
    /// Create an admin
    #[command(after_help = "Examples:
  aqueduct admin create orders fast --qos order_policy=priority --qos pacing_interval=100
  aqueduct admin create orders sensors --supplier --qos priority=-5,timeout=60s")]
    Create(AdminCreate),
    /// List the consumer and supplier admins of a channel
    #[command(visible_alias = "list")]
    Ls {
        /// Name of the channel.
        channel: Name,
    },
    /// Show an admin with its QoS and its proxies or lanes
    Show(AdminName),
    /// Remove an admin with its proxies or lanes; suppliers on those lanes are stopped
    #[command(visible_alias = "delete")]
    Rm {
        #[command(flatten)]
        of: AdminName,
        /// Do not ask for confirmation if something would be lost.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Add event type patterns to an admin
    #[command(after_help = SUBSCRIBE_HELP)]
    Subscribe(AdminTypes),
    /// Remove event type patterns from an admin; with none left it matches every type
    Unsubscribe(AdminTypes),
    /// Pause delivery by an admin's proxies, or publishing on its lanes; events and suppliers wait
    Suspend(AdminName),
    /// Resume a suspended admin
    Resume(AdminName),
}

#[derive(Debug, Args)]
pub struct AdminCreate {
    #[command(flatten)]
    pub of: AdminName,
    /// Set a QoS property, such as order_policy=priority; repeatable. `aqueduct qos properties`
    /// lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = property_value)]
    pub qos: Vec<QosEntry>,
    /// Event types that the admin's proxies receive, such as 'telecom::*'; repeatable
    /// [default: all].
    #[arg(long = "type", value_name = "PATTERN", value_parser = type_pattern)]
    pub types: Vec<TypePattern>,
    /// Filter that events must pass to reach the admin's proxies, such as "region = 'eu'". A
    /// supplier admin refuses the events that do not pass [default: none].
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// Succeed if the admin exists with these settings.
    #[arg(long)]
    pub if_missing: bool,
}

#[derive(Debug, Args)]
pub struct AdminTypes {
    #[command(flatten)]
    pub of: AdminName,
    /// Event type patterns: 'domain::type', or 'type' in any domain; `*` matches any text.
    #[arg(required = true, value_name = "PATTERN")]
    pub patterns: Vec<TypePattern>,
    /// Go on even if events would be lost. Without a terminal, such a change needs it.
    #[arg(long, short)]
    pub yes: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// An admin of a channel.
#[derive(Debug, Args)]
pub struct AdminName {
    /// Name of the channel.
    pub channel: Name,
    /// Name of the admin.
    pub name: Name,
    /// Select a supplier admin (a group of lanes) instead of a consumer admin.
    #[arg(long)]
    pub supplier: bool,
}

impl AdminName {
    /// Whether this is a consumer or a supplier admin.
    pub fn side(&self) -> Side {
        if self.supplier { Side::Supplier } else { Side::Consumer }
    }
}

#[derive(Debug, Subcommand)]
pub enum Proxy {
    /// Create a proxy, to which consumers attach by name
    #[command(after_help = "Examples:
  aqueduct proxy create orders billing --admin fast --from all
  aqueduct proxy create orders europe --filter \"region IN ('eu', 'uk')\"
  aqueduct proxy create orders shipping --webhook https://shipping.example.com/events > secret.txt
  aqueduct proxy create orders audit --qos max_events_per_consumer=1000,discard_policy=fifo")]
    Create(ProxyCreate),
    /// List the proxies and lanes of a channel
    #[command(visible_alias = "list")]
    Ls {
        /// Name of the channel.
        channel: Name,
    },
    /// Show a proxy's delivery settings, QoS and event counts
    Show(ProxyName),
    /// Remove a proxy; its unsettled events are no longer retained for it
    #[command(visible_alias = "delete")]
    Rm {
        #[command(flatten)]
        of: ProxyName,
        /// Do not ask for confirmation if something would be lost.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Add event type patterns to a proxy
    #[command(after_help = SUBSCRIBE_HELP)]
    Subscribe(ProxyTypes),
    /// Remove event type patterns from a proxy; with none left it matches every type
    Unsubscribe(ProxyTypes),
    /// Pause delivery by a proxy, or with --lane publishing on a lane; events wait
    Suspend(ProxyOrLane),
    /// Resume a suspended proxy or lane
    Resume(ProxyOrLane),
    /// Settle a proxy's pending events as skipped, without delivering them
    #[command(after_help = "Examples:
  aqueduct proxy purge orders billing
  aqueduct proxy purge orders billing --filter \"customer = 'test'\" --yes

`aqueduct events ls CHANNEL --proxy NAME --filter EXPR` lists the events first. Other proxies are \
not affected.")]
    Purge(ProxyPurge),
    /// Move a proxy back into history, or forward
    #[command(after_help = "Examples:
  aqueduct proxy seek orders billing --from -2h
  aqueduct proxy seek orders billing --from new --yes

Every retained event from that position on becomes pending, and earlier ones are skipped. The proxy \
keeps its settings and begins a new ledger; running clients continue from the new position.")]
    Seek(ProxySeek),
}

#[derive(Debug, Args)]
pub struct ProxyCreate {
    #[command(flatten)]
    pub of: ProxyName,
    /// Consumer admin to create the proxy in [default: default].
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Set a QoS property, such as order_policy=priority; repeatable. `aqueduct qos properties`
    /// lists them.
    #[arg(long, value_name = "PROPERTY=VALUE", value_delimiter = ',', value_parser = proxy_property)]
    pub qos: Vec<QosEntry>,
    /// Event types to receive, such as 'telecom::*'; repeatable [default: all].
    #[arg(long = "type", value_name = "PATTERN", value_parser = type_pattern)]
    pub types: Vec<TypePattern>,
    /// Receive only the events that pass this filter, such as "region = 'eu' AND data.total > 100"
    /// [default: none].
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<String>,
    /// Start position: new, all, a sequence, last:N (the newest N events), or a time such as -2h or
    /// 2027-01-31T12:00:00Z; also seq:N and time:T [default: the events that wait for the channel's
    /// first proxy, or else new].
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    pub from: Option<Start>,
    /// Redeliver an event that is not settled within this time, such as 90s or 5m
    /// [default: inherited, else 30s].
    #[arg(long, value_name = "DURATION", value_parser = ack_wait)]
    pub ack_wait_ms: Option<u64>,
    /// Move an event to the dead-letter channel CHANNEL.dead after N failed deliveries; 0 means no
    /// limit [default: inherited, else 25, or no limit if the proxy keeps an order].
    #[arg(long, value_name = "N")]
    pub max_deliveries: Option<u32>,
    /// Maximum number of unsettled events, over all clients of the proxy
    /// [default: inherited, else 32768].
    #[arg(long, value_name = "N")]
    pub max_in_flight: Option<u32>,
    /// Succeed if the proxy exists with these settings, as it also does without this flag.
    #[arg(long)]
    pub if_missing: bool,
    #[command(flatten)]
    pub webhook: NewWebhook,
}

#[derive(Debug, Args)]
pub struct ProxyTypes {
    #[command(flatten)]
    pub of: ProxyName,
    /// Event type patterns: 'domain::type', or 'type' in any domain; `*` matches any text.
    #[arg(required = true, value_name = "PATTERN")]
    pub patterns: Vec<TypePattern>,
    /// Go on even if events would be lost. Without a terminal, such a change needs it.
    #[arg(long, short)]
    pub yes: bool,
    /// Show what would be lost, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// A proxy of a channel.
#[derive(Debug, Args)]
pub struct ProxyName {
    /// Name of the channel.
    pub channel: Name,
    /// Name of the proxy.
    pub name: Name,
}

/// A proxy or a named lane of a channel.
#[derive(Debug, Args)]
pub struct ProxyOrLane {
    #[command(flatten)]
    pub of: ProxyName,
    /// Treat NAME as a supplier's lane instead of a proxy.
    #[arg(long)]
    pub lane: bool,
}

/// The scheduler's policies, weights and priorities are QoS properties: see `aqueduct qos
/// properties`.
#[derive(Debug, Subcommand)]
pub enum Scheduler {
    /// Show a channel's scheduling policies, their wait bounds, and each proxy's and lane's wait
    Show {
        /// Name of the channel.
        channel: Name,
    },
}

fn inherited(property: &str) -> Result<QosEntry, BadSetting> {
    if property.contains('=') {
        return Err("give only the property's name; `qos set` takes a value".to_string().into());
    }
    property_change(&format!("{property}=inherit"))
}
